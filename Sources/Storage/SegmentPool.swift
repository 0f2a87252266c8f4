// One pool of memory for all shards: who holds how many segments, and which ones are free.

/// Hands out segments of one reserved range of addresses to the shards, within one memory limit.
///
/// A slot is a segment-sized piece of the range. The range is larger than the limit, so that a run
/// of neighbouring slots (for a value larger than a segment) is found without moving anything. A
/// slot is *backed* once it has been handed out: it may hold pages of real memory, until the shell
/// drops them (``takeDropped()``). Slots are numbered from 1. Every call costs O(slots / 64) at the
/// worst.
public struct SegmentPool: Sendable {
    /// The bytes of all segments, indexes and connection buffers may not exceed this.
    public var limitBytes: Int
    /// Bytes of a segment.
    public let segmentBytes: Int
    /// Bytes charged for memory that is not in segments (indexes, connection buffers).
    public private(set) var chargedBytes = 0
    /// Slots in use.
    public private(set) var usedSlots = 0

    /// The number of slots that the file system behind the pool has space for; `Int.max` if it sets
    /// no limit.
    ///
    /// Unlike ``limitBytes``, this can't be exceeded even briefly.
    public var capacitySlots = Int.max

    /// Slots of the reserved range that may be handed out.
    public private(set) var slotCount: Int
    private let largestItemBytes: Int
    private var used: [UInt64]  // Bit per slot.
    private var backed: [UInt64]
    private var backedSlots = 0
    private var held: [Int]  // Slots per shard.
    /// Behind every slot that was ever handed out.
    private var freshStart = 1
    private var dropped: [Range<Int>] = []
    private var searchStart = 0

    /// Creates a pool.
    ///
    /// - Parameters:
    ///   - limitBytes: The memory limit.
    ///   - segmentBytes: Bytes of a segment, a power of two.
    ///   - slotCount: Slots of the reserved range.
    ///   - shardCount: Shards that draw from the pool; each is sure of a quarter of its fair share.
    ///   - largestItemBytes: And of room for one item of that size, whatever the others hold.
    public init(
        limitBytes: Int, segmentBytes: Int, slotCount: Int, shardCount: Int,
        largestItemBytes: Int = 0
    ) {
        precondition(segmentBytes.nonzeroBitCount == 1, "\(segmentBytes) is no power of two")
        self.limitBytes = limitBytes
        self.segmentBytes = segmentBytes
        self.slotCount = slotCount
        self.largestItemBytes = largestItemBytes
        let words = (slotCount + 1 + 63) / 64
        used = Array(repeating: 0, count: words)
        backed = Array(repeating: 0, count: words)
        used[0] = 1  // Slot 0 is never handed out: an index word of 0 is an empty one.
        held = Array(repeating: 0, count: shardCount)
    }

    /// Lets the range go on to `slotCount` slots; it never gets shorter.
    public mutating func extend(to slotCount: Int) {
        guard slotCount > self.slotCount else { return }
        self.slotCount = slotCount
        let missing = (slotCount + 1 + 63) / 64 - used.count
        used += Array(repeating: 0, count: missing)
        backed += Array(repeating: 0, count: missing)
    }

    /// Slots for the largest item plus the open and spare segments that a shard needs.
    private var workingSlots: Int { largestItemBytes / segmentBytes + 4 }

    /// The part of ``capacitySlots`` that the shards may fill.
    ///
    /// The rest is a reserve for shards that hold too little to make room by evicting.
    public var usableSlots: Int { capacitySlots - min(workingSlots, capacitySlots / 4) }

    /// Slots that a shard may have whatever the others hold.
    private var floorPerShard: Int {
        let floor = max(min(limitBytes / segmentBytes, usableSlots) / held.count / 4, workingSlots)
        return min(floor, usableSlots / held.count)
    }

    /// The number of slots that may be backed by pages.
    private var backingLimit: Int {
        min((limitBytes - displacedBytes) / segmentBytes, capacitySlots)
    }

    /// Charged memory that the shards have to make up for: half of the limit at most, as a cache
    /// must not empty itself for indexes that were larger once, or for clients that do not read.
    private var displacedBytes: Int { min(chargedBytes, limitBytes / 2) }

    /// True while the shards hold more than the limit allows, because something else was charged
    /// since.
    public var isOvercommitted: Bool {
        usedSlots * segmentBytes + displacedBytes > limitBytes || usedSlots > usableSlots
    }

    /// Returns true if a shard has to give slots back for that: those that hold most do.
    public func mustGiveBack(_ shard: Int) -> Bool {
        isOvercommitted && held[shard] * held.count >= usedSlots && held[shard] > floorPerShard
    }

    /// Notes `bytes` more (or fewer) of memory outside segments.
    public mutating func charge(_ bytes: Int) {
        chargedBytes += bytes
        assert(chargedBytes >= 0, "more was given back than charged: \(chargedBytes)")
    }

    /// Takes `count` neighbouring slots for a shard and answers the first, or nil when the limit is
    /// reached.
    public mutating func acquire(_ count: Int, shard: Int) -> UInt32? {
        let wanted = (usedSlots + count) * segmentBytes + displacedBytes
        let fits = wanted <= limitBytes && usedSlots + count <= usableSlots
        // A small capacity lowers the floor, but a shard must still be able to store one item.
        let floor = max(floorPerShard, min(count + 2, workingSlots))
        guard fits || held[shard] + count <= floor else { return nil }
        guard let first = findRun(count) else { return nil }
        makeRoom(for: first..<first + count)
        for slot in first..<first + count {
            used[slot >> 6] |= 1 << UInt64(slot & 63)
            if backed[slot >> 6] >> UInt64(slot & 63) & 1 == 0 {
                backed[slot >> 6] |= 1 << UInt64(slot & 63)
                backedSlots += 1
            }
        }
        usedSlots += count
        held[shard] += count
        freshStart = max(freshStart, first + count)
        return UInt32(first)
    }

