// The rules for nodes that found a cluster together (`--bootstrap-expect`).

import Placement
import Primitives
import SWIM

/// The founder's record of the expected nodes, kept until all of them have joined.
///
/// They get their shares at once: the cluster holds nothing yet that is worth a hand-off, and a
/// single first owner would have to give the shares away one after the other.
struct Founding: Sendable {
    private let expectedCount: Int
    private let deadline: Instant
    /// The nodes that have been in the table, whether or not they still are.
    private var arrived: [NodeID] = []

    /// Begins a founding of `count` nodes that ends at `deadline` even if some never join.
    init(expecting count: Int, until deadline: Instant) {
        expectedCount = count
        self.deadline = deadline
    }

    /// Returns true if `node` is the one to found a cluster of `count` nodes, given the `members`
    /// that it sees.
    ///
    /// A node founds the cluster if it sees enough nodes and has the lowest ID of those that can
    /// found a cluster. Near nodes do not count: there may be any number of them, on both sides of
    /// a partition.
    static func isDue(at node: NodeID, expecting count: Int, members: [SWIMInstance.Member]) -> Bool
    {
        let present = members.count { $0.status == .alive && !$0.metadata.isNear }
        // A suspected node may be founding the cluster right now, on a slow disk.
        let rivals = members.filter { $0.status.isLive && $0.metadata.canFound }
        return present + 1 >= count && rivals.allSatisfy { $0.id > node }
    }

    /// Records the members of a new table.
    mutating func record(_ topology: Topology) {
        for member in topology.members where !member.isNear && !arrived.contains(member.id) {
            if arrived.count < expectedCount { arrived.append(member.id) }
        }
    }

    /// Returns true if `node` gets its share of the keys immediately, without a hand-off.
    func givesShareAtOnce(to node: NodeID, at now: Instant) -> Bool {
        now < deadline && arrived.count < expectedCount && !arrived.contains(node)
    }
}

extension SWIMInstance.Metadata {
    /// True if the member may found a cluster; the first table needs a node that owns keys.
    fileprivate var canFound: Bool { !onlyJoins && weight > 0 }
}
