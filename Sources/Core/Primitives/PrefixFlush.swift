// Prefix flushes, which delete all keys with a given prefix across the cluster.

/// A flush that invalidates all items previously stored under keys with a given prefix.
///
/// Prefixes may overlap. An item is invalid if any flush that matches its key is newer than the
/// item.
public struct PrefixFlush: Hashable, Sendable {
    /// The maximum number of flushes that a shard or a cluster remembers at a time.
    public static let limit = 4_096
    /// The maximum length of a prefix in bytes, which is the maximum key length.
    public static let prefixLimit = 250

    /// The key prefix.
    public let prefix: [UInt8]
    /// The flush's index in the Raft log; a later flush has a higher number.
    public let number: UInt64
    /// The epoch of the routing table that was current when the flush was committed.
    public let epoch: UInt64

    /// Creates a flush.
    public init(_ prefix: [UInt8], number: UInt64, epoch: UInt64) {
        self.prefix = prefix
        self.number = number
        self.epoch = epoch
    }
}

/// The cluster's prefix flushes, as passed to a node's shards.
public struct ClusterFlushes: Equatable, Sendable {
    /// The flushes that are still remembered, oldest first.
    public var flushes: [PrefixFlush]
    /// The number of the most recent flush, even if it is no longer remembered.
    public var newest: UInt64
    /// The number of times that this process may have missed flushes because the cluster had
    /// already discarded them.
    ///
    /// Whenever this number increases, any stored item may be one that a missed flush should have
    /// removed.
    public var gaps: UInt64

    /// Creates a list of flushes.
    public init(_ flushes: [PrefixFlush] = [], newest: UInt64 = 0, gaps: UInt64 = 0) {
        self.flushes = flushes
        self.newest = newest
        self.gaps = gaps
    }
}
