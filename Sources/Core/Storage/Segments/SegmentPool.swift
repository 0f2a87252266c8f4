// The memory pool shared by all shards, which enforces the memory limit and each shard's share.

/// The condition under which a shard asks the pool for slots.
public enum SlotRequest: Sendable {
    /// The shard would rather evict items than have the pool move pages from gaps to a new place.
    case ifCheap
    /// The shard needs the slots if the memory limit has room for them.
    case withinLimit
    /// The shard has just released at least as many slots, so the limit does not apply.
    case inExchange
}

/// Allocates segments to shards from one reserved address range, within a shared memory limit.
///
/// The range is divided into slots (``SegmentGeometry``). It is larger than the limit, so that
/// adjacent slots can be found without moving items: the pool releases the pages of free slots
/// (``takeDropped()``) and uses new pages elsewhere. The cost of a call does not depend on the
/// number of segments.
public struct SegmentPool: Sendable {
    /// The pool moves pages even for ``SlotRequest/ifCheap`` once gaps take 1 / `gapShare` of it.
    private static let gapShare = 8

    /// The bytes of free slots whose pages are released in one step.
    private static let stepBytes = 1 << 20

    /// The memory limit, which covers segments, their metadata, indexes and connection buffers.
    ///
    /// The gaps that exceed a lowered limit lose their pages in steps; see ``releaseSurplus()``.
    public var limitBytes: Int {
        didSet {
            excuse(space.backedSlots - (limitSlots - excusedSlots))
            space.shrink(to: backingLimit)
        }
    }
    /// The sizes of segments and slots.
    public let geometry: SegmentGeometry
    /// Bytes charged for memory that is not in segments (indexes, connection buffers).
    public private(set) var chargedBytes = 0
    /// Slots in use.
    public private(set) var usedSlots = 0

    /// The number of slots that the file system behind the pool has space for; `Int.max` if it sets
    /// no limit.
    ///
    /// Unlike ``limitBytes``, this can't be exceeded even briefly.
    public var capacitySlots = Int.max

    /// The percentage of the limit up to which reserved items are not evicted.
    public var reservePercent = 0
    /// The size of all shards' reserved items.
    private var reservedBytes = 0

    private let largestItemBytes: Int
    private var held: [Int]  // Slots per shard.
    private var space: SlotSpace
    /// The number of slots by which the pool may still exceed a lowered limit.
    private var excusedSlots = 0

    /// Creates a pool.
    ///
    /// - Parameters:
    /// - limitBytes: The memory limit.
    /// - geometry: The sizes of segments and slots.
    /// - slotCount: The number of slots in the reserved range, not counting slot 0.
    /// - shardCount: The number of shards; each is guaranteed a quarter of its fair share.
    /// - largestItemBytes: Each shard is also guaranteed room for one item of this size.
    /// - pageBytes: The system's page size.
    public init(
        limitBytes: Int, geometry: SegmentGeometry, slotCount: Int, shardCount: Int,
        largestItemBytes: Int = 0, pageBytes: Int = 4096
    ) {
        self.geometry = geometry
        self.largestItemBytes = largestItemBytes
        held = Array(repeating: 0, count: shardCount)
        space = SlotSpace(geometry, pageBytes: pageBytes, end: slotCount + 1)
        self.limitBytes = limitBytes
    }

    /// Creates a pool whose slots are whole segments.
    public init(
        limitBytes: Int, segmentBytes: Int, slotCount: Int, shardCount: Int,
        largestItemBytes: Int = 0
    ) {
        self.init(
            limitBytes: limitBytes, geometry: SegmentGeometry(wholeSegments: segmentBytes),
            slotCount: slotCount, shardCount: shardCount, largestItemBytes: largestItemBytes)
    }

    /// Extends the range to `slotCount` slots; it never shrinks.
    public mutating func extend(to slotCount: Int) { space.end = max(space.end, slotCount + 1) }

    // MARK: Limits

    /// Slots for the largest item plus the open and spare segments that a shard needs.
    private var workingSlots: Int {
        largestItemBytes / geometry.slotBytes + 4 * geometry.segmentSlots
    }