    /// Notes slots that a shard has had in a former process.
    mutating func adopt(_ slots: Range<Int>, shard: Int) {
        for slot in slots {
            used[slot >> 6] |= 1 << UInt64(slot & 63)
            backed[slot >> 6] |= 1 << UInt64(slot & 63)
        }
        backedSlots += slots.count
        usedSlots += slots.count
        held[shard] += slots.count
        freshStart = max(freshStart, slots.upperBound)
    }

    /// Has the pages of all free slots given back: a former process may have left some there, and
    /// nobody has counted them.
    mutating func dropFree() {
        var first = 1
        for slot in 1...slotCount + 1 where slot > slotCount || !isFree(slot) {
            if first < slot { dropped.append(first..<slot) }
            first = slot + 1
        }
    }

    /// The end of the slots that were ever in use.
    public var usedEnd: Int { freshStart }

    /// The number of shards that draw from the pool.
    var shardCount: Int { held.count }

    /// Gives `count` slots from `first` on back.
    public mutating func release(_ first: UInt32, count: Int, shard: Int) {
        for slot in Int(first)..<Int(first) + count {
            precondition(
                used[slot >> 6] >> UInt64(slot & 63) & 1 == 1, "slot \(slot) is free already")
            used[slot >> 6] &= ~(1 << UInt64(slot & 63))
        }
        usedSlots -= count
        held[shard] -= count
        searchStart = min(searchStart, Int(first) >> 6)
        dropExcess(keeping: 0..<0, needed: 0)
    }

    /// Takes back slots that were just acquired and that the file system has no space for.
    ///
    /// The capacity drops to the slots that are backed now, so the next attempt first gives up the
    /// pages of free slots.
    public mutating func releaseUnbacked(_ first: UInt32, count: Int, shard: Int) {
        let slots = Int(first)..<Int(first) + count
        for slot in slots { backed[slot >> 6] &= ~(1 << UInt64(slot & 63)) }
        backedSlots -= count
        dropped.append(slots)
        capacitySlots = backedSlots
        release(first, count: count, shard: shard)
    }

    /// Slots that have never been handed out and will be next, as the pool grows: half as many as
    /// have pages now, within `counts`, and no more than the limit allows.
    ///
    /// The shell may have their pages ready, so that no request waits while they are cleared.
    public func upcoming(_ counts: ClosedRange<Int>) -> Range<Int> {
        let room = backingLimit - backedSlots
        let wanted = min(max((backedSlots + 1) / 2, counts.lowerBound), counts.upperBound)
        let ahead = min(wanted, room, slotCount + 1 - freshStart)
        return freshStart..<freshStart + max(0, ahead)
    }

    /// The slots whose pages the shell must give back to the system before anything else is done.
    public mutating func takeDropped() -> [Range<Int>] {
        defer { dropped.removeAll(keepingCapacity: true) }
        return dropped
    }

    /// True if ``takeDropped()`` has slots to return.
    public var hasDropped: Bool { !dropped.isEmpty }

    private func isFree(_ slot: Int) -> Bool {
        used[slot >> 6] >> UInt64(slot & 63) & 1 == 0
    }

    /// Returns true if all of these slots are in use; slot 0 counts as such.
    public func areUsed(_ slots: Range<Int>) -> Bool {
        slots.upperBound <= slotCount + 1 && slots.allSatisfy { !isFree($0) }
    }

    /// First fit from the low end, so that slots already backed are used again first.
    private mutating func findRun(_ count: Int) -> Int? {
        while searchStart < used.count && used[searchStart] == ~0 { searchStart += 1 }
        var slot = searchStart << 6
        var run = 0
        while slot <= slotCount {
            if slot & 63 == 0 && used[slot >> 6] == ~0 {
                run = 0
                slot += 64
                continue
            }
            run = isFree(slot) ? run + 1 : 0
            if run == count { return slot - count + 1 }
            slot += 1
        }
        return nil
    }

    /// Drops free backed slots when the wanted ones would lift real memory above the limit.
    private mutating func makeRoom(for wanted: Range<Int>) {
        let fresh = wanted.reduce(into: 0) { total, slot in
            total += backed[slot >> 6] >> UInt64(slot & 63) & 1 == 0 ? 1 : 0
        }
        if fresh > 0 { dropExcess(keeping: wanted, needed: fresh) }
    }

    private mutating func dropExcess(keeping wanted: Range<Int>, needed: Int) {
        var excess = backedSlots + needed - max(backingLimit, usedSlots)
        guard excess > 0 && backedSlots > usedSlots else { return }
        for word in stride(from: used.count - 1, through: 0, by: -1) where excess > 0 {
            var candidates = backed[word] & ~used[word]
            while candidates != 0 && excess > 0 {
                let bit = 63 - candidates.leadingZeroBitCount
                candidates &= ~(1 << UInt64(bit))
                let slot = word << 6 + bit
                if wanted.contains(slot) { continue }
                backed[word] &= ~(1 << UInt64(bit))
                backedSlots -= 1
                excess -= 1
                dropped.append(slot..<slot + 1)
            }
        }
    }
}
