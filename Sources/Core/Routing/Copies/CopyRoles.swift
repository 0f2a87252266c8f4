// Works out this node's role for each hot key that other nodes have announced. Nodes are identified
// by their index in the event loop's routing table.
internal import Coherence
internal import Placement
internal import Primitives

/// One event loop's view of other nodes' hot keys and replicated arcs.
struct CopyRoles {
    /// Describes who owns a hot key, whether this node copies it, and who can answer reads of it.
    struct Role {
        /// The owner's index in the routing table.
        var owner: Int
        /// The index of the owner's read lease in this node's lease table.
        var lease: Int32
        /// True if this node should hold a copy.
        var isHolder: Bool
        /// The other nodes that can answer reads, including the owner.
        ///
        /// Near nodes are excluded, because they serve only their local applications.
        var candidates: [Int]
    }

    /// This node's role for the keys of each replicated arc, keyed by arc index.
    private var arcs: [Int: Role] = [:]
    private var set = HotSet()
    private var roles: [Role] = []
    /// True if other nodes have no hot keys and no replicated arcs.
    private(set) var isEmpty = true
    /// The leases to renew, with their owners' indexes in the routing table.
    private(set) var wanted: [(owner: Int, lease: Int32)] = []

    /// Creates a view without hot keys.
    init() {}

    /// Creates the view for a routing table.
    ///
    /// - Parameters:
    ///   - hotKeys: The hot keys that each owner has announced.
    ///   - table: The event loop's routing table.
    ///   - own: This node's ID.
    ///   - lease: Returns the slot of an owner's read lease, or nil if there are too many owners.
    init(
        _ hotKeys: [(owner: NodeID, keys: [CoherenceMessage.HotKey])], _ table: RoutingTable,
        own: NodeID, lease: (NodeID) -> Int32?
    ) {
        let topology = table.topology
        var keys: [HotSet.Key] = []
        // Skip keys with a duplicate hash, as `set` does, so that an index into `set` is also valid
        // for `roles`.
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
        // This cannot throw, because the loop above stops at the set's limit.
        set = (try? HotSet(keys)) ?? HotSet()
        addArcs(table, lease)
        isEmpty = roles.isEmpty && arcs.isEmpty
    }

    private mutating func addArcs(_ table: RoutingTable, _ lease: (NodeID) -> Int32?) {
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

    /// Returns this node's role for another node's key, or nil if the key is not copied.
    ///
    /// If the key is not hot but its arc is replicated, the role for the arc is returned.
    @inline(__always)
    func role(
        of key: RawSpan, _ hash: KeyHash, _ gate: UnsafePointer<ServeGate>
    ) -> Role? {
        if let number = set.index(of: hash) { return roles[number] }
        return arcs.isEmpty ? nil : arcs[Int(ServeGate.route(gate, key, hash).arc)]
    }

    /// Returns true if a key is hot or pinned, and this node should hold a copy.
    func holds(hot hash: KeyHash) -> Bool {
        !isEmpty && set.index(of: hash).map { roles[$0].isHolder } == true
    }

    /// Returns true if a key is not hot, and so is copied only if its whole arc is replicated.
    func isOfArc(_ hash: KeyHash) -> Bool { set.index(of: hash) == nil }
}

extension Topology {
    /// Filters `holders` down to the other nodes that accept forwarded reads.
    fileprivate func readers(among holders: [Int], besides own: NodeID?) -> [Int] {
        holders.filter { members[$0].id != own && members[$0].weight > 0 }
    }
}
