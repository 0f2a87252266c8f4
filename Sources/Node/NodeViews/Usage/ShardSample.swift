// A sample of a shard's items. Scanning a few items ten times per second is enough to estimate what
// is stored under a prefix.
package import Primitives
package import Storage

/// The result of one partial scan of a shard.
package struct ShardScan: Sendable {
    /// The maximum number of items and buckets per scan, chosen so that a scan holds the shard's
    /// lock for about 50 microseconds.
    package static let (itemLimit, bucketLimit) = (256, 4_096)

    /// The keys found, with the sizes of their items.
    private(set) var found: [(key: [UInt8], bytes: Int)] = []
    /// The number of items visited, including expired and flushed items.
    private(set) var met = 0
    /// The number of buckets scanned.
    private(set) var buckets = 0
    /// The bucket at which the next scan starts.
    private(set) var next = 0
    /// The total number of buckets in the shard.
    var allBuckets: Int
    /// The total number of items in the shard.
    var allItems: Int
}

extension ShardScan {
    /// Scans items starting at `bucket`.
    ///
    /// A scan never wraps past the last bucket, so consecutive scans visit each item once per pass.
    package init(at store: borrowing Store, from bucket: Int, now: Instant) {
        self.init(allBuckets: store.scanEnd, allItems: store.statistics.items)
        next = bucket
        var items: [Item] = []
        while next < allBuckets && buckets < Self.bucketLimit && found.count < Self.itemLimit {
            items.removeAll(keepingCapacity: true)
            met += store.scan(bucket: next, at: now) { items.append($0) }
            for item in items {
                let key = store.key(of: item).withUnsafeBytes { Array($0) }
                found.append((key, store.bytes(of: item)))
            }
            buckets += 1
            next += 1
        }
        if next >= allBuckets { next = 0 }
    }
}

/// The most recent partial scans of a shard.
struct ShardSample: Sendable {
    /// The age at which a scan is discarded, in nanoseconds.
    private static let longestAge: Int64 = 30_000_000_000

    private var looks: [(at: Int64, look: ShardScan)] = []

    /// The bucket at which the next scan starts.
    var next: Int { looks.last?.look.next ?? 0 }

    /// Adds a scan and discards the oldest scans as needed.
    ///
    /// - Parameters:
    ///   - look: The new scan.
    ///   - limit: The maximum number of items to keep.
    ///   - now: The time of the scan.
    mutating func add(_ look: ShardScan, limit: Int, at now: Instant) {
        looks.append((now.nanoseconds, look))
        while looks.count > 1,
            // Keep at most one pass over the shard, so that no bucket counts twice.
            sum(\.buckets) > look.allBuckets || sum(\.found.count) > limit
                || looks[0].at < now.nanoseconds - Self.longestAge
        {
            looks.removeFirst()
        }
    }

    private func sum(_ count: (ShardScan) -> Int) -> Int {
        looks.reduce(0) { $0 + count($1.look) }
    }

    /// Calls `body` with each sampled item and the number of items that it represents.
    func forEach(_ body: (_ key: [UInt8], _ bytes: Int, _ weight: Double) -> Void) {
        let met = sum(\.met)
        guard met > 0, let items = looks.last?.look.allItems else { return }
        for (_, look) in looks {
            for (key, bytes) in look.found { body(key, bytes, Double(items) / Double(met)) }
        }
    }
}