    /// The part of ``capacitySlots`` that the shards may fill.
    ///
    /// The rest is reserved for shards that have too few items to make room by evicting.
    public var usableSlots: Int { capacitySlots - min(workingSlots, capacitySlots / 4) }

    /// The number of slots guaranteed to each shard.
    private var floorPerShard: Int {
        let share = min(limitBytes / geometry.slotBytes, usableSlots) / held.count
        return min(max(share / 4, workingSlots), usableSlots / held.count)
    }

    /// The number of slots that fit in the memory limit.
    ///
    /// Memory outside segments displaces at most half of them, so that oversized indexes or slow
    /// clients cannot empty the cache. The metadata of whole-segment slots is too small to count.
    private var limitSlots: Int {
        let infoBytes = geometry.infoShift > 0 ? StoreMemory.infoBytes >> geometry.infoShift : 0
        let bytes = limitBytes - min(chargedBytes, limitBytes / 2)
        return bytes / (geometry.slotBytes + infoBytes) + excusedSlots
    }

    private var stepSlots: Int { Self.stepBytes / geometry.slotBytes }

    /// The number of slots that may be backed by pages.
    private var backingLimit: Int { min(limitSlots, capacitySlots) }

    /// True while the shards exceed the memory limit, for example because an index has grown.
    public var isOvercommitted: Bool { space.backedSlots > limitSlots || usedSlots > usableSlots }

    /// Returns true if the pool is over its limit and this shard must release slots.
    ///
    /// Only shards with at least average usage, and more than their guaranteed share, must do so.
    public func mustGiveBack(_ shard: Int) -> Bool {
        isOvercommitted && held[shard] * held.count >= usedSlots && held[shard] > floorPerShard
    }

    /// Returns true if a shard holds more than is guaranteed and a sixteenth above the average.
    public func exceedsShare(_ shard: Int) -> Bool {
        held[shard] * held.count > usedSlots + usedSlots / 16 && held[shard] > floorPerShard
    }

    /// Accounts for `bytes` of memory outside segments; a negative value releases it.
    public mutating func charge(_ bytes: Int) {
        chargedBytes += bytes
        assert(chargedBytes >= 0, "more bytes were released than were charged: \(chargedBytes)")
        space.shrink(to: backingLimit)
    }

    /// The size up to which reserved items are not evicted.
    public var reserveLimitBytes: Int { limitBytes * reservePercent / 100 }

    /// Adds to the size of the reserved items, and returns the share of them that fits its limit.
    public mutating func chargeReserve(_ bytes: Int) -> Double {
        reservedBytes += bytes
        return min(1, Double(reserveLimitBytes) / Double(max(1, reservedBytes)))
    }

    // MARK: Slots

    /// Allocates `count` adjacent slots to a shard and returns the first; nil if there is no room.
    public mutating func acquire(
        _ count: Int, shard: Int, _ request: SlotRequest = .withinLimit
    ) -> UInt32? {
        assert(count >= geometry.slotsPerInfo, "\(count) slots have no metadata entry of their own")
        space.lastBacked = 0..<0
        // Always allow a shard enough slots for one item, even if the file system is nearly full.
        let floor = max(floorPerShard, min(count + 2 * geometry.segmentSlots, workingSlots))
        let isGuaranteed = request == .inExchange || held[shard] + count <= floor
        guard isGuaranteed || usedSlots + count <= min(limitSlots - excusedSlots, usableSlots)
        else { return nil }
        var first = space.takeGap(count)
        if first == nil {
            // Inherited slots may have pages, which do not count against the limit.
            space.dropInherited(space.pages(for: count))
            let limit = backingLimit - space.pages(for: count)
            let mayMove = isGuaranteed || request == .withinLimit || isWorthMoving(count, shard)
            let fits = space.backedSlots <= limit || mayMove && space.shrink(to: limit)
            guard fits || isGuaranteed else { return nil }
            first = space.takeNewPages(count)
            if first == nil && mayMove {
                // No gap or hole is long enough on its own, so join them all.
                space.dropInherited(.max)
                space.shrink(to: 0)
                first = space.takeNewPages(count)
            }
        }
        guard let first else { return nil }
        usedSlots += count
        held[shard] += count
        return UInt32(first)
    }

