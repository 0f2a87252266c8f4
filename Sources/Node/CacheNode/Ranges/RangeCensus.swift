// Incrementally estimates the number of items in each key range that a node owns.
internal import DataPlane
internal import NodeControl
internal import Placement
internal import Primitives
internal import Storage

/// One loop's count of the items in the key ranges that its node owns.
///
/// The census samples every nth index bucket, so its cost is independent of the item count. The
/// sample is unbiased because a key's bucket is unrelated to its sort order.
struct RangeCensus {
    /// The most items, and buckets, scanned per shard lock acquisition; about 50 microseconds.
    private static let stepLimit = 256
    /// The number of lock acquisitions before the census yields to other work.
    private static let holdLimit = 4
    /// The number of buckets sampled per census across all of a loop's shards.
    private static let bucketLimit = 1_024
    /// The number of keys sampled per key range, enough to find its median key to within about 4%.
    static let keyLimit = 128

    private(set) var tallies: LoopTallies
    private var shard: Int
    private let step: Int
    /// The position in the current shard; nil before its first step.
    private var cursor: ShardCursor?
    private var stride = 1
    private var found: [Item] = []

    /// Creates a census for loop `number` out of `loops`.
    init(epoch: UInt64, loop number: Int, of loops: Int) {
        tallies = LoopTallies(epoch: epoch)
        shard = number
        step = loops
    }

    /// Advances the census; returns true once it is complete.
    mutating func advance(
        _ shards: ShardAccess, _ table: RoutingTable, at now: Instant
    ) -> Bool {
        for _ in 0..<Self.holdLimit where shard < shards.count {
            let limit = max(1, Self.bucketLimit * step / shards.count)
            shards.withShard(shard) { instance in
                if cursor == nil { stride = max(1, instance.store.bucketCount / limit) }
                var next =
                    cursor ?? ShardCursor(samplingEvery: stride, bucketsPerStep: Self.stepLimit)
                found.removeAll(keepingCapacity: true)
                instance.store.visit(&next, at: now) { item in
                    found.append(item)
                    return found.count < Self.stepLimit
                }
                for item in found { count(item, &instance.store, table) }
                cursor = next.isFinished ? nil : next
                if next.isFinished { shard += step }
            }
        }
        return shard >= shards.count
    }

    private mutating func count(_ item: Item, _ store: inout Store, _ table: RoutingTable) {
        let version = store.attributes(of: item).version
        let key = store.key(of: item)
        let route = table.route(key, KeyHash(value: 0))
        // Skip stale items from an earlier period in which this node owned the range.
        guard table.isOwn(route), version >= table.minVersion(of: key, KeyHash(value: 0)) else {
            return
        }
        var tally = tallies.byRange.removeValue(forKey: Int(route.arc)) ?? RangeTally()
        tally.items += Double(stride)
        tally.met += 1
        // Reservoir sampling (Vitter, ACM TOMS 11(1), 1985, algorithm R).
        let place =
            tally.keys.count < Self.keyLimit ? tally.keys.count : Int.random(in: 0..<tally.met)
        if place == tally.keys.count {
            tally.keys.append(key.withUnsafeBytes { Array($0) })
        } else if place < Self.keyLimit {
            tally.keys[place] = key.withUnsafeBytes { Array($0) }
        }
        tallies.byRange[Int(route.arc)] = tally
    }
}
