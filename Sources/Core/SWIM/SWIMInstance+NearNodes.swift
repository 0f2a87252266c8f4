// Near nodes often outnumber the other, regular members, and many vanish at once when a fleet
// shrinks. Regular members therefore probe, relay for and gossip to each other as if there were no
// near nodes, and attend to near nodes in addition. A near node treats all members alike, so that
// its traffic is spread over the whole cluster.

import Primitives

extension SWIMInstance {
    /// True if this is a near node and no regular member is known to be alive.
    public var isStranded: Bool { myself.metadata.isNear && regular.live == regular.suspect }

    /// The number of regular members that are alive or suspect, including this one if it is one.
    var regularSize: Int { regular.live + (myself.metadata.isNear ? 0 : 1) }

    /// The number of live members that take part in this member's rounds, including itself.
    var roundSize: Int { myself.metadata.isNear ? clusterSize : regularSize }

    /// The number of live members that are not part of this member's rounds.
    var outsiderCount: Int { clusterSize - roundSize }

    /// Returns true if `id` is a near node; it may be this member.
    func isNear(_ id: NodeID) -> Bool {
        if id == self.id { return myself.metadata.isNear }
        return index(of: id).map { members[$0].metadata.isNear } ?? false
    }

    /// Returns true if `id` is a near node and this member is not.
    func isOutsider(_ id: NodeID) -> Bool { !myself.metadata.isNear && isNear(id) }

    /// Returns true if `id` has a turn in this member's rounds of probes and gossip.
    func isInRounds(_ id: NodeID) -> Bool { isLive(id) && !isOutsider(id) }

    /// Picks up to `count` random near nodes with this status; none if this member is one itself.
    mutating func randomOutsiders(_ count: Int, _ status: Status) -> [Member] {
        randomMembers(count, areOutsiders: true) { $1 == status }
    }
}
