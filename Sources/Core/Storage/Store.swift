// One shard's items: an index over append-only segments, after Segcache (Yang, Yue and Rashmi, NSDI
// 2021).
public import Primitives

/// The items of one shard.
///
/// Small items are appended to the open segment of their TTL class, and a large item gets a run of
/// slots of its own. A linear-hashing index finds them. A segment whose items have all expired is
/// freed whole. When memory runs out, the oldest segments are merged, keeping the items with the
/// most reads per byte. Expiry is exact per item.
///
/// Only one thread may use a store at a time. Lookups allocate nothing, and writes allocate only
/// segments from the pool.
public struct Store: ~Copyable {
    /// The minimum size of a value that is sent directly from segment memory.
    public static let pinnableBytes = 16 << 10

    /// The maximum number of open segments; beyond it, similar TTL classes share a segment.
    static let openLimit = 16

    /// The maximum value of an item's read count.
    static let frequencyLimit = 15

    /// The lowest valid version, raised by `flush_all`; older items are misses.
    public var minVersion = Version.lowest {
        didSet {
            record?.minVersion = minVersion
            updateFloor()
        }
    }

    /// The highest version issued so far.
    public var latestVersion = Version.lowest

    /// The lowest version that is certainly not flushed; older items need ``isFlushed(_:)``.
    var floor = Version.lowest
    /// Prefixes that were flushed.
    var flushed: FlushedPrefixes
    /// The snapshots of hot items, by their mixed hashes.
    var snapshots = Snapshots()
    /// The sweep that removes flushed items.
    var flushSweep = FlushSweep()

    /// The shard's persistent record; nil if its memory does not outlive the process.
    let record: LastingRecord?
    /// The previous process's segments that are not loaded yet.
    var reopening: Reopening?

    let configuration: StoreConfiguration
    let source: SegmentSource
    let memory: StoreMemory
    let segments: UnsafeMutableRawPointer
    let infos: SegmentTable
    let slotShift: Int
    var index: Index
    var queues: SegmentQueues
    var open = InlineArray<16, OpenSegment>(repeating: OpenSegment())
    /// The index in ``open`` of the segment last appended to.
    var latestOpen = 0
    /// The open segments into which eviction and compaction copy surviving items.
    var targets = InlineArray<8, OpenSegment>(repeating: OpenSegment())
    var balance = EvictionBalance()
    /// A counter that increases whenever storing an item may have moved other items.
    var moves: UInt64 = 0
    /// The progress of the searches for expired segments and items.
    var clearing = Clearing()
    var compaction = Compaction()
    var flash = FlashTier()
    var reserve = Reserve()
    var spareSlots: [UInt32] = []
    /// The clock that segments age by: the bytes allocated for new items, plus one per queuing.
    var nextSequence: UInt64 = 1
    /// True if memory has run out since the index last had nothing to give back.
    var isShortOfMemory = false
    /// The reference that a scan of all items keeps until it ends.
    var scanHold = ScanHold()
    var usedBytes = 0
    var counts = StoreStatistics()
    var evictionLog: EvictionLog?
    /// A sample of recently evicted keys, used to attribute evictions to prefixes.
    public var evictedKeys = SampledKeys(limit: 64)
    private let anchor = Anchor()

    /// Creates an empty store on `memory`.
    public init(configuration: StoreConfiguration, memory: StoreMemory, source: SegmentSource) {
        self.configuration = configuration
        self.memory = memory
        self.source = source
        record = LastingRecord(at: memory.record)
        segments = UnsafeMutableRawPointer(memory.words(memory.segments))
        infos = SegmentTable(memory.words(memory.infos), configuration.geometry)
        slotShift = configuration.geometry.slotBytes.trailingZeroBitCount
        index = Index(memory: memory.indexMemory)
        flushed = FlushedPrefixes(secret: configuration.secret)
        queues = SegmentQueues(infos)
        spareSlots.reserveCapacity(Self.spareLimit)
    }

    /// Largest item, in bytes of key, value and header.
    public var itemSizeLimit: Int { configuration.itemSizeLimit }

    /// A prefetcher for this store that needs no lock.
    public var probe: IndexProbe {
        IndexProbe(memory: memory, slotBytes: 1 << slotShift, secret: configuration.secret)
    }

    /// Counters and sizes.
    public var statistics: StoreStatistics {
        var all = counts
        all.items = index.itemCount
        all.deadBytes = usedBytes - counts.liveBytes
        all.indexBytes = index.bytes
        all.heldBytes = heldBytes
        all.slackBytes = heldBytes - usedBytes
        return all
    }

    var heldBytes: Int { counts.slots &<< slotShift }

    // MARK: Addresses

    @inline(__always)
    func layout(at position: ItemPosition) -> ItemLayout {
        ItemLayout(segments + (Int(position.slot) &<< slotShift &+ position.offset))
    }

    @inline(__always)
    func info(_ slot: UInt32) -> UnsafeMutablePointer<SegmentInfo> {
        infos[slot]
    }

    @inline(__always)
    func mixed(_ hash: KeyHash) -> UInt64 { hash.mixed(with: configuration.secret) }

    func mixedHash(of layout: ItemLayout) -> UInt64 {
        mixed(KeyHash(of: layout.key.bytes))
    }

    static func second(_ now: Instant) -> UInt32 {
        UInt32(truncatingIfNeeded: now.nanoseconds / 1_000_000_000)
    }

