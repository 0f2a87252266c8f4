// What the owners of hot keys want of a node, by the members of a loop's table.
internal import Coherence
internal import Placement
internal import Primitives

/// The hot keys of other nodes, and the arcs of theirs with replicas, as one loop sees them.
struct CopyRoles {
    /// This node's part in a key of another one.
    struct Role {
        /// The place of its owner among the table's members.
        var owner: Int
        /// The number of the owner's read lease.
        var lease: Int32
        /// True if this node is to hold a copy.
        var isHolder: Bool
        /// Other nodes that may answer reads of it, its owner among them; not near caches, which
        /// are there for the applications beside them.
        var candidates: [Int]
    }

    /// The roles of keys in arcs with replicas, by the arc's index.
    private var arcs: [Int: Role] = [:]
    private var set = HotSet()
    private var roles: [Role] = []
    /// True if no key of another node is hot, nor lies in an arc with replicas.
    private(set) var isEmpty = true
    /// Leases to renew, with their owners' places in the table.
    private(set) var wanted: [(owner: Int, lease: Int32)] = []

    /// Creates a view without hot keys.
    init() {}

    /// Creates the view of a table.
    ///
    /// - Parameters:
    ///   - hotKeys: The hot keys that each owner has told of.
    ///   - table: The loop's table.
    ///   - own: This node.
    ///   - lease: Returns the number of an owner's read lease; nil if there are too many owners.
    init(
        _ hotKeys: [(owner: NodeID, keys: [CoherenceMessage.HotKey])], _ table: RoutingTable,
        own: NodeID, lease: (NodeID) -> Int32?
    ) {
        let topology = table.topology
        var keys: [HotSet.Key] = []
        // Of keys with one hash the first counts: roles are found through the set's numbers.
        var known: Set<UInt64> = []
        for (id, hotKeys) in hotKeys {
            guard id != own, let owner = topology.memberIndex(of: id), let lease = lease(id) else {
                continue
            }
            var isWanted = false
            for key in hotKeys where keys.count < HotSet.limit {
                let isHolder = key.holders.contains(own)
                if isHolder { isWanted = true }
                guard known.insert(key.hash.value).inserted else { continue }
                let holders = key.holders.compactMap { topology.memberIndex(of: $0) }
                keys.append(HotSet.Key(key.hash, holders: holders))
                let candidates = [owner] + topology.readers(among: holders, besides: own)
                roles.append(
                    Role(owner: owner, lease: lease, isHolder: isHolder, candidates: candidates))
            }
            if isWanted { wanted.append((owner, lease)) }
        }
        // There are no more than the set takes.
        set = (try? HotSet(keys)) ?? HotSet()
        takeArcs(table, lease)
        isEmpty = roles.isEmpty && arcs.isEmpty
    }

    private mutating func takeArcs(_ table: RoutingTable, _ lease: (NodeID) -> Int32?) {
        let topology = table.topology
        let own = table.ownIndex.map { topology.members[$0].id }
        for arc in table.replicatedArcs {
            let owner = table.owner(ofArc: arc)
            let replicas = table.replicas(ofArc: arc).filter { $0 != owner }
            guard owner != table.ownIndex, !replicas.isEmpty,
                let lease = lease(topology.members[owner].id)
            else { continue }
            let isHolder = table.ownIndex.map { replicas.contains($0) } ?? false
            if isHolder, !wanted.contains(where: { $0.owner == owner }) {
                wanted.append((owner, lease))
            }
            arcs[arc] = Role(
                owner: owner, lease: lease, isHolder: isHolder,
                candidates: [owner] + topology.readers(among: replicas, besides: own))
        }
    }

    /// Returns the role for a key of another node: that of the key itself, or that of its arc; nil
    /// for a key that is copied nowhere.
    @inline(__always)
    func role(
        of key: RawSpan, _ hash: KeyHash, _ gate: UnsafePointer<ServeGate>
    ) -> Role? {
        if let number = set.index(of: hash) { return roles[number] }
        return arcs.isEmpty ? nil : arcs[Int(ServeGate.route(gate, key, hash).arc)]
    }

    /// Returns true unless a key is hot itself: if it is copied, it is for its arc's sake.
    func isOfArc(_ hash: KeyHash) -> Bool { set.index(of: hash) == nil }
}

extension Topology {
    /// Of the members that hold copies, those that answer others' reads.
    fileprivate func readers(among holders: [Int], besides own: NodeID?) -> [Int] {
        holders.filter { members[$0].id != own && members[$0].weight > 0 }
    }
}
