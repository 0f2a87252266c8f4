// Maps key hashes to item positions. Linear hashing (Litwin, VLDB 1980) over 64-byte buckets: the
// table grows one bucket at a time, so no insert waits for a rehash and the load factor stays near
// its target.
//
// A bucket is eight words. A word of 0 is empty; otherwise its bits are:
//
// - 63..52: tag (never 0)
// - 51..20: first slot of the segment
// - 19..16: frequency
// - 15..0: offset in the segment, divided by 4
//
// An evicted item leaves a ghost: a word with slot 0, and in the bits below it the queue that the
// item was in and the eviction time. Ghosts use only words that would be empty. They let a
// returning key rank above a new one, and tell ``EvictionBalance`` which queue lacks memory. An
// expired or flushed item leaves a trace instead, which holds some bits of its hash, so that the
// next miss can be counted as expired or flushed.
//
// When a bucket overflows, its last word becomes a link (tag 0) to an overflow bucket. Chains are
// at most ``chainLimit`` buckets long, so colliding keys evict each other instead of slowing
// lookups.
internal import CIntrinsics
internal import Primitives

/// An item's location in segment memory, as stored in an index entry.
struct ItemPosition: Equatable {
    var slot: UInt32
    /// The byte offset in the segment, a multiple of 4.
    var offset: Int

    @inline(__always)
    init(slot: UInt32, offset: Int) {
        self.slot = slot
        self.offset = offset
    }

    @inline(__always)
    init(word: UInt64) {
        slot = UInt32(truncatingIfNeeded: word >> 20)
        offset = Int(truncatingIfNeeded: word & 0xFFFF) &* 4
    }

    @inline(__always)
    var bits: UInt64 { UInt64(slot) << 20 | UInt64(offset >> 2) }
}

/// One shard's hash index.
struct Index {
    typealias Word = UnsafeMutablePointer<UInt64>

    static let wordsPerBucket = 8
    static let bucketBytes = 64
    /// The maximum number of buckets in a chain, including the main bucket.
    static let chainLimit = 6
    /// Twice the average number of items per bucket (5.5) above which the table grows.
    static let doubledLoad = 11

    static let tagShift: UInt64 = 52
    static let frequencyShift: UInt64 = 16
    static let tagMask: UInt64 = 0xFFF << 52
    static let slotMask: UInt64 = 0xFFFF_FFFF << 20
    /// The bits that hold the eviction time in the entry of an evicted item.
    static let timeMask: UInt64 = (1 << 18) - 1
    /// The flag in the entry of an item that was evicted from a main segment.
    static let mainBit: UInt64 = 1 << 18
    /// Flags in the entry of a removed item: `traceBit` means expired or flushed rather than
    /// evicted, and `flushBit` means flushed.
    static let traceBit: UInt64 = 1 << 19
    static let flushBit: UInt64 = 1 << 18
    /// The bits that hold part of the key's hash in the entry of an expired or flushed item.
    static let traceMask: UInt64 = (1 << 18) - 1
    static let frequencyMask: UInt64 = 0xF << 16
    static let positionMask: UInt64 = slotMask | 0xFFFF

    let base: Word
    let overflowBase: Word
    /// Four words shared with other threads: the table's shape, ``bucketLimit``, ``overflowLimit``
    /// and ``overflowUsed``.
    ///
    /// ``IndexProbe`` reads the shape: the level in the low 6 bits, then the next bucket to split.
    /// The limits rise as more memory is granted.
    let geometry: Word
    var levelMask: UInt64
    var split = 0
    var overflowNumbers: OverflowNumbers
    var itemCount = 0
    /// The part of ``bytes`` that the pool counts against the memory limit.
    var chargedBytes = 0
    /// True once the index has held a marker for an evicted, expired or flushed item.
    ///
    /// Until then, lookups skip the search for such markers.
    private(set) var hasMarkers = false

    /// The number of buckets in a new index.
    static let initialBuckets = 64

    init(memory: IndexMemory) {
        base = memory.buckets
        overflowBase = memory.overflow
        overflowNumbers = OverflowNumbers(base: memory.overflow)
        geometry = memory.geometry
        levelMask = UInt64(Self.initialBuckets - 1)
        memory.publishLimits()
        publishGeometry()
    }

    /// Continues with the buckets that a previous process has left in the index's memory.
    mutating func resume(from snapshot: IndexSnapshot) {
        let level = 1 << (Int.bitWidth - 1 - snapshot.bucketCount.leadingZeroBitCount)
        (levelMask, split) = (UInt64(level - 1), snapshot.bucketCount - level)
        (itemCount, hasMarkers) = (snapshot.itemCount, snapshot.hasMarkers)
        overflowNumbers.resume(end: snapshot.overflowEnd, root: snapshot.overflowRoot)
        publishGeometry()
    }

