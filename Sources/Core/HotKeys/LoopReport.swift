/// One event loop's counts for one sub-window, scaled up from samples to all requests.
public struct LoopReport: Equatable, Sendable {
    /// One of the event loop's most requested keys.
    public struct Key: Equatable, Sendable {
        /// The key's hash.
        public var hash: UInt64
        /// The key's bytes.
        public var key: [UInt8]
        /// The key's estimated reads, writes and bytes in the sub-window.
        public var counts: KeyCounts
        /// The time when the key first entered the loop's list, in nanoseconds on the node's clock.
        public var firstSeen: Int64

        /// Creates a key with its counts.
        public init(hash: UInt64, key: [UInt8], counts: KeyCounts, firstSeen: Int64) {
            self.hash = hash
            self.key = key
            self.counts = counts
            self.firstSeen = firstSeen
        }
    }

    /// The read and write counts for one arc of the hash ring.
    public struct Arc: Equatable, Sendable {
        /// The arc's index in the routing table.
        public var arc: Int
        /// The number of reads.
        public var reads: Double
        /// Operations that could change an item.
        public var writes: Double

        /// Creates the counts of an arc.
        public init(_ arc: Int, reads: Double, writes: Double) {
            self.arc = arc
            self.reads = reads
            self.writes = writes
        }
    }

    /// The start of the sub-window, in nanoseconds on the node's clock.
    public var start: Int64
    /// The end of the sub-window, in nanoseconds on the node's clock.
    public var end: Int64
    /// The counts of all requests.
    public var total = KeyCounts()
    /// The top keys, in no particular order.
    public var keys: [Key] = []
    /// The arcs that had any operations, sorted by index.
    public var arcs: [Arc] = []
    /// The epoch of the routing table that the arc indices refer to; 0 if arcs were not counted.
    public var tableEpoch: UInt64 = 0
    /// The mean number of requests per sample.
    public var samplingPeriod = 1.0
    /// The share of the sub-window in which the loop was busy, 0 through 1.
    public var busyShare = 0.0

    /// The share of a loop's operations, and the hits per second, from which it copies a key.
    static let (copiedShare, copiedHitsPerSecond) = (0.01, 400.0)

    /// The hashes of the keys that the loop should keep its own copies of, the most read first.
    public var mostRead: [UInt64] {
        let seconds = Double(end - start) / 1e9
        let least = max(Self.copiedShare * total.operations, Self.copiedHitsPerSecond * seconds)
        return keys.filter { $0.counts.hits >= least }.sorted { $0.counts.hits > $1.counts.hits }
            .map(\.hash)
    }

    /// Creates an empty report of a sub-window.
    public init(start: Int64, end: Int64) {
        self.start = start
        self.end = end
    }
}
