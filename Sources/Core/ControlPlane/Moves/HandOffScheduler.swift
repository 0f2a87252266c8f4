// A node's hand-off state outside the routing table: the latest reports and retry backoffs.

import Placement
import Primitives

/// Tracks reports on running hand-offs, and sizes and schedules the next ones.
struct HandOffScheduler: Sendable {
    /// The backoff of a member after a failed hand-off.
    private struct Pause: Sendable {
        let id: NodeID
        var until: Instant
        var milliseconds: Int
    }

    /// The source and the target of a hand-off.
    private struct Pair: Equatable, Sendable {
        let source: NodeID
        let target: NodeID
    }

    /// The inputs from which a rebalancing plan was computed.
    private struct Basis: Equatable, Sendable {
        let epoch: UInt64
        let operatorOverrides: OperatorOverrides
        let counts: [RangeCount]
    }

    /// The time after which a hand-off report expires, unless its sender repeats it.
    private static let reportLifetime: Duration = .milliseconds(500)
    /// The time in which the writes that a lost owner has not answered reach its backup node.
    private static let takeoverTime: Duration = .seconds(1)
    /// The first backoff in milliseconds, which doubles after each failure.
    private static let firstPause = 1_000

    /// The ID of the latest incoming hand-off for which the source's final updates have arrived.
    var delivered: UInt64 = 0
    /// The epoch of the latest restamping that this node's shards have completed.
    var restampedEpoch: UInt64 = 0
    /// The operators' requests that wait until no hand-off is between its switch and its end.
    var waitingRequests: [(request: Request, ticket: UInt64, deadline: Instant)] = []
    /// The last plan and its inputs, cached because planning is slow.
    private var plan: (for: Basis, needed: Rebalancing)?
    /// The maximum share of the ring that the next hand-off moves.
    private(set) var part = Self.parts.first
    /// The same while no member drains, so that no stop waits for a first hand-off to complete.
    var largePart: Double { min(0.5, 5 * part) }
    /// Rebalancing waits until this time, because a lost member may come back.
    private(set) var returnEnd = Instant(nanoseconds: .min)
    /// No hand-off switches before this time, because writes may be repeated after a takeover.
    private(set) var takeoverEnd = Instant(nanoseconds: .min)
    private var news: [(report: HandOffReport, at: Instant)] = []
    private var paused: [Pause] = []
    /// The source and target pairs whose last hand-off failed, oldest failure first.
    private var failures: [Pair] = []
    private static let failureLimit = 256

    /// The initial, minimum and maximum share of the ring that one hand-off moves.
    ///
    /// The first is small, so that a node that must stop soon completes some. Each hand-off scans
    /// all items of its source twice and of its target once, so on a full node small ones are
    /// hardly faster than large ones. Only a failure, which wastes the work, therefore shrinks the
    /// next.
    private static let parts = (first: 0.1, least: 0.05, most: 0.25)

    /// Starts or ends the wait for a lost member when membership changes.
    mutating func note(_ command: Command, patience: Duration, at now: Instant) {
        switch command {
        case .remove(_, _, let departure):
            returnEnd =
                departure.mayReturn ? now.advanced(by: patience) : Instant(nanoseconds: .min)
        case .join, .admit: returnEnd = Instant(nanoseconds: .min)
        default: break
        }
    }

    /// Keeps arcs at a backup node that has just taken them over, since only it has their receipts.
    mutating func noteTakeover(from before: Topology, to after: Topology, at now: Instant) {
        guard before.hasBackupRoles,
            before.members.contains(where: {
                !after.lists($0.id, bootID: $0.bootID) && before.owns($0.id)
            })
        else { return }
        takeoverEnd = now.advanced(by: Self.takeoverTime)
    }

    /// Returns the transfers that are still needed, given the item count of each range.
    mutating func rebalancing(
        _ topology: Topology, _ operatorOverrides: OperatorOverrides, _ counts: [RangeCount] = []
    ) -> Rebalancing {
        let basis = Basis(
            epoch: topology.epoch, operatorOverrides: operatorOverrides, counts: counts)
        if let plan, plan.for == basis { return plan.needed }
        let needed = Rebalancing(topology, operatorOverrides, counts: counts)
        plan = (basis, needed)
        return needed
    }

    mutating func note(_ report: HandOffReport, at now: Instant) {
        news.removeAll { $0.report.id == report.id }
        news.append((report, now))
    }

    /// Returns the last report on a hand-off, if it is recent.
    func news(of id: UInt64, at now: Instant) -> HandOffReport.Status? {
        news.first { $0.report.id == id && now < $0.at.advanced(by: Self.reportLifetime) }?.report
            .status
    }

    /// Drops the reports on finished hand-offs.
    mutating func remove(allBut present: [HandOff]) {
        news.removeAll { item in !present.contains { $0.id == item.report.id } }
    }

    /// Records a failed hand-off, and backs off its target for at most `limit` milliseconds.
    mutating func noteFailure(of handOff: HandOff, at now: Instant, limit: Int) {
        let pair = Pair(source: handOff.source, target: handOff.target)
        failures.removeAll { $0 == pair }
        if failures.count >= Self.failureLimit { failures.removeFirst() }
        failures.append(pair)
        part = max(part / 2, Self.parts.least)
        let id = handOff.target
        let last = paused.first { $0.id == id }?.milliseconds
        let next = min(last.map { $0 * 2 } ?? Self.firstPause, limit)
        paused.removeAll { $0.id == id }
        paused.append(
            Pause(id: id, until: now.advanced(by: .milliseconds(next)), milliseconds: next))
    }

    /// Records a successful hand-off, clearing its backoff.
    mutating func noteSuccess(of handOff: HandOff) {
        part = min(part * 2, Self.parts.most)
        paused.removeAll { $0.id == handOff.target }
        failures.removeAll { $0 == Pair(source: handOff.source, target: handOff.target) }
    }

    /// Returns a rank for the last failed hand-off between two members, higher if more recent; 0 if
    /// their last hand-off did not fail.
    ///
    /// Pairs with lower ranks go first, so that two members that cannot reach each other do not
    /// starve other hand-offs.
    func lastFailure(from source: NodeID, to target: NodeID) -> Int {
        failures.firstIndex(of: Pair(source: source, target: target)).map { $0 + 1 } ?? 0
    }

    func isPaused(_ id: NodeID, at now: Instant) -> Bool {
        paused.contains { $0.id == id && now < $0.until }
    }
}