    /// The numbers of main and overflow buckets for which memory is available.
    var bucketLimit: Int { Int(truncatingIfNeeded: kiln_load_relaxed(geometry + 1)) }
    var overflowLimit: Int { Int(truncatingIfNeeded: kiln_load_relaxed(geometry + 2)) }

    /// One past the highest overflow bucket in use.
    var overflowUsed: Int { overflowNumbers.end }

    /// Buckets in use, overflow buckets not counted.
    var bucketCount: Int { Int(levelMask) + 1 + split }

    /// The memory that the main and overflow buckets use, in bytes.
    var bytes: Int { (bucketCount + overflowUsed) * Self.bucketBytes }

    func publishGeometry() {
        let level = UInt64(levelMask.nonzeroBitCount)
        kiln_store_relaxed(geometry, UInt64(split) << 6 | level)
        kiln_store_relaxed(geometry + 3, UInt64(overflowUsed))
    }

    @inline(__always)
    static func tag(_ mixed: UInt64) -> UInt64 {
        let tag = mixed >> tagShift
        return (tag == 0 ? 1 : tag) << tagShift
    }

    @inline(__always)
    func bucketNumber(_ mixed: UInt64) -> Int {
        var number = mixed & levelMask
        if number < UInt64(split) { number = mixed & (levelMask &<< 1 | 1) }
        return Int(truncatingIfNeeded: number)
    }

    @inline(__always)
    func bucket(_ number: Int) -> Word { base + number &* Self.wordsPerBucket }

    /// The next bucket of a chain, if `bucket` ends in a link.
    @inline(__always)
    func next(after bucket: Word) -> Word? {
        let last = kiln_load_relaxed(bucket + 7)
        guard last != 0 && last >> Self.tagShift == 0 else { return nil }
        return overflowBase + Int(truncatingIfNeeded: last) &* Self.wordsPerBucket
    }

    /// Returns true if an entry points to an item, and false for markers, links and empty entries.
    @inline(__always)
    static func isItem(_ word: UInt64) -> Bool { word >> tagShift != 0 && word & slotMask != 0 }

    /// Returns true if an entry points to an item with this tag.
    ///
    /// One comparison is enough, because markers of removed items have slot 0 and items never do.
    @inline(__always)
    static func isItem(_ word: UInt64, tagged tag: UInt64) -> Bool {
        (word ^ tag) &- (1 << 20) < (1 << tagShift) - (1 << 20)
    }

    /// Returns the first word with the hash's tag whose position satisfies `matches`.
    @inline(__always)
    func find(_ mixed: UInt64, where matches: (ItemPosition) -> Bool) -> Word? {
        let tag = Self.tag(mixed)
        var current = bucket(bucketNumber(mixed))
        while true {
            for position in 0..<Self.wordsPerBucket {
                let word = kiln_load_relaxed(current + position)
                if Self.isItem(word, tagged: tag) && matches(ItemPosition(word: word)) {
                    return current + position
                }
            }
            guard let following = next(after: current) else { return nil }
            current = following
        }
    }

    /// The word that points to `position`, or nil.
    func find(_ mixed: UInt64, at position: ItemPosition) -> Word? {
        let wanted = position.bits
        let tag = Self.tag(mixed)
        var current = bucket(bucketNumber(mixed))
        while true {
            for slot in 0..<Self.wordsPerBucket {
                let word = kiln_load_relaxed(current + slot)
                if word & ~Self.frequencyMask == tag | wanted { return current + slot }
            }
            guard let following = next(after: current) else { return nil }
            current = following
        }
    }

    @inline(__always)
    func prefetch(_ mixed: UInt64) {
        kiln_prefetch_write(bucket(bucketNumber(mixed)))
    }

    // MARK: Words

    @inline(__always)
    static func frequency(_ word: Word) -> Int {
        Int(truncatingIfNeeded: (kiln_load_relaxed(word) & frequencyMask) >> frequencyShift)
    }

    @inline(__always)
    static func setFrequency(_ word: Word, _ frequency: Int) {
        let old = kiln_load_relaxed(word)
        kiln_store_relaxed(
            word, old & ~frequencyMask | UInt64(min(15, frequency)) << frequencyShift)
    }

    @inline(__always)
    static func setPosition(_ word: Word, _ position: ItemPosition) {
        kiln_store_relaxed(word, kiln_load_relaxed(word) & ~positionMask | position.bits)
    }

