// A member's estimate of its own health (Lifeguard, section IV-A, "LHA-Probe"). It keeps a slow
// member from declaring healthy members dead.

/// This member's health score, which slows its probes when the member itself may be at fault.
struct LocalHealth: Equatable, Sendable {
    /// An event that affects this member's health score.
    enum Event: Equatable, Sendable {
        /// A probe was answered in time.
        case probeSucceeded
        /// A probe of a member that was not already suspect went unanswered.
        case probeFailed
        /// A member that was asked to relay a probe did not reply, so this member may be at fault.
        case nackMissed
        /// This member had to refute a suspicion about itself.
        case refuted
        /// This member's process was stalled and missed a deadline.
        case overslept
    }

    /// The health score, from 0 through ``limit`` - 1.
    private(set) var score = 0
    /// The maximum health multiplier (S in the Lifeguard paper).
    let limit: Int

    /// The factor applied to the probe period and timeout, from 1 through ``limit``.
    var multiplier: Int { score + 1 }

    init(limit: Int) {
        self.limit = limit
    }

    mutating func record(_ event: Event) {
        let change = event == .probeSucceeded ? -1 : 1
        score = min(max(score + change, 0), limit - 1)
    }
}
