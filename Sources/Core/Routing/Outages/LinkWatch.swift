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
    private static let probeDelay = Interval.milliseconds(50)
    /// The most that one check adds to the silence, so that a loop does not blame the peer for a
    /// stall of its own.
    static let longestStep = Interval.milliseconds(50)

    /// The time for which a reply has been awaited and nothing has arrived.
    private(set) var silence = Interval.zero
    /// True if the peer gets no requests until it is heard again.
    var isSilent = false
    /// True if a reply is awaited even without requests, because the link may be dead.
    var isDoubted = false
    private var lastCheck: Instant?
    private var lastProbe = Instant.distantPast
    private var isProbing = false

    /// Records that bytes have arrived.
    mutating func hear() {
        silence = .zero
        isSilent = false
        isDoubted = false
        lastCheck = nil
    }

    /// Updates the silence; `isAwaited` is true if requests are in flight.
    mutating func check(isAwaited: Bool, at now: Instant) {
        guard isAwaited || isSilent || isDoubted else { return hear() }
        if let lastCheck {
            silence += min(now - lastCheck, Self.longestStep)
        }
        lastCheck = now
    }

    /// Returns true if the caller must send a probe now.
    mutating func beginProbe(at now: Instant) -> Bool {
        guard silence >= Self.probeDelay, !isProbing,
            now >= lastProbe + Self.checkInterval
        else { return false }
        lastProbe = now
        isProbing = true
        return true
    }

    /// True if no reply is awaited.
    var isIdle: Bool { !isDoubted && lastCheck == nil }

    /// Records the reply to the probe.
    mutating func endProbe() { isProbing = false }
}
