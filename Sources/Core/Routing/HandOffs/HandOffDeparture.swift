internal import Placement
internal import Primitives

/// One event loop's state for an outgoing hand-off.
struct HandOffDeparture: Sendable {
    /// The time without progress after which a hand-off to an unreachable target is cancelled.
    private static let lostTimeout = Interval.seconds(5)
    /// The same time for a target that is connected but silent.
    private static let silentTimeout = Interval.seconds(30)
    /// The longest time to wait for a target to purge its old items, or for this node to load its
    /// own after a restart.
    private static let preparingTimeout = Interval.seconds(300)
    /// The number of consecutive reconnects after which sent data no longer counts as progress.
    ///
    /// The hand-off can then time out. Its own data is probably what breaks the link, so it would
    /// otherwise be resent forever.
    private static let attemptLimit = 32
    /// The interval between reports to the control plane.
    private static let reportInterval = Interval.seconds(1)

    /// The hand-off ID.
    let id: UInt64
    /// The node that receives the arcs.
    let target: NodeID
    /// True if the routing table lists the target as the owner of the arcs.
    var isSwitched = false
    /// True once this node has stopped serving the arcs.
    var isFinishing = false
    /// True if keys were changing faster than they were sent.
    var isFallingBehind = false
    /// The number of messages on the current link that the target has not answered.
    var unanswered = 0
    /// The link's open count when sending last started, used to detect a reconnect.
    private var opening = 0
    /// The number of reconnects in quick succession, each of which resends the data in flight.
    private var attempts = 0
    private var openedAt: Instant
    private let beganAt: Instant
    /// The last time that the hand-off made progress, by sending data or having none left to send.
    private var movedAt: Instant

    init(id: UInt64, target: NodeID, at now: Instant) {
        self.id = id
        self.target = target
        movedAt = now
        openedAt = now
        beganAt = now
    }

    /// Records how many times the link has been opened, and returns true if it has been reopened.
    mutating func update(opening: Int, at now: Instant) -> Bool {
        guard opening != self.opening else { return false }
        self.opening = opening
        unanswered = 0
        if now - openedAt >= Self.silentTimeout { attempts = 0 }
        attempts += 1
        openedAt = now
        return true
    }

    /// Records that data was sent or nothing is left to send.
    mutating func noteProgress(at now: Instant) {
        if attempts <= Self.attemptLimit { movedAt = now }
    }

    /// Extends the stall timeout, because the target or this node is not ready yet.
    mutating func noteWaiting(at now: Instant) {
        if now - beganAt < Self.preparingTimeout { movedAt = now }
    }

    /// Returns true if the hand-off has stalled and should be cancelled.
    ///
    /// This returns true at most once per report interval.
    mutating func isStuck(isReachable: Bool, at now: Instant) -> Bool {
        guard !isFinishing else { return false }
        let patience = isReachable ? Self.silentTimeout : Self.lostTimeout
        guard now - movedAt >= patience else { return false }
        movedAt = now - patience + Self.reportInterval
        return true
    }
}
