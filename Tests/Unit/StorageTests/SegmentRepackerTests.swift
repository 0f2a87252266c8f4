// Saved items that are loaded into memory with other segments and shards.
import Primitives
import Synchronization
import Testing

@testable import Storage

struct SegmentRepackerTests {
    /// Repacks the items of `old` for the shards of `new`, and calls `check` with each.
    private func repack(
        _ old: TestPool, into new: TestPool, at now: Instant, _ check: (inout Store) -> Void
    ) throws {
        let (source, target) = (try #require(old.lasting), try #require(new.lasting))
        let clocks = MachineClocks(machineBootID: 1, sinceBoot: 1, date: 1)
        LastingHeader(at: source.start).begin(source.shape, secret: 42, origin: 0, clocks)
        let from = try #require(UnsafeMutableRawPointer(bitPattern: source.start))
        let to = try #require(UnsafeMutableRawPointer(bitPattern: target.start))
        let saved = SavedSegment.all(
            infos: source.start + UInt(source.shape.infos), shape: source.shape,
            slotEnd: old.slotCount + 1
        ).map { (segment: $0, start: from + source.shape.segments + $1 * old.geometry.slotBytes) }
        let records = SavedRecords(head: source.start, segments: saved.map(\.segment))
        let count = target.shape.shardCount
        records.write(to: target.start, shardCount: count)
        var arrivals = Array(repeating: [Arrival](), count: count)
        let memory = SegmentRepacker.Target(
            shape: target.shape, shard: { Int($0.value % UInt64(count)) },
            acquire: { slots, shard in
                new.pool.withLock { $0.acquire(slots, shard: shard) }
                    .map { ($0, to + target.shape.segments + Int($0) * new.geometry.slotBytes) }
            },
            deliver: { segment, slot in
                segment.enter(at: slot, infos: target.start + UInt(target.shape.infos))
                arrivals[segment.shard].append(.segment(slot))
            })
        var repacker = SegmentRepacker(records, to: memory)
        for (segment, start) in saved {
            let fits = repacker.add(segment, at: start, now: now)
            #expect(fits)
        }
        repacker.finish()
        for shard in 0..<count {
            var store = new.makeStore(shard: shard)
            var remains = InheritedSegments()
            remains.expectRepackedSegments()
            store.reopen(remains)
            let queue = arrivals[shard] + [.over]
            new.arrivals.withLock { $0 = queue }
            while store.maintain(at: now) {}
            store.checkInvariants()
            check(&store)
        }
    }

    @Test("unswept flushes remove their items, and the cluster's flushes stay known by number")
    func flushes() throws {
        var bed = StoreBed(limitBytes: 4 << 20, segmentBytes: 128 << 10, isLasting: true)
        bed.set("before all", 10)
        bed.store.minVersion = bed.attributes().version
        for key in ["local:old", "cluster:old"] { bed.set(key, 10) }
        bed.store.flush(Array("local:".utf8), below: bed.attributes().version)
        let flush = PrefixFlush(Array("cluster:".utf8), number: 3, epoch: 1)
        bed.store.remember([flush], after: 0, below: bed.attributes().version)
        bed.store.lastingFlush = 3
        let kept = ["local:new", "cluster:new"] + (0..<2_000).map { "key \($0)" }
        for key in kept { bed.set(key, 100) }
        bed.set("large", 100_000)
        let new = TestPool(
            limitBytes: 4 << 20, geometry: SegmentGeometry(segmentBytes: 32 << 10), shardCount: 2,
            isLasting: true)
        let (now, highest) = (bed.clock.now, bed.attributes().version)
        let keys = kept + ["large", "before all", "local:old", "cluster:old"]
        var found: [String] = []
        try repack(bed.pool, into: new, at: now) { store in
            for key in keys where store.peek(key, at: now) != nil { found.append(key) }
            let key = Array("cluster:a".utf8)
            let isFlushed = [2, 3].map { store.isFlushed(key.span.bytes, after: $0) }
            let (known, latest) = (store.lastingFlush, store.latestVersion)
            #expect(isFlushed == [true, false] && known == 3 && latest > highest)
        }
        #expect(found.sorted() == (kept + ["large"]).sorted())
    }
}
