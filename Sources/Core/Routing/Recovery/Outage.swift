// The clock that tells whether a write may still expect an owner.
internal import Primitives

/// A period in which one owner executes no writes, counted from the first write that had to wait.
struct Outage: Equatable, Sendable {
    /// The prospect of an outage ending.
    enum Stage: CaseIterable, Sendable {
        /// The fast failover will give the keys a new owner.
        case fastFailover
        /// The patient failover will.
        case patientFailover
        /// A near node's own network has been silent for longer than its wait for interruptions.
        case interruption
        /// No failover has ended the outage.
        case lasting
        /// This node has no routing table, or is a member that has long been without a lease.
        case cutOff
    }

    /// An outage as ``Recovery`` sees it.
    struct State: Equatable, Sendable {
        var stage: Stage
        /// The time since the outage began, or since the request arrived if that is longer.
        var age: Interval
    }

    private(set) var began: Instant
    /// True if the outage follows an interruption of a near node's network.
    private(set) var isInterruption = false
    private var lastWrite: Instant
    private var hasRestarted = false

    init(since began: Instant) {
        self.began = began
        lastWrite = began
    }

    /// Records that a guest's clients have already waited for its network, so they wait no more.
    mutating func followInterruption() {
        hasRestarted = true
        isInterruption = true
    }

    /// Records a client's write that cannot be executed.
    ///
    /// After a gap the clock restarts, but only once. A node that was cut off from its clients as
    /// well thereby gets time to reconnect, and a lasting outage is still recognised.
    mutating func noteWrite(at now: Instant) {
        if !hasRestarted && isIdle(at: now) {
            began = now
            hasRestarted = true
        }
        lastWrite = now
    }

    /// Returns true if no write has run into the outage for a while.
    func isIdle(at now: Instant) -> Bool { now - lastWrite >= Timing.outageGap }

    /// Returns true if no failover is expected any more.
    func isLasting(at now: Instant) -> Bool {
        now - began >= (isInterruption ? Timing.lastingInterruption : Timing.lastingOutage)
    }
}

extension Outage? {
    /// Records a write, and starts the outage if necessary.
    ///
    /// `isNew` is false for a write that has been recorded before.
    mutating func recordWrite(isNew: Bool, at now: Instant) {
        if self == nil { self = Outage(since: now) }
        if isNew { self?.noteWrite(at: now) }
    }
}
