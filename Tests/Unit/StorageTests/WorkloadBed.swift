// The shards of a small node, driven by generated requests.
import Primitives
import Synchronization
import Testing

@testable import Storage

/// Stores that share a pool, with numbered keys and a count of misses.
final class WorkloadBed {
    let limitBytes: Int
    let pool: TestPool
    let shards: [Shard]
    var clock = TestClock()
    var random = SeededGenerator(seed: 1)
    private(set) var (reads, misses) = (0, 0)
    private var version: UInt64 = 0
    private let filler = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 20, alignment: 8)

    final class Shard {
        var store: Store

        init(_ store: consuming Store) { self.store = store }
    }

    init(limitBytes: Int = 4 << 20, segmentBytes: Int = 32 << 10, shardCount: Int = 1) {
        let pool = TestPool(
            limitBytes: limitBytes, geometry: SegmentGeometry(segmentBytes: segmentBytes),
            shardCount: shardCount)
        filler.initializeMemory(as: UInt8.self, repeating: 0x76)
        (self.limitBytes, self.pool) = (limitBytes, pool)
        shards = (0..<shardCount).map { Shard(pool.makeStore(shard: $0)) }
    }

    deinit { filler.deallocate() }

    private func withKey<R>(_ key: Int, _ body: (Shard, RawSpan, KeyHash) -> R) -> R {
        withUnsafeBytes(of: key) { bytes in
            let hash = KeyHash(of: bytes.bytes)
            return body(shards[Int(hash.value >> 40) % shards.count], bytes.bytes, hash)
        }
    }

    func set(
        _ key: Int, bytes: Int, seconds: Int64 = 0, maintains: Bool = true, isScanned: Bool = false
    ) {
        version += 1
        let own = Version(value: version)
        var attributes = ItemAttributes(version: isScanned ? own.restamped(in: 1) : own)
        if seconds > 0 { attributes.expiry = Expiry(after: seconds, from: clock.now) }
        let value = UnsafeRawBufferPointer(rebasing: filler[..<bytes])
        withKey(key) { shard, name, hash in
            do {
                try shard.store.put(
                    name, hash: hash, value: value.bytes,
                    attributes: attributes, at: clock.now)
            } catch { Issue.record("key \(key) was not stored: \(error)") }
        }
        if maintains && version % 200 == 0 { maintain() }
    }

    func flush(_ prefix: [UInt8]) {
        version += 1
        for shard in shards {
            shard.store.latestVersion = Version(value: version)
            shard.store.flush(prefix, below: Version(value: version))
        }
    }

    func touch(_ key: Int, seconds: Int64) {
        let now = clock.now
        withKey(key) { shard, name, hash in
            guard let item = shard.store.find(name, hash: hash, at: now, notBefore: .lowest) else {
                return
            }
            var attributes = item.attributes
            attributes.expiry = Expiry(after: seconds, from: now)
            do {
                try shard.store.setAttributes(item, name, hash: hash, to: attributes, at: now)
            } catch { Issue.record("key \(key) was not touched: \(error)") }
        }
    }

    /// Reads a key as a client does; true for a hit.
    @discardableResult
    func get(_ key: Int) -> Bool {
        reads += 1
        return withKey(key) { shard, name, hash in
            let now = clock.now
            if case .found = shard.store.retrieve(name, hash: hash, at: now, notBefore: .lowest) {
                return true
            }
            _ = shard.store.absence(of: name, hash: hash, at: now, notBefore: .lowest)
            misses += 1
            return false
        }
    }

    /// Reads a key, and sets it after a miss.
    func use(_ key: Int, bytes: Int) {
        if !get(key) { set(key, bytes: bytes) }
    }

    func maintain() {
        for shard in shards { while shard.store.maintain(at: clock.now) {} }
    }

    /// Returns the percentage of the reads in `body` that miss.
    func missPercent(_ body: () -> Void) -> Int {
        (reads, misses) = (0, 0)
        body()
        return misses * 100 / reads
    }

    /// Returns the sum of a statistic over all shards.
    func total<Value: AdditiveArithmetic>(_ field: KeyPath<StoreStatistics, Value>) -> Value {
        shards.reduce(.zero) { $0 + $1.store.statistics[keyPath: field] }
    }

    /// The percentage of the memory limit that items take.
    var fillPercent: Int { total(\.liveBytes) * 100 / limitBytes }

    var level: Double { shards[0].store.balance.level }
}
