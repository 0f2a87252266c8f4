// Tracks when new owners may start serving. Together with leases, this keeps ownership exclusive.

import Placement
import Primitives

/// The ownership changes that a previous owner may not know about yet.
///
/// A change is called settled once every member that lost an arc has installed the new routing
/// table or lost its lease. This can never be undone, so nodes share the latest settled epoch and a
/// new leader need not compute it again.
struct SettledEpochs: Equatable, Sendable {
    /// A table change in which members lost arcs.
    struct Change: Equatable, Sendable {
        var epoch: UInt64
        /// The members that lost arcs, sorted; nil if they are unknown.
        var losers: [NodeID]?
    }

    /// The maximum number of changes tracked.
    ///
    /// Beyond it, the two oldest changes are merged, which can only make new owners wait longer.
    static let limit = 1_024

    /// Up to this epoch, all previous owners have stopped serving the arcs that they lost.
    private(set) var epoch: UInt64 = 0
    /// The latest epoch.
    private(set) var newest: UInt64 = 0
    private(set) var changes: [Change] = []

    /// Starts tracking from a routing table whose previous owners are unknown.
    mutating func begin(at topology: Topology) {
        newest = topology.epoch
        changes = [Change(epoch: newest, losers: nil)]
        learn(epoch)
    }

    /// Records a table change.
    mutating func add(_ before: Topology, _ after: Topology) {
        newest = max(newest, after.epoch)
        guard after.epoch > epoch else { return }
        let losers = before.losers(to: after)
        guard !losers.isEmpty else { return advanceIfIdle() }
        changes.append(Change(epoch: after.epoch, losers: losers))
        guard changes.count > Self.limit else { return }
        changes.removeFirst()
        changes[0].losers = nil
    }

    /// Records that all previous owners have stopped serving the arcs that they lost up to epoch
    /// `settled`.
    mutating func learn(_ settled: UInt64) {
        epoch = max(epoch, settled)
        changes.removeAll { $0.epoch <= epoch }
        advanceIfIdle()
    }

    /// Advances the settled epoch, on the leader.
    ///
    /// - Parameter mayServePast: Returns true if the given node may still serve under a table older
    ///   than the given epoch; nil means any node.
    mutating func settle(_ mayServePast: (NodeID?, UInt64) -> Bool) {
        while let next = changes.first {
            let isOpen =
                next.losers.map { $0.contains { mayServePast($0, next.epoch) } }
                ?? mayServePast(nil, next.epoch)
            guard !isOpen else { return }
            epoch = max(epoch, next.epoch)
            changes.removeFirst()
        }
        advanceIfIdle()
    }

    private mutating func advanceIfIdle() {
        if changes.isEmpty { epoch = max(epoch, newest) }
    }
}
