// A sample of a shard's items. Scanning a few items ten times per second is enough to estimate what
// is stored under a prefix.
package import Primitives
package import Storage

/// The result of one partial scan of a shard.
package struct ShardScan: Sendable {
    /// The maximum number of items and buckets per scan, chosen so that a scan holds the shard's
    /// lock for about 50 microseconds.
    package static let (itemLimit, bucketLimit) = (256, 4_096)

    /// The position before a shard's first item.
    static let start = ShardCursor(samplingEvery: 1, bucketsPerStep: bucketLimit)

    /// An item's key, and its sizes in memory and on flash.
    typealias Found = (key: ArraySlice<UInt8>, bytes: Int, flashBytes: Int)

    /// All keys in a row, which saves an allocation for each.
    private(set) var keys: [UInt8] = []
    private(set) var found: [(key: Range<Int>, bytes: Int, flashBytes: Int)] = []
    /// The number of items visited, including expired and flushed items.
    private(set) var met = 0
    /// The number of buckets scanned.
    private(set) var buckets = 0
    /// The position at which the next scan starts.
    private(set) var next = Self.start
    /// The total number of buckets in the shard.
    var allBuckets: Int
    /// The total number of items in the shard.
    var allItems: Int
}

extension ShardScan {
    /// Scans items starting at `cursor`.
    ///
    /// A scan never wraps past the last bucket, so consecutive scans visit each item once per pass.
    package init(at store: inout Store, from cursor: ShardCursor, now: Instant) {
        self.init(allBuckets: store.bucketCount, allItems: store.statistics.items)
        var cursor = cursor
        var items: [Item] = []
        items.reserveCapacity(min(allItems, Self.itemLimit))
        (buckets, met) = store.visit(&cursor, at: now) { item in
            items.append(item)
            return items.count < Self.itemLimit
        }
        keys.reserveCapacity(items.reduce(0) { $0 + $1.keyBytes.count })
        found.reserveCapacity(items.count)
        for item in items {
            let flashBytes = item.flashValue?.place.count ?? 0
            add(item.keyBytes, bytes: store.bytes(of: item), flashBytes: flashBytes)
        }
        next = cursor.isFinished ? Self.start : cursor
    }

    mutating func add(_ key: UnsafeRawBufferPointer, bytes: Int, flashBytes: Int) {
        found.append((keys.count..<keys.count + key.count, bytes, flashBytes))
        keys.append(contentsOf: key)
    }

    /// Leaves the items with other keys out of the estimates.
    package mutating func keep(where isCounted: (UnsafeRawBufferPointer) -> Bool) {
        keys.withUnsafeBytes { keys in
            found.removeAll { !isCounted(UnsafeRawBufferPointer(rebasing: keys[$0.key])) }
        }
    }
}

/// The most recent partial scans of a shard.
struct ShardSample: Sendable {
    /// The age at which a scan is discarded, in nanoseconds.
    private static let longestAge: Int64 = 30_000_000_000

    private var looks: [(at: Int64, look: ShardScan)] = []
    /// The sums over all scans.
    private var total = (buckets: 0, found: 0, met: 0)

    /// The position at which the next scan starts.
    var next: ShardCursor { looks.last?.look.next ?? ShardScan.start }

    /// Adds a scan and discards the oldest scans as needed.
    ///
    /// - Parameters:
    ///   - look: The new scan.
    ///   - limit: The maximum number of items to keep.
    ///   - now: The time of the scan.
    mutating func add(_ look: ShardScan, limit: Int, at now: Instant) {
        looks.append((now.nanoseconds, look))
        count(look, times: 1)
        while looks.count > 1,
            // Keep at most one pass over the shard, so that no bucket counts twice.
            total.buckets > look.allBuckets || total.found > limit
                || looks[0].at < now.nanoseconds - Self.longestAge
        {
            count(looks.removeFirst().look, times: -1)
        }
    }

    private mutating func count(_ look: ShardScan, times: Int) {
        total.buckets += times * look.buckets
        total.found += times * look.found.count
        total.met += times * look.met
    }

    /// Calls `body` with each sampled item and the number of items that it represents.
    func forEach(_ body: (_ item: ShardScan.Found, _ weight: Double) -> Void) {
        guard total.met > 0, let items = looks.last?.look.allItems else { return }
        let weight = Double(items) / Double(total.met)
        for (_, look) in looks {
            for item in look.found {
                body((look.keys[item.key], item.bytes, item.flashBytes), weight)
            }
        }
    }
}
