// Everyday patterns of use, each of which defeats some fixed eviction policy.
import Primitives
import Testing

@testable import Storage

struct EvictionShapeTests {
    @Test("items that are read once, after up to half the memory was written, are hits")
    func readLater() {
        let bed = WorkloadBed()
        func run(_ keys: Range<Int>) {
            for key in keys {
                bed.set(key, bytes: 1000)
                let lag = key % 2 == 0 ? 1000 : 1900
                if key >= lag { bed.get(key - lag) }
            }
        }
        run(0..<10_000)
        #expect(bed.missPercent { run(10_000..<20_000) } < 5)
        #expect(bed.level < 0)
    }

    @Test(
        "a warm-up of a third of the memory displaces items that are no longer read",
        arguments: [1000, 50_000], [0, 1])
    func warmUp(bytes: Int, oldReads: Int) {
        let bed = WorkloadBed()
        for key in 0..<10_000 {
            bed.set(key, bytes: 1000)
            for _ in 0..<oldReads { bed.get(key) }
        }
        let keys = 100_000..<100_000 + bed.limitBytes / 3 / bytes
        for key in keys { bed.set(key, bytes: bytes) }
        #expect(bed.missPercent { for key in keys { bed.get(key) } } < 5)
    }

    @Test("popularity that moves on to new keys misses each key only once")
    func movingPopularity() {
        let bed = WorkloadBed()
        func run(_ steps: Range<Int>) {
            // Each key is read about four times, while it is among the latest 2,500.
            for step in steps {
                bed.use(step / 4 + Int.random(in: 0..<2500, using: &bed.random), bytes: 1000)
            }
        }
        run(0..<30_000)
        #expect(bed.missPercent { run(30_000..<60_000) } < 28)
    }

    @Test("popular keys stay although twice the memory is written between two reads of them")
    func popularKeysAmongScans() {
        let bed = WorkloadBed()
        var next = 100_000
        func run(_ rounds: Int, scanned: Int) {
            for _ in 0..<rounds {
                for key in 0..<2000 { bed.use(key, bytes: 1000) }
                for _ in 0..<scanned {
                    bed.use(next, bytes: 1000)
                    next += 1
                }
            }
        }
        run(6, scanned: 2000)
        run(1, scanned: 8000)
        #expect(bed.missPercent { run(1, scanned: 0) } < 10)
    }

    @Test("of equally popular items, the small ones stay")
    func sizes() {
        let bed = WorkloadBed()
        func run(_ count: Int) {
            // The small items take half of the memory, and the large ones five times the memory.
            for _ in 0..<count {
                let key = Int.random(in: 0..<4400, using: &bed.random)
                bed.use(key, bytes: key % 11 == 0 ? 50_000 : 500)
            }
        }
        run(30_000)
        #expect(bed.missPercent { run(10_000) } < 15)
    }

    @Test("a large value among popular small ones stays long enough to be read")
    func largeAmongSmall() {
        let bed = WorkloadBed()
        var found = 0
        for round in 0..<200 {
            bed.set(100_000 + round, bytes: 30_000)
            for step in 0..<100 {
                bed.use(Int.random(in: 0..<6000, using: &bed.random), bytes: 700)
                if step == 30 && bed.get(100_000 + round) { found += 1 }
            }
        }
        #expect(found == 200)
    }

    @Test(
        "main segments of larger items that were all read are requeued without copying",
        arguments: [100, 1000], [false, true])
    func renewing(bytes: Int, isMain: Bool) {
        let bed = WorkloadBed()
        for key in 0..<bed.limitBytes / 2 / (bytes + 40) {
            bed.set(key, bytes: bytes)
            bed.get(key)
        }
        let shard = bed.shards[0]
        while isMain, case let slot = shard.store.queues.ends[0].head, slot != 0 {
            shard.store.dequeue(slot)
            shard.store.info(slot).pointee.isMain = true
            shard.store.enqueue(slot)
        }
        for _ in 0..<Store.recyclingsInARow { _ = shard.store.evict(at: bed.clock.now) }
        let renewed = (copiedBytes: bed.total(\.copiedBytes), evictions: bed.total(\.evictions))
        #expect((renewed.copiedBytes == 0 && renewed.evictions == 0) == (isMain && bytes == 1000))
        _ = shard.store.evict(at: bed.clock.now)
        #expect(bed.total(\.evictions) > renewed.evictions, "a put must not wait any longer")
        shard.store.checkInvariants(pool: bed.pool)
    }

    @Test("misses move the level towards the queue that evicted the key, within its limits")
    func levels() {
        var balance = EvictionBalance()
        balance.recordEvictions(1, bytes: 1000, isMain: false, memoryBytes: 100_000)
        let start = balance.level
        balance.recordMiss(Ghost(isMain: false, age: Ghost.longestAge), memoryBytes: 100_000)
        #expect(balance.level == start, "more memory would not have helped")
        for isMain in [false, true] {
            for _ in 0..<100 {
                balance.recordMiss(Ghost(isMain: isMain, age: 1), memoryBytes: 100_000)
            }
            let limits = EvictionBalance.levels
            #expect(balance.level == (isMain ? limits.upperBound : limits.lowerBound))
            #expect(balance.sizeWeight == (isMain ? 1 : 0))
        }
    }
}
