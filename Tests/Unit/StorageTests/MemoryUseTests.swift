// Items of any size and time to live fill the memory, and memory passes from one use to another.
import Primitives
import Synchronization
import Testing

@testable import Storage

struct MemoryUseTests {
    @Test(
        "values of any one size fill 85 % of the memory, without moving pages",
        arguments: [2000, 15_500, 16_340, 16_400, 33_000, 66_000, 135_000, 270_000, 1_000_000])
    func oneSize(bytes: Int) {
        let bed = WorkloadBed(limitBytes: 16 << 20, segmentBytes: 256 << 10)
        for key in 0..<bed.limitBytes * 2 / bytes { bed.set(key, bytes: bytes) }
        #expect(bed.fillPercent >= 85)
        #expect(bed.pool.droppedSlots.load(ordering: .relaxed) == 0)
        #expect(
            bed.total(\.liveBytes) + bed.total(\.deadBytes) + bed.total(\.slackBytes)
                == bed.pool.usedSlots * bed.pool.geometry.slotBytes)
    }

    @Test("values of mixed sizes fill the memory and its shares evenly, and rarely move pages")
    func mixedSizes() {
        let bed = WorkloadBed(limitBytes: 32 << 20, segmentBytes: 128 << 10, shardCount: 4)
        var stored = 0
        for key in 0..<2500 {
            let bytes = Int.random(in: 10_000..<150_000, using: &bed.random)
            bed.set(key, bytes: bytes)
            stored += bytes
        }
        #expect(bed.fillPercent >= 85)
        let moved = bed.pool.droppedSlots.load(ordering: .relaxed) * bed.pool.geometry.slotBytes
        #expect(moved < stored / 10)
        for shard in bed.shards {
            let held = shard.store.statistics.heldBytes
            #expect(held > bed.limitBytes / 6 && held < bed.limitBytes / 3)
            shard.store.checkInvariants()
        }
    }

    @Test("items with many different times to live fill the memory")
    func manyTimesToLive() {
        let bed = WorkloadBed(limitBytes: 2 << 20)
        for key in 0..<6000 {
            let seconds = Int64.random(in: 4..<8, using: &bed.random) << (key % 16)
            bed.set(key, bytes: 1000, seconds: seconds)
        }
        #expect(bed.fillPercent >= 85)
    }

    @Test("items that expire among longer-lived ones make room before any item is evicted")
    func expiredAmongOthers() {
        let bed = WorkloadBed()
        for key in 0..<3600 { bed.set(key, bytes: 1000, seconds: 10_000) }
        for key in 0..<1800 { bed.touch(key * 2, seconds: 10) }
        bed.clock.advance(seconds: 20)
        for _ in 0..<50 { bed.maintain() }
        for key in 10_000..<11_200 { bed.set(key, bytes: 1000, seconds: 10_000) }
        #expect(bed.total(\.evictions) == 0 && bed.total(\.compactions) > 0)
    }

    @Test("the open segments of times to live that are no longer used are freed")
    func idleOpenSegments() {
        let bed = WorkloadBed()
        for key in 0..<4 { bed.set(key, bytes: 100, seconds: 1000 << key) }
        for key in 100..<1000 { bed.set(key, bytes: 20_000) }
        let isOpen = (0..<Store.openLimit).contains { bed.shards[0].store.open[$0].slot != 0 }
        #expect(!isOpen)
    }

    /// Returns a full store of tiny items.
    private func tinyItems() -> WorkloadBed {
        let bed = WorkloadBed(limitBytes: 2 << 20)
        for key in 0..<60_000 { bed.set(key, bytes: 0) }
        #expect(bed.total(\.indexBytes) > bed.limitBytes / 4)
        return bed
    }

    @Test("the memory of the index returns to the items when fewer items need it")
    func indexShrinks() {
        let bed = tinyItems()
        for key in 100_000..<101_000 { bed.set(key, bytes: 10_000) }
        #expect(bed.total(\.indexBytes) < 80 << 10)
        #expect(bed.fillPercent >= 85)
        bed.shards[0].store.checkInvariants(pool: bed.pool)
    }

    @Test("the index does not shrink during a scan, and does afterwards")
    func scanHoldsIndex() {
        let bed = tinyItems()
        let buckets = bed.shards[0].store.bucketCount
        var cursor = ShardCursor(bucketsPerStep: 1)
        bed.shards[0].store.visit(&cursor, at: Instant(nanoseconds: 0)) { _ in true }
        withExtendedLifetime(cursor) {
            for key in 100_000..<101_000 { bed.set(key, bytes: 10_000) }
        }
        let held = bed.shards[0].store.bucketCount
        bed.shards[0].store.finish(&cursor)
        bed.maintain()
        let after = bed.shards[0].store.bucketCount
        #expect(held >= buckets && after < buckets / 4)
    }
}
