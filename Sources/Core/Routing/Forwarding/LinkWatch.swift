// Detects a peer that has stopped answering, well before its requests time out.
internal import Primitives

/// Measures how long an open link has been silent, and probes the peer.
///
/// A healthy owner may keep a write waiting for half a second, but it answers a probe at once.
struct LinkWatch: Sendable {
    /// The request number reserved for probes.
    static let probeNumber = UInt64.max - 1
    /// The longest time between two checks while a reply is awaited.
    static let checkInterval = Interval.milliseconds(20)
    /// The silence after which the peer is probed.
    static let probeDelay = Interval.milliseconds(50)
    /// The silence that suggests a lost packet; TCP resends one after 200 ms at the earliest.
    private static let lossSilence = Interval.milliseconds(100)
    /// The most that one check adds to the silence, so that a loop does not blame the peer for a
    /// stall of its own.
    static let longestStep = Interval.milliseconds(50)

    /// The time for which a reply has been awaited and nothing has arrived.
    private(set) var silence = Interval.zero
    /// True if a reply is awaited even without requests, because the link may be dead.
    var isDoubted = false
    /// True if the next probe is due at once.
    var isUrgent = false
    /// The last time at which the silence suggested a lost packet.
    private(set) var lastSilent = Instant.distantPast
    private var hasAlarmed = false
    private var lastCheck: Instant?
    private var lastProbe = Instant.distantPast
    private var isProbing = false

    /// Records that bytes have arrived.
    mutating func hear() {
        silence = .zero
        isDoubted = false
        isUrgent = false
        hasAlarmed = false
        lastCheck = nil
    }

    /// Updates the silence; `isAwaited` is true if requests are in flight, or were given up.
    mutating func check(isAwaited: Bool, at now: Instant) {
        guard isAwaited || isDoubted else { return hear() }
        if let lastCheck {
            silence += min(now - lastCheck, Self.longestStep)
            if silence >= Self.lossSilence { lastSilent = now }
        }
        lastCheck = now
    }

    /// Returns true if the caller must send a probe now.
    mutating func beginProbe(at now: Instant) -> Bool {
        guard silence >= Self.probeDelay || isUrgent, !isProbing,
            now >= lastProbe + Self.checkInterval
        else { return false }
        lastProbe = now
        isProbing = true
        return true
    }

    /// Returns true once in each silence that needs a probe, unless another link has asked for it.
    mutating func takeAlarm() -> Bool {
        guard silence >= Self.probeDelay, !hasAlarmed, !isUrgent else { return false }
        hasAlarmed = true
        return true
    }

    /// True if no reply is awaited.
    var isIdle: Bool { !isDoubted && lastCheck == nil }

    /// Records the reply to the probe.
    mutating func endProbe() { isProbing = false }
}