    /// Returns true if moving pages is better than having the shard evict until a gap fits.
    private func isWorthMoving(_ count: Int, _ shard: Int) -> Bool {
        space.gapSlots - count > usedSlots / Self.gapShare
            || held[shard] * held.count * 4 < usedSlots * 3
    }

    /// Releases `count` slots starting at `first`.
    public mutating func release(_ first: UInt32, count: Int, shard: Int) {
        giveUp(first, count, shard, dropsPages: false)
        space.shrink(to: backingLimit)
    }

    /// Takes back slots that were just acquired, because the system has no memory for their pages.
    ///
    /// If the pages are in a file, the capacity drops to the number of slots that have pages now,
    /// so the next attempt first releases the pages of free slots.
    public mutating func releaseUnbacked(
        _ first: UInt32, count: Int, shard: Int, isInFile: Bool = true
    ) {
        giveUp(first, count, shard, dropsPages: true)
        if isInFile { capacitySlots = space.backedSlots }
    }

    private mutating func giveUp(_ first: UInt32, _ count: Int, _ shard: Int, dropsPages: Bool) {
        precondition(held[shard] >= count, "shard \(shard) does not hold \(count) slots")
        usedSlots -= count
        held[shard] -= count
        space.release(Int(first)..<Int(first) + count, dropsPages: dropsPages)
    }

    /// Marks slots that a shard held in the previous process as used; call it in ascending order.
    mutating func adopt(_ slots: Range<Int>, shard: Int) {
        space.adopt(slots)
        usedSlots += slots.count
        held[shard] += slots.count
    }

    /// Schedules the pages after the adopted slots for release, since they may have been used.
    mutating func endAdoption() { space.endAdoption() }

    /// The number of shards that draw from the pool.
    var shardCount: Int { held.count }

    // MARK: Pages

    /// One past the highest slot ever used.
    public var usedEnd: Int { space.freshStart }

    /// True if no slot was ever used.
    public var isUntouched: Bool { space.isUntouched }

    /// The bytes of free slots that have pages.
    public var gapBytes: Int { space.gapSlots * geometry.slotBytes }

    /// The slots that got new pages in the last call of ``acquire(_:shard:_:)``.
    public var lastBacked: Range<Int> { space.lastBacked }

    /// Returns the unused slots that will be allocated next, so that the caller can prefault them.
    ///
    /// It returns half as many slots as already have pages, clamped to `counts` and to the memory
    /// limit.
    public func upcoming(_ counts: ClosedRange<Int>) -> Range<Int> {
        let room = backingLimit - space.backedSlots
        let wanted = min(max((space.backedSlots + 1) / 2, counts.lowerBound), counts.upperBound)
        return usedEnd..<usedEnd + max(0, min(wanted, room, space.end - usedEnd))
    }

    /// True while free slots have pages that a lower limit or the previous process has left.
    public var hasSurplus: Bool { excusedSlots > 0 || space.hasInherited }

    /// Drops the pages of a few of these slots; repeat this while ``hasSurplus`` is true.
    public mutating func releaseSurplus() {
        if space.hasInherited {
            space.dropInherited(stepSlots)
        } else {
            excuse(excusedSlots)
        }
        space.shrink(to: backingLimit)
    }

    /// Lets the pool exceed its limit by `excess` minus one step, unless few gaps are left.
    private mutating func excuse(_ excess: Int) {
        excusedSlots = space.gapSlots > stepSlots ? max(0, excess - stepSlots) : 0
    }

    /// Returns the slots whose pages the caller must release before doing anything else.
    public mutating func takeDropped() -> [Range<Int>] {
        defer { space.dropped.removeAll(keepingCapacity: true) }
        return space.dropped
    }

    /// True if ``takeDropped()`` has slots to return.
    public var hasDropped: Bool { !space.dropped.isEmpty }

    /// Returns true if all of the range's 2 MiB part with this number has pages.
    public func isBacked(hugePage: Int) -> Bool { space.isBacked(hugePage: hugePage) }
}
