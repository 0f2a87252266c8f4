// A node's local clock, which has an arbitrary origin, drifts and may jump ahead.

import Primitives

/// A monotonic clock that differs from true time by an offset and a drift.
///
/// Integer arithmetic only, so that a run is the same on every machine.
struct NodeClock {
    private var trueAnchor: Int64
    private var localAnchor: Int64
    /// Parts per million by which it runs fast (above 0) or slow.
    private(set) var driftPPM: Int64

    /// Starts the clock at `offset` when true time is `now`.
    init(offset: Int64, driftPPM: Int64, at now: Int64) {
        trueAnchor = now
        localAnchor = offset
        self.driftPPM = driftPPM
    }

    /// Returns the time on the clock at true time `now`.
    func local(at now: Int64) -> Instant {
        let elapsed = now - trueAnchor
        return Instant(nanoseconds: localAnchor + elapsed + elapsed * driftPPM / 1_000_000)
    }

    /// Returns the true time that passes while the clock advances by `local`, at least 1 ns.
    func trueDuration(ofLocal local: Int64) -> Int64 {
        max(1, local * 1_000_000 / (1_000_000 + driftPPM))
    }

    /// Changes the clock's drift from `now` on.
    mutating func setDrift(ppm: Int64, at now: Int64) {
        localAnchor = local(at: now).nanoseconds
        trueAnchor = now
        driftPPM = ppm
    }

    /// Jumps ahead, as a monotonic clock does when its machine was suspended.
    ///
    /// - Precondition: `distance` is not negative, because the clock never runs backwards.
    mutating func leap(by distance: Int64, at now: Int64) {
        precondition(distance >= 0, "a monotonic clock cannot leap by \(distance)")
        localAnchor = local(at: now).nanoseconds + distance
        trueAnchor = now
    }
}