    @inline(__always)
    static func position(_ word: Word) -> ItemPosition {
        ItemPosition(word: kiln_load_relaxed(word))
    }

    // MARK: Changes

    /// Replaces an evicted item's entry with a marker (a ghost) that records the eviction time.
    mutating func bury(_ word: Word, isMain: Bool, at clock: GhostClock) {
        let old = kiln_load_relaxed(word)
        assert(Self.isItem(old), "cannot mark an entry as evicted: it holds no item")
        let time = isMain ? clock.main & Self.timeMask | Self.mainBit : clock.fresh & Self.timeMask
        kiln_store_relaxed(word, old & Self.tagMask | time)
        itemCount -= 1
        hasMarkers = true
    }

    /// Decodes a marker; nil if it is the trace of an expired or flushed item.
    @inline(__always)
    static func ghost(_ word: UInt64, at clock: GhostClock) -> Ghost? {
        guard word & traceBit == 0 else { return nil }
        let isMain = word & mainBit != 0
        return Ghost(isMain: isMain, age: ((isMain ? clock.main : clock.fresh) &- word) & timeMask)
    }

    /// Replaces an expired or flushed item's entry with a marker (a trace) that records the cause.
    mutating func end(_ word: Word, _ mixed: UInt64, isFlushed: Bool) {
        let old = kiln_load_relaxed(word)
        assert(Self.isItem(old), "cannot mark an entry as expired or flushed: it holds no item")
        let kind = Self.traceBit | (isFlushed ? Self.flushBit : 0)
        kiln_store_relaxed(word, old & Self.tagMask | kind | Self.trace(mixed))
        itemCount -= 1
        hasMarkers = true
    }

    /// Returns hash bits that are in neither the tag nor the bucket number.
    private static func trace(_ mixed: UInt64) -> UInt64 { mixed >> 32 & traceMask }

    /// The reason why a key is no longer in the index.
    enum Marker: Equatable {
        case evicted(Ghost)
        case expired
        case flushed
    }

    /// Returns the marker that an item with this hash left, and removes it unless it is a ghost.
    @inline(never)
    func takeMarker(_ mixed: UInt64, at clock: GhostClock) -> Marker? {
        let tag = Self.tag(mixed)
        var current = bucket(bucketNumber(mixed))
        var found: Ghost?
        while true {
            for position in 0..<Self.wordsPerBucket {
                let word = kiln_load_relaxed(current + position)
                guard (word ^ tag) >> 20 == 0 else { continue }
                found = Self.ghost(word, at: clock) ?? found
                guard word & ~Self.flushBit == tag | Self.traceBit | Self.trace(mixed) else {
                    continue
                }
                kiln_store_relaxed(current + position, 0)
                return word & Self.flushBit != 0 ? .flushed : .expired
            }
            guard let following = next(after: current) else { return found.map { .evicted($0) } }
            current = following
        }
    }

    /// Removes an item's entry from the index.
    mutating func remove(_ word: Word) {
        assert(Self.isItem(kiln_load_relaxed(word)), "cannot remove an entry: it holds no item")
        kiln_store_relaxed(word, 0)
        itemCount -= 1
    }

    /// Returns the entry to evict from a full bucket chain.
    ///
    /// It is the least-read entry with the same tag, so that colliding keys evict each other. If no
    /// entry has that tag, it is the least-read entry of the chain.
    func coldest(_ mixed: UInt64) -> Word? {
        let tag = Self.tag(mixed)
        var best: Word?
        var lowest = Int.max
        var current = bucket(bucketNumber(mixed))
        while true {
            for slot in 0..<Self.wordsPerBucket {
                let word = current + slot
                let value = kiln_load_relaxed(word)
                guard Self.isItem(value) else { continue }
                let isAlike = (value ^ tag) >> Self.tagShift == 0
                let rank = Self.frequency(word) + (isAlike ? 0 : 256)
                if rank < lowest {
                    lowest = rank
                    best = word
                }
            }
            guard let following = next(after: current) else { return best }
            current = following
        }
    }
}

/// The raw memory of one index, reserved by the caller and touched as the index grows.
struct IndexMemory {
    var buckets: UnsafeMutablePointer<UInt64>
    var bucketLimit: Int
    var overflow: UnsafeMutablePointer<UInt64>
    var overflowLimit: Int
    var geometry: UnsafeMutablePointer<UInt64>

    /// Publishes the limits to which the index may grow.
    func publishLimits() {
        kiln_store_relaxed(geometry + 1, UInt64(bucketLimit))
        kiln_store_relaxed(geometry + 2, UInt64(overflowLimit))
    }
}
