// Shares of the slots, places of runs, and what must be given back to the system.
import Primitives
import Testing

@testable import Storage

/// A pool whose calls may stand inside an expectation.
final class PoolBox {
    var pool: SegmentPool

    init(_ pool: SegmentPool) { self.pool = pool }

    func acquire(_ count: Int, shard: Int, _ request: SlotRequest = .withinLimit) -> UInt32? {
        pool.acquire(count, shard: shard, request)
    }
    func release(_ first: UInt32, count: Int, shard: Int) {
        pool.release(first, count: count, shard: shard)
    }
    func charge(_ bytes: Int) { pool.charge(bytes) }
    func takeDropped() -> [Range<Int>] { pool.takeDropped() }
    func upcoming(_ counts: ClosedRange<Int>) -> Range<Int> { pool.upcoming(counts) }
    var usedSlots: Int { pool.usedSlots }
    var hasDropped: Bool { pool.hasDropped }
    var isOvercommitted: Bool { pool.isOvercommitted }
}

struct SegmentPoolTests {
    static let segmentBytes = 32 << 10

    func pool(limit: Int, slots: Int = 200, shards: Int = 1) -> PoolBox {
        PoolBox(
            SegmentPool(
                limitBytes: limit * Self.segmentBytes, segmentBytes: Self.segmentBytes,
                slotCount: slots, shardCount: shards))
    }

