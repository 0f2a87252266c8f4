// A store's counters.

/// Counters and sizes of one store; all are totals since it was created unless they say otherwise.
public struct StoreStatistics: Equatable, Sendable {
    /// Items stored now.
    public var items = 0
    /// The current size of all stored items in bytes, including headers and padding.
    public var liveBytes = 0
    /// The segment bytes currently taken up by replaced or removed items.
    public var deadBytes = 0
    /// The number of slots that the store currently holds.
    public var slots = 0
    /// The size of those slots in bytes.
    public var heldBytes = 0
    /// The held bytes that no item has used: the ends of segments and runs, and spare segments.
    public var slackBytes = 0
    /// Bytes of the index now.
    public var indexBytes = 0
    /// The bytes reserved for values that are still being received.
    public var pendingBytes = 0
    /// Items ever stored.
    public var totalItems: UInt64 = 0
    /// Items evicted before they expired.
    public var evictions: UInt64 = 0
    /// Evicted items that had an expiry.
    public var evictedNonzero: UInt64 = 0
    /// The idle seconds of the most recently evicted item.
    public var evictedSeconds: UInt64 = 0
    /// Evicted items that were never read.
    public var evictedUnfetched: UInt64 = 0
    /// Evicted items that had a nonzero read count.
    public var evictedActive: UInt64 = 0
    /// Expired or flushed items whose memory was reclaimed.
    public var reclaimed: UInt64 = 0
    /// Reclaimed items that were never read.
    public var expiredUnfetched: UInt64 = 0
    /// Items evicted because their index chain was full.
    public var chainEvictions: UInt64 = 0
    /// The number of segments that eviction has processed.
    public var merges: UInt64 = 0
    /// The number of segments compacted to reclaim the space of replaced or removed items.
    public var compactions: UInt64 = 0
    /// The bytes that eviction and compaction have copied.
    public var copiedBytes: UInt64 = 0
    /// Segments freed because all their items had expired or were flushed.
    public var segmentsExpired: UInt64 = 0
    /// Requests refused for lack of memory.
    public var outOfMemory: UInt64 = 0

    /// Creates statistics with all values zero.
    public init() {}

}
