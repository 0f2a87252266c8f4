// Notices clients that send each write to several addresses, as they would to replicate memcached.
//
// Both copies reach the key's owner. So do the fills of two clients that missed together, and the
// writes of a constant. A round therefore counts only if it changes an existing item, and a key
// needs several such rounds in a row, all through the same two entry nodes.
internal import Primitives

/// Watches the writes of a sample of an owner's keys.
struct DuplicateWrites {
    /// A `set` as its key's owner receives it.
    struct Write {
        /// The hashes of the key and of the value.
        var key, value: UInt64
        /// The node that the client is connected to; nil for the owner.
        var entry: NodeID?
        var isOverwrite = true
    }

    /// The arrivals of a key's latest value.
    private struct Round {
        var first: Write
        var time: Instant
        /// The number of rounds in a row that were duplicated, and their two entry nodes.
        var streak = 0
        var pair: UInt64 = 0
        var isDuplicated = false
    }

    /// The number of keys that are watched at once.
    static let slotCount = 512
    /// The number of writes inspected per second, each at the cost of a lookup and a hash.
    static let rateLimit = 256
    /// The duplicated rounds in a row that chance does not explain.
    static let streakLimit = 6
    /// The longest delay of a copy; a client sends them all in one call.
    private static let copyDelay = Interval.milliseconds(100)
    /// The time for which a finding is reported, and a suspected key keeps its slot.
    static let memory = Interval.seconds(600)
    /// The lowest bit of a key's hash that decides whether it is sampled.
    private static let firstBit: UInt64 = 20

    private var slots: [Round?] = []
    private var inspected = 0
    /// One key in two to the power of this number is sampled.
    private var thinning: UInt64 = 0
    private var foundUntil = Instant.distantPast

    /// The bits that are 0 in the hash of a sampled key.
    var mask: UInt64 {
        inspected >= Self.rateLimit ? .max : ((1 << thinning) - 1) << Self.firstBit
    }

    /// Returns true if a client has recently duplicated its writes.
    func areFound(at now: Instant) -> Bool { now < foundUntil }

    /// Adapts the sample to the writes of the second that has ended.
    mutating func endSecond() {
        if inspected >= Self.rateLimit {
            thinning = min(16, thinning + 1)
        } else if inspected < Self.rateLimit / 4, thinning > 0 {
            thinning -= 1
        }
        inspected = 0
    }

    mutating func record(_ write: Write, at now: Instant) {
        inspected += 1
        if slots.isEmpty { slots = Array(repeating: nil, count: Self.slotCount) }
        let place = Int(write.key % UInt64(Self.slotCount))
        var next = Round(first: write, time: now)
        guard var round = slots[place] else { return slots[place] = next }
        if round.first.key != write.key {
            let claim = round.streak > 0 ? Self.memory : Self.copyDelay
            if now - round.time > claim { slots[place] = next }
        } else if round.first.value != write.value {
            if round.isDuplicated { (next.streak, next.pair) = (round.streak, round.pair) }
            slots[place] = next
        } else if round.first.entry == write.entry, now - round.time < .seconds(1) {
            // Several machines that keep writing the current second also agree on each value.
            slots[place]?.streak = 0
        } else if round.first.isOverwrite, !round.isDuplicated, round.first.entry != write.entry,
            now - round.time <= Self.copyDelay
        {
            let pair = (round.first.entry?.value ?? 0) ^ (write.entry?.value ?? 0)
            round.streak = pair == round.pair ? round.streak + 1 : 1
            (round.pair, round.isDuplicated) = (pair, true)
            if round.streak >= Self.streakLimit { foundUntil = now + Self.memory }
            slots[place] = round
        }
    }
}
