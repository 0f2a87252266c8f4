// What a forwarder knows about faults, apart from the health of each link.
internal import Placement
internal import Primitives

/// The state of the node's lease and of the cluster's failover, and the checks that are due.
struct FaultState {
    /// True if the cluster backs up some keys.
    private(set) var hasBackups = false
    /// The time for which requests wait if all owners fall silent together.
    var interruptionWait = Timing.silentLink
    /// The failover that will end the next outage.
    private var failover = Outage.Stage.patientFailover
    /// The time until which the next owners after an early removal are expected to begin.
    var takeoverEnd = Instant.distantPast
    /// True if a write may have waited for long enough to begin a ``SlowReply``.
    var hasSlowReplies = false
    /// The time at which the slow replies are next checked.
    var nextSlowCheck = Instant.distantPast
    /// True if a link has to be checked for silence soon.
    var isWatching = false
    /// True if a link is held for a peer that restarts in place.
    var isHolding = false
    /// True if the serve lease has run out since the links were last checked.
    private(set) var hasLostLease = false
    /// The loop's clock without its gaps, so that a jump of the clock ends no wait early.
    private(set) var steadyTime = Instant(nanoseconds: 0)
    private var firstCommand: Instant?
    private(set) var hasLease = true
    /// True until a new process has heard from the leader, so that its table may be out of date.
    private(set) var isReopening = false
    /// True once the links have been checked after the lease was last read.
    var isChecked = false
    /// The time for which this node has had no serve lease.
    private var leaseless: Outage?

    /// Begins an event loop iteration, this long after the previous one.
    @inline(__always)
    mutating func begin(after gap: Interval) {
        isWatching = false
        isHolding = false
        steadyTime = steadyTime + min(gap, LinkWatch.longestStep)
    }

    /// Records a new routing table.
    mutating func install(_ table: RoutingTable) {
        hasBackups = !table.topology.ring.backups.isEmpty
        failover = table.topology.witnesses.nodes.isEmpty ? .patientFailover : .fastFailover
    }

    /// True if requests wait longer for all owners than for one.
    var waitsOutInterruptions: Bool { interruptionWait > Timing.silentLink }

    /// Returns true for a second after the first command that found no routing table.
    mutating func isStarting(at now: Instant) -> Bool {
        let began = firstCommand ?? now
        firstCommand = began
        return now < began + .seconds(1)
    }

    /// Makes ``isStarting(at:)`` return false from now on.
    mutating func endStart() { firstCommand = .distantPast }

    /// Records whether this node has a serve lease.
    mutating func noteLease(isHeld: Bool, isReopening: Bool) {
        hasLostLease = hasLease && !isHeld || hasLostLease && !isChecked
        hasLease = isHeld
        self.isReopening = isReopening
        isChecked = false
        if isHeld { leaseless = nil }
    }

    /// Records a write that no owner has executed.
    mutating func recordWrite(isNew: Bool, at now: Instant) {
        if !hasLease { leaseless.recordWrite(isNew: isNew, at: now) }
    }

    /// Returns the stage of a request's outage; `link` is that of the link on which it has failed.
    func stage(of link: Outage?, isGuest: Bool, at now: Instant) -> Outage.Stage {
        // A near node's clients have no other node to move to.
        if leaseless?.isLasting(at: now) == true { return isGuest ? .lasting : .cutOff }
        if link?.isLasting(at: now) == true { return .lasting }
        return link?.isInterruption == true ? .interruption : failover
    }
}
