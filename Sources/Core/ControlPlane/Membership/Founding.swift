// The rules for nodes that found a cluster together (`--bootstrap-expect`).

import Placement
import Primitives
import SWIM

/// The founder's record of the expected nodes, kept until all of them have joined.
///
/// These nodes get their shares of the keys immediately, because a new cluster holds nothing worth
/// a hand-off. Otherwise the founder would have to hand off the shares one at a time.
struct Founding: Sendable {
    private let expectedCount: Int
    private let deadline: Instant
    /// The nodes that have been added to the routing table, including any since removed.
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
    /// found a cluster. Near members of 0.5.0 do not count: there may be any number of them, on
    /// both sides of a partition.
    static func isDue(at node: NodeID, expecting count: Int, members: [SWIMInstance.Member]) -> Bool
    {
        let present = members.count { $0.status == .alive && !$0.metadata.isNear }
        // Count suspected nodes too, because one may only be slow while writing a new cluster to
        // disk.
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

/// The steps by which a node founds a cluster.
struct FoundingSteps: Sendable {
    /// The ID of the cluster that this node has just founded; nil once that cluster is on disk and
    /// has been announced.
    var unannounced: UInt64?
    /// The time since which all expected nodes have been up and this node has been the one that
    /// should found the cluster.
    var completeSince: Instant?
}