    // MARK: Lookup

    /// Returns the key's item, even if it has expired or was flushed.
    @inline(__always)
    func locate(_ key: UnsafeRawBufferPointer, _ mixed: UInt64) -> Item? {
        guard let word = index.find(mixed, where: { layout(at: $0).hasKey(key) }) else {
            return nil
        }
        return Item(layout: layout(at: Index.position(word)), word: word)
    }

    @inline(__always)
    func isServed(_ layout: ItemLayout, at now: Instant) -> Bool {
        !isFlushed(layout) && !layout.expiry.hasPassed(at: now) && !flash.hasLost(layout)
    }

    /// Returns true if an item was invalidated by `flush_all` or a prefix flush.
    @inline(__always)
    func isFlushed(_ layout: ItemLayout) -> Bool {
        layout.version < floor
            && (layout.version < minVersion || flushed.covers(layout.key, layout.version))
    }

    /// Finds the key's item.
    ///
    /// - Parameters:
    /// - key: The key.
    /// - hash: The key's hash.
    /// - now: The current time.
    /// - notBefore: The lowest valid version in the key's arc. ``minVersion`` applies as well.
    /// - writtenSince: The epoch before which a value counts as missing.
    /// - Returns: nil if the item is missing, expired or flushed.
    public mutating func find(
        _ key: RawSpan, hash: KeyHash, at now: Instant, notBefore: Version, writtenSince: UInt64 = 0
    ) -> Item? {
        key.withUnsafeBytes { bytes in
            guard let item = locate(bytes, mixed(hash)), item.layout.version >= notBefore,
                writtenSince == 0 || item.layout.version.writtenEpoch >= writtenSince,
                isServed(item.layout, at: now)
            else { return nil }
            return item
        }
    }

    /// Returns the reason why ``find(_:hash:at:notBefore:writtenSince:)`` just returned nil.
    ///
    /// As in memcached, an expired or flushed item is reported only once; later calls return
    /// `.unknown`. A miss on an evicted key adapts the eviction policy.
    public mutating func absence(
        of key: RawSpan, hash: KeyHash, at now: Instant, notBefore: Version
    ) -> Absence {
        key.withUnsafeBytes { bytes in
            guard let item = locate(bytes, mixed(hash)) else { return absence(ofMissing: hash) }
            // The item is below one of the caller's bounds, and may be valid for other callers.
            if isServed(item.layout, at: now) { return .flushed }
            let isFlushed = item.layout.version < notBefore || self.isFlushed(item.layout)
            let hasExpired = item.layout.expiry.hasPassed(at: now)
            remove(item)
            return isFlushed ? .flushed : hasExpired ? .expired : .unknown
        }
    }

    /// Like ``absence(of:hash:at:notBefore:)``, for a key that is known to have no item.
    public mutating func absence(ofMissing hash: KeyHash) -> Absence {
        switch index.hasMarkers ? index.takeMarker(mixed(hash), at: balance.clock) : nil {
        case .expired: return .expired
        case .flushed: return .flushed
        case .evicted(let ghost): balance.recordMiss(ghost, memoryBytes: heldBytes)
        case nil: break
        }
        return .unknown
    }

    /// Records a read of the item, for the eviction policy.
    ///
    /// The count stops at ``frequencyLimit``; measurements showed no benefit from counting further.
    public mutating func noteRead(_ item: Item, at now: Instant) {
        item.layout.noteRead(second: Self.second(now))
        let frequency = Index.frequency(item.word)
        guard frequency < Self.frequencyLimit else { return }
        Index.setFrequency(item.word, frequency &+ 1)
    }

    /// Marks an item as used without a read, to protect counters and locks from eviction.
    @inline(__always)
    public mutating func noteUse(_ item: Item) {
        if Index.frequency(item.word) == 0 { Index.setFrequency(item.word, 1) }
    }

    /// Everything set on the item besides its value.
    public mutating func attributes(of item: Item) -> ItemAttributes { item.layout.attributes }

    /// Bytes of the value.
    public mutating func valueCount(of item: Item) -> Int { item.layout.wholeValueCount }

    /// The bytes of a value that is not on flash.
    @_lifetime(&self)
    public mutating func value(of item: Item) -> RawSpan {
        let layout = item.layout
        precondition(!layout.isReference, "the value is on flash")
        let span = RawSpan(_unsafeStart: layout.valueStart, byteCount: layout.valueCount)
        return _overrideLifetime(span, mutating: &self)
    }

    /// The key's bytes.
    @_lifetime(borrow self)
    public func key(of item: Item) -> RawSpan {
        let layout = item.layout
        let span = RawSpan(_unsafeStart: layout.keyStart, byteCount: layout.keyCount)
        return _overrideLifetime(span, borrowing: self)
    }

    /// Returns true if a client has read the item since it was stored.
    public func wasFetched(_ item: Item) -> Bool { item.layout.wasFetched }

    /// Seconds since the item was stored or last read, to within a minute for reads, as in
    /// memcached.
    public func secondsSinceAccess(_ item: Item, at now: Instant) -> Int64 {
        max(0, Int64(Self.second(now)) - Int64(item.layout.accessSecond))
    }
}

/// The reason why a key has no item to serve.
public enum Absence: Equatable, Sendable {
    /// Nothing is stored, or it was evicted.
    case unknown
    /// The item has expired.
    case expired
    /// The item was flushed.
    case flushed
}
