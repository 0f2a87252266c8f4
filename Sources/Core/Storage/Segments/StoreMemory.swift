// A store's raw memory. The caller reserves it, and only this module knows its layout.
internal import CIntrinsics
public import Primitives

/// The addresses of one shard's memory, held as integers so that they are `Sendable`.
///
/// All ranges must start zeroed, stay mapped for the store's lifetime, and have no other user. The
/// stores of one pool share the segments and infos.
public struct StoreMemory: Sendable {
    /// Start of the segments' range; slot `n` is at offset `n * slotBytes`.
    public var segments: UInt
    /// The start of the segment metadata table, see ``SegmentGeometry/infoBytes(slotEnd:)``.
    public var infos: UInt
    /// Start of this shard's index.
    public var index: UInt
    /// The index's initial size limit, which ``grant(indexBytes:overflowBytes:)`` can raise.
    public var indexBytes: Int
    /// Start of this shard's overflow buckets.
    public var overflow: UInt
    /// The initial size limit of the overflow buckets.
    public var overflowBytes: Int
    /// The address of a cache line for the index state that is accessed without the shard's lock.
    public var geometry: UInt
    /// The address of the shard's record in persistent memory; 0 if the memory is not persistent.
    public var record: UInt = 0

    /// The size of one segment's metadata in bytes.
    public static let infoBytes = 64

    /// Creates the description from its addresses and sizes.
    public init(
        segments: UInt, infos: UInt, index: UInt, indexBytes: Int, overflow: UInt,
        overflowBytes: Int,
        geometry: UInt
    ) {
        self.segments = segments
        self.infos = infos
        self.index = index
        self.indexBytes = indexBytes
        self.overflow = overflow
        self.overflowBytes = overflowBytes
        self.geometry = geometry
    }

    /// The index's size in bytes, read without the shard's lock and so possibly stale.
    public var indexBytesInUse: Int {
        let shape = kiln_load_relaxed(words(geometry))
        return (1 << Int(shape & 63) + Int(shape >> 6)) * Index.bucketBytes
    }

    /// The size of the overflow buckets up to the last one in use; stale without the shard's lock.
    public var overflowBytesInUse: Int {
        Int(kiln_load_relaxed(words(geometry) + 3)) * Index.bucketBytes
    }

    /// Raises the limits to which the index may grow, without the shard's lock.
    public func grant(indexBytes: Int, overflowBytes: Int) {
        var larger = self
        larger.indexBytes = indexBytes
        larger.overflowBytes = overflowBytes
        larger.indexMemory.publishLimits()
    }

    func words(_ address: UInt) -> UnsafeMutablePointer<UInt64> {
        guard let pointer = UnsafeMutablePointer<UInt64>(bitPattern: address) else {
            preconditionFailure("the store's memory has a null address")
        }
        return pointer
    }

    var indexMemory: IndexMemory {
        IndexMemory(
            buckets: words(index), bucketLimit: indexBytes / Index.bucketBytes,
            overflow: words(overflow), overflowLimit: overflowBytes / Index.bucketBytes,
            geometry: words(geometry))
    }
}

/// A store's interface to the pool that it shares with other shards.
public struct SegmentSource: Sendable {
    /// Acquires adjacent slots and returns the first; nil at the memory limit.
    public var acquire: @Sendable (_ count: Int) -> UInt32?
    /// Releases adjacent slots.
    public var release: @Sendable (_ first: UInt32, _ count: Int) -> Void
    /// Counts index memory against the pool's memory limit; negative if the index has shrunk.
    public var charge: @Sendable (_ bytes: Int) -> Void
    /// Returns true while the pool exceeds its current limit.
    public var isOvercommitted: @Sendable () -> Bool
    /// Acquires adjacent slots under a condition; by default, ``acquire`` serves all requests.
    public var request: @Sendable (_ count: Int, SlotRequest) -> UInt32?
    /// Returns true if the store holds clearly more than the other shards.
    public var exceedsShare: @Sendable () -> Bool = { false }
    /// Adds to the size of the reserved items, and returns the share of them that fits its limit.
    public var chargeReserve: @Sendable (_ bytes: Int) -> Double = { _ in 0 }
    /// Returns the next segment read back from disk, if any.
    public var nextArrival: @Sendable () -> Arrival = { .over }
    /// Returns whether all saved segments that may have reserved items have arrived.
    public var savedReserve: @Sendable () -> ItemLoading = { .complete }
    /// Declines all further segments from disk.
    public var refuseArrivals: @Sendable () -> Void = {}
    /// Reports that the store discards items of the previous process.
    public var reportLoss: @Sendable (LoadingLoss) -> Void = { _ in }

    /// Creates a source from the required callbacks.
    public init(
        acquire: @escaping @Sendable (_ count: Int) -> UInt32?,
        release: @escaping @Sendable (_ first: UInt32, _ count: Int) -> Void,
        charge: @escaping @Sendable (_ bytes: Int) -> Void,
        isOvercommitted: @escaping @Sendable () -> Bool
    ) {
        self.acquire = acquire
        request = { count, _ in acquire(count) }
        self.release = release
        self.charge = charge
        self.isOvercommitted = isOvercommitted
    }
}

/// A store's immutable settings.
public struct StoreConfiguration: Sendable {
    /// The sizes of segments and slots.
    public var geometry: SegmentGeometry
    /// Largest item: key, value and header (`-I`).
    public var itemSizeLimit: Int
    /// Mixed into every hash, so that clients cannot target a bucket.
    public var secret: UInt64
    /// True if items may be evicted (false with `-M`).
    public var evicts: Bool
    /// The shard's fair share of memory.
    ///
    /// Values still being received may use half of this share or half of the shard's actual size,
    /// whichever is larger.
    public var shareBytes: Int
    /// The store's number among the shards that share the segments.
    public var shard: Int

    /// Bytes of a segment of small items.
    public var segmentBytes: Int { geometry.segmentBytes }

    /// Creates a configuration.
    public init(
        geometry: SegmentGeometry, itemSizeLimit: Int, secret: UInt64, evicts: Bool,
        shareBytes: Int = 0, shard: Int = 0
    ) {
        self.geometry = geometry
        self.itemSizeLimit = itemSizeLimit
        self.secret = secret
        self.evicts = evicts
        self.shareBytes = shareBytes
        self.shard = shard
    }

    /// Creates a configuration for a pool whose slots are whole segments.
    public init(
        segmentBytes: Int, itemSizeLimit: Int, secret: UInt64, evicts: Bool, shareBytes: Int = 0,
        shard: Int = 0
    ) {
        self.init(
            geometry: SegmentGeometry(wholeSegments: segmentBytes), itemSizeLimit: itemSizeLimit,
            secret: secret, evicts: evicts, shareBytes: shareBytes, shard: shard)
    }
}
