// The counters of one shard, named as in memcached. The `stats` command sums them over all shards.

/// The counters of one shard since startup or the last reset.
///
/// Names and meanings match memcached's `stats`. Counters for stored items are in
/// `StoreStatistics`.
public struct ShardCounters: Equatable, Sendable {
    /// Keys requested by `get`, `gets` and `mg`.
    public var cmdGet: UInt64 = 0
    /// Storage commands whose data block arrived, successful or not.
    public var cmdSet: UInt64 = 0
    /// Keys requested by `touch`, `gat` and `gats`, plus hits of `mg` with the `T` flag.
    public var cmdTouch: UInt64 = 0
    /// `me` commands, the only meta commands that memcached counts in this statistic.
    public var cmdMeta: UInt64 = 0
    /// Reads counted in `cmdGet` that were hits.
    public var getHits: UInt64 = 0
    /// Reads counted in `cmdGet` that were misses.
    public var getMisses: UInt64 = 0
    /// Lookups that found an expired item.
    public var getExpired: UInt64 = 0
    /// Lookups that found an item invalidated by `flush_all`.
    public var getFlushed: UInt64 = 0
    /// Items deleted by `delete` and `md`.
    public var deleteHits: UInt64 = 0
    /// Deletions that found no item or a different CAS.
    public var deleteMisses: UInt64 = 0
    /// Increments of an existing item.
    public var incrHits: UInt64 = 0
    /// Increments that found nothing.
    public var incrMisses: UInt64 = 0
    /// Decrements of an existing item.
    public var decrHits: UInt64 = 0
    /// Decrements that found nothing.
    public var decrMisses: UInt64 = 0
    /// Compare-and-swaps that succeeded.
    public var casHits: UInt64 = 0
    /// Compare-and-swaps that found nothing.
    public var casMisses: UInt64 = 0
    /// Compare-and-swaps that found a different CAS.
    public var casBadval: UInt64 = 0
    /// Touches counted in `cmdTouch` that were hits.
    public var touchHits: UInt64 = 0
    /// Touches counted in `cmdTouch` that were misses.
    public var touchMisses: UInt64 = 0
    /// Values rejected because they were too large.
    public var storeTooLarge: UInt64 = 0
    /// Values rejected for lack of memory.
    public var storeNoMemory: UInt64 = 0

    /// Adds reads that an event loop answered without a shard.
    public mutating func addReads(hits: UInt64, misses: UInt64) {
        cmdGet &+= hits &+ misses
        getHits &+= hits
        getMisses &+= misses
    }

    /// Creates zeroed counters.
    public init() {}

}
