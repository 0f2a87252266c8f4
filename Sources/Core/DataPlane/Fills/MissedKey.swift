// The record of a key that a plain read has missed, and the rules that need nothing else.
//
//     ended ─▶ a miss ─▶ running ─┬▶ a store, a delete, or the holder disconnects ─▶ ended
//       ▲                         └▶ its time passes while others ask ─▶ ran out ─┐
//       └──────────────────────────── a store or a delete ◀───────────────────────┘
internal import Primitives

/// One connection's miss of a key, which its next store of that key may fill.
struct Miss: Sendable {
    var caller: Caller
    var time: Instant
    /// The shard's count of deletes, stores and flushes at that time.
    var step: UInt32
    /// The epoch of the key's lowest valid version, which a cluster's `flush_all` raises.
    var boundEpoch: UInt32

    /// Returns true if the event with this step came after the miss.
    func precedes(_ other: UInt32) -> Bool { Int32(bitPattern: other &- step) > 0 }
}

/// A key's latest lease, and the fate of its earlier ones.
struct MissedKey: Sendable {
    enum State: UInt8 { case running, ended, ranOut }

    /// The events of the latest lease.
    struct Events {
        /// True if another connection has missed the key.
        var isContended = false
        /// True if the holder has missed the key again.
        var isRepeated = false
        /// True if a reader was advised to wait.
        var isAwaited = false
        /// The misses by other connections of the holder's process.
        var siblings: UInt8 = 0
    }

    /// The number of lost leases in a row from which no reader waits for the key.
    static let lossLimit: UInt8 = 3
    /// The allowance for scheduling and the network, beyond three times the longest fill.
    private static let slack = Interval.milliseconds(50)

    /// The holder's latest miss, unless the lease has ended.
    var miss: Miss
    /// The time at which the lease began.
    var began: Instant
    /// The event loops to notify when the lease ends.
    var loops: UInt64 = 0
    /// The link over which the holder has asked, or 0.
    var link: UInt64 = 0
    /// The step and the process of the key's last delete.
    var deletion: (step: UInt32, process: UInt32)?
    /// The step of the key's last store that was kept.
    var storeStep: UInt32?
    /// The process whose `add` has last stored the key, or 0.
    var adder: UInt32 = 0
    var state = State.running
    var events = Events()
    /// The leases in a row that a delete has ended, and those that their holders gave up.
    var overtaken: UInt8 = 0, abandoned: UInt8 = 0
    /// True from the time when a lease has run out until the key is stored.
    var isUnfilled = false

    init(_ miss: Miss) {
        self.miss = miss
        began = miss.time
    }

    /// True unless the key's recent leases show that a wait would be in vain.
    var isWorthWaiting: Bool { !isUnfilled && overtaken < Self.lossLimit }

    /// Returns true if a connection holds the lease, or held it until it ran out.
    func isHeld(by caller: Caller) -> Bool {
        state != .ended && miss.caller.connection == caller.connection
    }

    /// Returns the time for which a miss of a pattern's key may be followed by its fill.
    static func window(_ pattern: FillPatterns.Record?) -> Interval {
        max(FillLeases.firstLength, .milliseconds(3 * Int64(pattern?.longest ?? 0)))
    }

    /// Returns the time at which the lease runs out.
    ///
    /// Under a rule each further lease lasts twice as long, so that a slow first fill can end.
    func end(_ pattern: FillPatterns.Record?, for caller: Caller) -> Instant {
        began + Self.window(pattern) * (caller.isRuled ? 1 << min(abandoned, 6) : 1)
    }

    /// Returns the time from which the fill is not worth a wait.
    func overdue(_ pattern: FillPatterns.Record?, for caller: Caller) -> Instant {
        guard !caller.isRuled else { return end(pattern, for: caller) }
        let usual = Interval.milliseconds(Int64(pattern?.usual ?? 0))
        let longest = Interval.milliseconds(Int64(pattern?.longest ?? 0))
        return began + min(longest * 3 + Self.slack, usual + FillAdvice.usualWait)
    }

    /// Returns true if the key counts as unfilled now that its lease is abandoned.
    ///
    /// A lease that nobody else has asked about proves little, because its holder may have failed.
    func givesUp(isTimeout: Bool, for caller: Caller) -> Bool {
        if case .ruled(let leases) = caller.part, isTimeout { return abandoned >= leases }
        let wasWanted = events.isContended || events.isRepeated
        return isUnfilled || abandoned >= Self.lossLimit || isTimeout && wasWanted
    }
}
