// Discards the items of one client address, as a flush of the arcs that clients ask for there.
//
// Raising the arcs' lowest valid version reaches the items wherever they are. Owners recall their
// copies, a hand-off's target checks items against the same table, and the items of an heir or of a
// previous owner have lower versions.
import Primitives

/// The keys that clients may ask for at one node's address.
public struct AddressKeys {
    private let member: Member
    private let topology: Topology

    /// Describes the keys of a node, which need not be a member any more.
    public init(of member: Member, in topology: Topology) {
        (self.member, self.topology) = (member, topology)
    }

    /// True if clients can have the address in a server list.
    ///
    /// A node that no table would accept has served no client.
    public var mayBeListed: Bool { !member.isNear && (try? member.check()) != nil }

    /// True if it is known which keys clients ask for at the address.
    public var areKnown: Bool {
        topology.placement.clientsComputeOwners
            ? member.weight > 0 : !topology.homeArcs(of: member.id).isEmpty
    }

    /// True if an outage of the address costs any items under the cluster's setting.
    public var areDiscarded: Bool {
        let setting = topology.ring.afterOutage
        guard setting != .keep, mayBeListed else { return false }
        return setting == .forget && !topology.placement.clientsComputeOwners || areKnown
    }

    /// True if an outage of the address costs the items of every arc that the node owns.
    public var includeAllOwned: Bool {
        guard let own = topology.memberIndex(of: member.id), let arcs else { return false }
        return arcs.allSatisfy { $0.owner != own || $0.isDiscarded }
    }

    /// The share of all keys whose items an outage of the address costs.
    public var discardedShare: Double {
        guard let arcs else { return 0 }
        let equalShare = topology.placement.hasRanges ? 1 / Double(arcs.count) : nil
        return arcs.filter(\.isDiscarded).reduce(0) { $0 + (equalShare ?? $1.arc.share) }
    }

    /// All arcs as they would be after the address has closed; nil if nothing would be discarded.
    private var arcs: [(arc: Arc, owner: Int, isDiscarded: Bool)]? {
        guard areDiscarded, let next = try? discarding(topology.ring.afterOutage, mayReturn: false)
        else { return nil }
        let bound = Version(epoch: next.epoch, counter: 0)
        return next.records.indices(covering: next.layout.marks).enumerated().map { arc, record in
            (
                next.layout.arc(arc), next.layout.owners[arc],
                next.records[record].minVersion == bound
            )
        }
    }

    /// Returns the topology in which the items of these keys are invalid.
    ///
    /// - Parameters:
    ///   - setting: The leader's setting, because other nodes may have lost theirs.
    ///   - mayReturn: True if the process may only be cut off. It then keeps its claim to the items
    ///     that it took along, as a memcached would keep them.
    /// - Returns: The topology of the next epoch.
    /// - Throws: ``PlacementError`` if the node is invalid or epochs are exhausted.
    public func discarding(
        _ setting: AfterOutage, mayReturn: Bool
    ) throws(PlacementError) -> Topology {
        let (next, records, placement) = (
            try topology.inNextEpoch(), topology.records, topology.placement
        )
        let (own, followed) = (try ownArcs(), setting == .forget ? followedArcs : [])
        let (isOwn, isFollowed) = (ArcSet(own, on: placement), ArcSet(followed, on: placement))
        // After two more epochs, the member may have returned and left again. Its claim would then
        // cover items that other nodes stored while its address was open.
        let claim = topology.previousOwners.first {
            $0.id == member.id && topology.epoch < $0.epoch + 2
        }
        let marks = ArcLayout.union(records.map(\.mark), (own + followed).flatMap(\.marks).sorted())
        let updated = zip(marks, records.indices(covering: marks)).map { mark, index in
            var record = records[index]
            record.mark = mark
            let isLost = isOwn.contains(mark) || setting == .forget && !isFollowed.contains(mark)
            // The removal has already made the claimed arcs start empty at their new owners.
            let isClaimed = claim?.isFollowed(in: record) == true
            guard isLost, !(isClaimed && mayReturn && claim?.bootID == member.bootID) else {
                return record
            }
            // Backed-up keys are never discarded.
            if !topology.ring.backups.isEmpty { record.minBackedUpVersion = record.lowestVersion }
            record.minVersion = Version(epoch: next.epoch, counter: 0)
            return record
        }
        return try next.recording(updated, handOffs: topology.handOffs)
    }

    /// The arcs for which it is known at which address clients ask.
    var followedArcs: [Arc] {
        if topology.placement.clientsComputeOwners { return [.positions(after: 0, through: 0)] }
        return topology.followedMembers.flatMap(topology.homeArcs)
    }

    /// Returns the arcs that clients are known to ask for at this address.
    func ownArcs() throws(PlacementError) -> [Arc] {
        guard !topology.placement.clientsComputeOwners else { return try ketamaArcs() }
        guard topology.crossing?.hasBegun != true else { return topology.homeArcs(of: member.id) }
        // The samples leave open where exactly a client's ring changes from one node to the next.
        return topology.homes.reach(of: member.id, under: topology.function).map {
            .positions(after: $0.lowerBound &- 1, through: $0.upperBound)
        }
    }

    private func ketamaArcs() throws(PlacementError) -> [Arc] {
        guard member.weight > 0 else { return [] }
        // Clients keep an absent node in their list.
        let others = topology.members.filter { $0.id != member.id && $0.client != member.client }
        let list = [member] + others.prefix(HashRing.memberLimit - 1)
        let points = try HashRing(list, topology.ring).points
        return zip(points.suffix(1) + points, points).compactMap { before, point in
            point.member == 0 ? .positions(after: before.position, through: point.position) : nil
        }
    }
}

extension Topology {
    /// The nodes that the followed clients ask, which need not be members any more.
    fileprivate var followedMembers: [NodeID] {
        (crossing.flatMap { $0.hasBegun ? $0.homes : nil } ?? homes).members
    }

    /// The nodes whose keys are known; a former member has a stand-in with its ID.
    public var nodesWithKnownKeys: [Member] {
        guard !placement.clientsComputeOwners else { return members.filter { $0.weight > 0 } }
        return followedMembers.map { id in
            if let index = memberIndex(of: id) { return members[index] }
            return Member(
                name: id.description, id: id, client: members[0].client, peer: members[0].peer)
        }
    }
}