    @Test("slots are handed out up to the limit, from 1, lowest first")
    func limit() {
        let pool = pool(limit: 10)
        for slot in 1...10 { #expect(pool.acquire(1, shard: 0) == UInt32(slot)) }
        #expect(pool.acquire(1, shard: 0) == nil)
        pool.release(3, count: 1, shard: 0)
        #expect(pool.acquire(1, shard: 0) == 3)
        #expect(pool.usedSlots == 10)
    }

    @Test("what comes next is told as far as the limit and the pages in use allow")
    func upcoming() {
        let pool = pool(limit: 12)
        #expect(pool.upcoming(0...3).isEmpty && pool.upcoming(2...3) == 1..<3)
        for slot in 1...8 { #expect(pool.acquire(1, shard: 0) == UInt32(slot)) }
        #expect(pool.upcoming(0...3) == 9..<12)
        #expect(pool.upcoming(0...100) == 9..<13)
        // Slots with pages are used again first, and new ones begin behind them.
        pool.release(2, count: 1, shard: 0)
        #expect(pool.upcoming(0...3) == 9..<12)
        pool.charge(Self.segmentBytes * 3)
        #expect(pool.upcoming(0...100) == 9..<10)
        pool.charge(Self.segmentBytes * 9)
        #expect(pool.upcoming(0...100).isEmpty)
    }

    @Test("the range ends where it ends, whatever the limit says")
    func range() {
        let pool = pool(limit: 1000, slots: 70)
        for slot in 1...70 { #expect(pool.acquire(1, shard: 0) == UInt32(slot)) }
        #expect(pool.acquire(1, shard: 0) == nil)
        pool.release(69, count: 2, shard: 0)
        #expect(pool.acquire(3, shard: 0) == nil)
        #expect(pool.acquire(2, shard: 0) == 69)
    }

    @Test("a longer range goes on where the former one ended, and never gets shorter")
    func extended() {
        let pool = pool(limit: 1000, slots: 70)
        for slot in 1...70 { #expect(pool.acquire(1, shard: 0) == UInt32(slot)) }
        pool.pool.extend(to: 200)
        pool.pool.extend(to: 100)
        for slot in 71...200 { #expect(pool.acquire(1, shard: 0) == UInt32(slot)) }
        #expect(pool.acquire(1, shard: 0) == nil)
    }

    @Test("a run takes the shortest gap that is long enough")
    func runs() {
        let pool = pool(limit: 150)
        for _ in 0..<100 { _ = pool.acquire(1, shard: 0) }
        for slot in [10, 11, 30, 31, 32, 62, 63, 64, 65] {
            pool.release(UInt32(slot), count: 1, shard: 0)
        }
        #expect(pool.acquire(3, shard: 0) == 30)
        #expect(pool.acquire(4, shard: 0) == 62)
        #expect(pool.acquire(3, shard: 0) == 101)
        #expect(pool.acquire(2, shard: 0) == 10)
        #expect(pool.acquire(60, shard: 0) == nil)  // Above the limit.
    }

    @Test("a shard is sure of its floor, even when others took everything")
    func floors() {
        let pool = pool(limit: 64, shards: 4)
        for _ in 0..<64 { _ = pool.acquire(1, shard: 0) }
        #expect(pool.acquire(1, shard: 0) == nil)
        for _ in 0..<4 { #expect(pool.acquire(1, shard: 3) != nil) }
        #expect(pool.acquire(1, shard: 3) == nil)
        #expect(pool.isOvercommitted)
        pool.release(1, count: 4, shard: 0)
        #expect(!pool.isOvercommitted)
    }

    @Test("other memory counts against the limit, up to a half of it")
    func charges() {
        let pool = pool(limit: 20)
        pool.charge(5 * Self.segmentBytes)
        for _ in 0..<15 { #expect(pool.acquire(1, shard: 0) != nil) }
        #expect(pool.acquire(1, shard: 0) == nil && !pool.isOvercommitted)
        pool.charge(3 * Self.segmentBytes)
        #expect(pool.isOvercommitted)
        pool.charge(-3 * Self.segmentBytes)
        #expect(!pool.isOvercommitted)
        // The cache still holds some items if the indexes grew under a higher limit.
        pool.charge(100 * Self.segmentBytes)
        #expect(pool.isOvercommitted)
        for slot: UInt32 in 1...5 { pool.release(slot, count: 1, shard: 0) }
        #expect(!pool.isOvercommitted)
    }

    @Test("those shards give back that have most, and none goes below its floor")
    func givingBack() {
        let pool = pool(limit: 32, shards: 4)
        for (shard, count) in [12, 8, 8, 4].enumerated() {
            for _ in 0..<count { _ = pool.acquire(1, shard: shard) }
        }
        #expect((0..<4).allSatisfy { !pool.pool.mustGiveBack($0) })
        pool.charge(2 * Self.segmentBytes)
        #expect((0..<4).map { pool.pool.mustGiveBack($0) } == [true, true, true, false])
        pool.release(1, count: 1, shard: 0)
        pool.release(2, count: 1, shard: 0)
        #expect((0..<4).allSatisfy { !pool.pool.mustGiveBack($0) })
    }

    @Test(
        "real memory never exceeds the limit: free slots are dropped before fresh ones are backed")
    func dropped() {
        let pool = pool(limit: 10)
        for _ in 0..<10 { _ = pool.acquire(1, shard: 0) }
        for slot in stride(from: 1, through: 9, by: 2) {
            pool.release(UInt32(slot), count: 1, shard: 0)
        }
        #expect(!pool.hasDropped)
        // No gap is long enough, so 5 fresh slots are backed and the 5 free ones dropped.
        #expect(pool.acquire(5, shard: 0) == 11)
        let dropped = pool.takeDropped().flatMap { Array($0) }.sorted()
        #expect(dropped == [1, 3, 5, 7, 9])
        #expect(!pool.hasDropped && pool.takeDropped().isEmpty)
    }

    @Test("a lower limit drops free slots as they come back")
    func lowered() {
        let pool = pool(limit: 10)
        for _ in 0..<10 { _ = pool.acquire(1, shard: 0) }
        pool.pool.limitBytes = 4 * Self.segmentBytes
        #expect(pool.isOvercommitted)
        for slot in 5...10 { pool.release(UInt32(slot), count: 1, shard: 0) }
        #expect(!pool.isOvercommitted)
        #expect(pool.takeDropped().map(\.count).reduce(0, +) == 6)
        #expect(pool.acquire(1, shard: 0) == nil)
    }

    @Test("a lower limit drops many gaps in short steps, and evicts nothing for them")
    func loweredInSteps() {
        let box = pool(limit: 2_000, slots: 4_000)
        for _ in 0..<2_000 { _ = box.acquire(1, shard: 0) }
        for slot: UInt32 in stride(from: 1, to: 2_000, by: 2) {
            box.release(slot, count: 1, shard: 0)
        }
        box.pool.limitBytes = 1_100 * Self.segmentBytes
        var steps = [box.takeDropped().count]
        while box.pool.hasSurplus {
            #expect(!box.isOvercommitted)
            box.pool.releaseSurplus()
            steps.append(box.takeDropped().count)
        }
        #expect(steps.reduce(0, +) == 900 && steps.max() == (1 << 20) / Self.segmentBytes)
    }

    @Test("a limit below the slots in use drops the gaps in steps too, and lets nobody fill them")
    func loweredBelowUse() {
        let box = pool(limit: 2_000, slots: 4_000)
        for _ in 0..<2_000 { _ = box.acquire(1, shard: 0) }
        for slot: UInt32 in stride(from: 1, to: 2_000, by: 2) {
            box.release(slot, count: 1, shard: 0)
        }
        box.pool.limitBytes = 100 * Self.segmentBytes
        while box.pool.hasSurplus {
            #expect(box.takeDropped().count <= (1 << 20) / Self.segmentBytes)
            #expect(box.acquire(1, shard: 0) == nil)
            box.pool.releaseSurplus()
        }
        #expect(box.pool.gapBytes == 0 && box.isOvercommitted)
    }

    @Test("a restart leaves most gaps for later, and uses none of them before it is dropped")
    func inheritedGaps() throws {
        let box = pool(limit: 2_000, slots: 4_000)
        for slot in stride(from: 2, through: 2_000, by: 2) {
            box.pool.adopt(slot..<slot + 1, shard: 0)
        }
        var dropped = Set(box.takeDropped().joined())
        #expect(dropped.count == 256 && box.pool.hasSurplus)
        for _ in 0..<300 {
            let slot = try #require(box.acquire(1, shard: 0))
            dropped.formUnion(box.takeDropped().joined())
            #expect(dropped.remove(Int(slot)) != nil)
        }
        while box.pool.hasSurplus { box.pool.releaseSurplus() }
        dropped.formUnion(box.takeDropped().joined())
        #expect(dropped.count == 700 && dropped.allSatisfy { $0 % 2 == 1 })
    }

    @Test("a small capacity limits the pool, and leaves a reserve for a shard that has nothing")
    func capacity() {
        let box = pool(limit: 100, shards: 2)
        box.pool.capacitySlots = 40
        while box.acquire(1, shard: 0) != nil {}
        #expect(box.usedSlots == 36 && !box.isOvercommitted)
        #expect(box.acquire(2, shard: 1) != nil)
        #expect(box.pool.mustGiveBack(0) && !box.pool.mustGiveBack(1))
    }

    @Test("after the file system refuses a run, free slots give up their pages for it")
    func refusedRun() throws {
        let box = pool(limit: 100)
        for _ in 0..<40 { _ = box.acquire(1, shard: 0) }
        for slot: UInt32 in stride(from: 1, to: 40, by: 4) { box.release(slot, count: 1, shard: 0) }
        let first = try #require(box.acquire(3, shard: 0))
        #expect(first == 41 && !box.hasDropped)
        box.pool.releaseUnbacked(first, count: 3, shard: 0)
        #expect(box.pool.capacitySlots == 40 && box.takeDropped() == [41..<44])
        #expect(box.acquire(3, shard: 0) == 41)
        let dropped = box.takeDropped()
        #expect(
            dropped.count == 3 && dropped.allSatisfy { $0.count == 1 && $0.lowerBound % 4 == 1 })
    }

    @Test("pages are moved only if the shard insists, or if gaps take an eighth of the memory")
    func movingPages() {
        let box = pool(limit: 100)
        for _ in 0..<100 { _ = box.acquire(1, shard: 0) }
        for slot: UInt32 in [2, 4, 6, 8] { box.release(slot, count: 1, shard: 0) }
        #expect(box.acquire(2, shard: 0, .ifCheap) == nil && !box.hasDropped)
        #expect(box.acquire(2, shard: 0) == 101 && box.takeDropped().count == 2)
        for slot in stride(from: UInt32(20), to: 50, by: 2) {
            box.release(slot, count: 1, shard: 0)
        }
        #expect(box.acquire(3, shard: 0, .ifCheap) == 103)
    }

    @Test("over the limit, a shard still gets slots in exchange for others")
    func exchange() {
        let box = pool(limit: 100)
        for _ in 0..<100 { _ = box.acquire(1, shard: 0) }
        box.pool.limitBytes /= 2
        box.release(1, count: 10, shard: 0)
        #expect(box.acquire(2, shard: 0) == nil && box.acquire(2, shard: 0, .inExchange) != nil)
    }

    @Test(
        "random runs never overlap, have pages, and keep the pages within the limit",
        arguments: [4096, 65_536])
    func randomRuns(pageBytes: Int) {
        let (geometry, limit) = (SegmentGeometry(segmentBytes: 256 << 10), 4 << 20)
        let (slotCount, pageSlots) = (
            2 * limit / geometry.slotBytes, pageBytes / geometry.slotBytes
        )
        var pool = SegmentPool(
            limitBytes: limit, geometry: geometry, slotCount: slotCount, shardCount: 1,
            pageBytes: pageBytes)
        var random = SeededGenerator(seed: 3)
        var (runs, pages, moved) = ([Range<Int>](), Set<Int>(), 0)
        func pagesOf(_ slots: Range<Int>) -> ClosedRange<Int> {
            slots.lowerBound / pageSlots...(slots.upperBound - 1) / pageSlots
        }
        for _ in 0..<4_000 {
            let count = Int.random(in: 16...300, using: &random)
            let first = pool.acquire(count, shard: 0)
            let backed = pool.lastBacked
            if first == nil {
                let run = runs.remove(at: Int.random(in: runs.indices, using: &random))
                pool.release(UInt32(run.lowerBound), count: run.count, shard: 0)
            }
            for slots in pool.takeDropped() {
                let isWhole = slots.lowerBound % pageSlots == 0 && slots.count % pageSlots == 0
                if !isWhole || runs.contains(where: slots.overlaps) { Issue.record("\(slots)") }
                pages.subtract(pagesOf(slots))
                moved += 1
            }
            if !backed.isEmpty { pages.formUnion(pagesOf(backed)) }
            guard let run = first.map({ Int($0)..<Int($0) + count }) else { continue }
            let isValid =
                run.upperBound <= slotCount + 1 && !runs.contains(where: run.overlaps)
                && pagesOf(run).allSatisfy(pages.contains) && pages.count * pageBytes <= limit
            if !isValid { Issue.record("\(run)") }
            runs.append(run)
        }
        #expect(moved > 0 && pool.usedSlots * geometry.slotBytes > limit / 2)
        #expect(pool.usedSlots * geometry.slotBytes + pool.gapBytes == pages.count * pageBytes)
    }
}
