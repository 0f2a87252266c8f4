// The memory pool shared by all shards, which tracks free slots and each shard's usage.

/// Allocates segments to shards from one reserved address range, within a shared memory limit.
///
/// A slot is a segment-sized piece of the range, numbered from 1. The range is larger than the
/// limit, so that adjacent slots for an oversized value can be found without moving anything. A
/// slot is *backed* from its first allocation until the caller releases its pages
/// (``takeDropped()``). Every call costs at most O(slots / 64).
public struct SegmentPool: Sendable {
    /// The memory limit, which covers all segments, indexes and connection buffers.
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
    /// One past the highest slot ever allocated.
    private var freshStart = 1
    private var dropped: [Range<Int>] = []
    private var searchStart = 0

    /// Creates a pool.
    ///
    /// - Parameters:
    /// - limitBytes: The memory limit.
    /// - segmentBytes: The segment size, a power of two.
    /// - slotCount: The number of slots in the reserved range.
    /// - shardCount: The number of shards; each is guaranteed a quarter of its fair share.
    /// - largestItemBytes: Each shard is also guaranteed room for one item of this size.
    public init(
        limitBytes: Int, segmentBytes: Int, slotCount: Int, shardCount: Int,
        largestItemBytes: Int = 0
    ) {
        precondition(segmentBytes.nonzeroBitCount == 1, "\(segmentBytes) is not a power of two")
        self.limitBytes = limitBytes
        self.segmentBytes = segmentBytes
        self.slotCount = slotCount
        self.largestItemBytes = largestItemBytes
        let words = (slotCount + 1 + 63) / 64
        used = Array(repeating: 0, count: words)
        backed = Array(repeating: 0, count: words)
        used[0] = 1  // Reserve slot 0, because index entries use it to mean "no item".
        held = Array(repeating: 0, count: shardCount)
    }

    /// Extends the range to `slotCount` slots; it never shrinks.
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
    /// The rest is reserved for shards that have too few items to make room by evicting.
    public var usableSlots: Int { capacitySlots - min(workingSlots, capacitySlots / 4) }

    /// The number of slots guaranteed to each shard.
    private var floorPerShard: Int {
        let floor = max(min(limitBytes / segmentBytes, usableSlots) / held.count / 4, workingSlots)
        return min(floor, usableSlots / held.count)
    }

    /// The number of slots that may be backed by pages.
    private var backingLimit: Int {
        min((limitBytes - displacedBytes) / segmentBytes, capacitySlots)
    }

    /// The bytes used outside segments that reduce the memory available for segments.
    ///
    /// It is capped at half the limit, so that oversized indexes or slow clients cannot empty the
    /// cache.
    private var displacedBytes: Int { min(chargedBytes, limitBytes / 2) }

    /// True while the shards exceed the memory limit, for example because an index has grown.
    public var isOvercommitted: Bool {
        usedSlots * segmentBytes + displacedBytes > limitBytes || usedSlots > usableSlots
    }

    /// Returns true if the pool is over its limit and this shard must release slots.
    ///
    /// Only shards with at least average usage, and more than their guaranteed share, must do so.
    public func mustGiveBack(_ shard: Int) -> Bool {
        isOvercommitted && held[shard] * held.count >= usedSlots && held[shard] > floorPerShard
    }

    /// Accounts for `bytes` of memory outside segments; a negative value releases it.
    public mutating func charge(_ bytes: Int) {
        chargedBytes += bytes
        assert(chargedBytes >= 0, "more bytes were released than were charged: \(chargedBytes)")
    }

    /// Allocates `count` adjacent slots to a shard and returns the first; nil at the limit.
    public mutating func acquire(_ count: Int, shard: Int) -> UInt32? {
        let wanted = (usedSlots + count) * segmentBytes + displacedBytes
        let fits = wanted <= limitBytes && usedSlots + count <= usableSlots
        // Always allow a shard enough slots for one item, even if the file system is nearly full.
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

    /// Marks slots that a shard held in the previous process as used.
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

    /// Schedules the pages of all free slots for release, since the previous process may have used
    /// them.
    mutating func dropFree() {
        var first = 1
        for slot in 1...slotCount + 1 where slot > slotCount || !isFree(slot) {
            if first < slot { dropped.append(first..<slot) }
            first = slot + 1
        }
    }

    /// One past the highest slot ever used.
    public var usedEnd: Int { freshStart }

    /// The number of shards that draw from the pool.
    var shardCount: Int { held.count }

    /// Releases `count` slots starting at `first`.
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

    /// Takes back slots that were just acquired, because the file system has no space for them.
    ///
    /// The capacity drops to the number of slots that have pages now, so the next attempt first
    /// releases the pages of free slots.
    public mutating func releaseUnbacked(_ first: UInt32, count: Int, shard: Int) {
        let slots = Int(first)..<Int(first) + count
        for slot in slots { backed[slot >> 6] &= ~(1 << UInt64(slot & 63)) }
        backedSlots -= count
        dropped.append(slots)
        capacitySlots = backedSlots
        release(first, count: count, shard: shard)
    }

    /// Returns the unused slots that will be allocated next, so that the caller can prefault them.
    ///
    /// It returns half as many slots as already have pages, clamped to `counts` and to the memory
    /// limit.
    public func upcoming(_ counts: ClosedRange<Int>) -> Range<Int> {
        let room = backingLimit - backedSlots
        let wanted = min(max((backedSlots + 1) / 2, counts.lowerBound), counts.upperBound)
        let ahead = min(wanted, room, slotCount + 1 - freshStart)
        return freshStart..<freshStart + max(0, ahead)
    }

    /// Returns the slots whose pages the caller must release before doing anything else.
    public mutating func takeDropped() -> [Range<Int>] {
        defer { dropped.removeAll(keepingCapacity: true) }
        return dropped
    }

    /// True if ``takeDropped()`` has slots to return.
    public var hasDropped: Bool { !dropped.isEmpty }

    private func isFree(_ slot: Int) -> Bool {
        used[slot >> 6] >> UInt64(slot & 63) & 1 == 0
    }

    /// Returns true if all of these slots are in use, treating the reserved slot 0 as used.
    public func areUsed(_ slots: Range<Int>) -> Bool {
        slots.upperBound <= slotCount + 1 && slots.allSatisfy { !isFree($0) }
    }

    /// Finds the lowest run of `count` free slots, so that slots that already have pages are
    /// reused.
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

    /// Releases the pages of free slots if using the wanted slots would exceed the memory limit.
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
