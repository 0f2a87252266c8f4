// Segments that were saved to a disk and come back one by one, while the store is used.
import Glibc
import Primitives
import Synchronization
import Testing

@testable import Storage

struct SavedSegmentTests {
    /// Copies all segments of a pool to another one; returns how they arrive.
    private func bring(_ old: TestPool, to new: TestPool, _ remains: inout InheritedSegments)
        -> [Arrival]
    {
        guard let source = old.lasting, let target = new.lasting else { return [] }
        let size = old.geometry.slotBytes
        var arrivals: [Arrival] = []
        let infos = source.start + UInt(source.shape.infos)
        let saved = SavedSegment.all(infos: infos, shape: source.shape, slotEnd: old.slotCount + 1)
        for (segment, slot) in saved {
            guard let first = new.acquire(segment.slotCount, shard: 0) else { continue }
            let place = (
                from: source.start + UInt(source.shape.segments + slot * size),
                to: target.start + UInt(target.shape.segments + Int(first) * size)
            )
            guard let from = UnsafeRawPointer(bitPattern: place.from),
                let to = UnsafeMutableRawPointer(bitPattern: place.to)
            else { continue }
            memcpy(to, from, segment.usedBytes)
            remains.expect(segment)
            segment.enter(at: first, infos: target.start + UInt(target.shape.infos))
            arrivals.append(.segment(first))
        }
        return arrivals
    }

    @Test("what arrives is found, and nothing of it counts where a part is damaged")
    func arrivals() throws {
        for outcome in [Arrival.over, .damaged] {
            var bed = StoreBed(limitBytes: 4 << 20, isLasting: true)
            for number in 0..<2_000 { bed.set("key \(number)", 100) }
            bed.set("large", 100_000)
            let (copy, now) = (bed.pool.another(), bed.clock.now)
            // Make the slot numbers differ from the saved ones.
            let spare = copy.pool.withLock { $0.acquire(19, shard: 0) }
            var remains = InheritedSegments()
            let arrivals = bring(bed.pool, to: copy, &remains)
            #expect(arrivals.count > 6)
            if let spare { copy.pool.withLock { $0.release(spare, count: 19, shard: 0) } }
            var store = copy.makeStore()
            store.reopen(remains)
            // No segment has arrived yet, so the store reports that it has no work.
            let (hasWork, isReopening) = (store.maintain(at: now), store.isReopening)
            #expect(!hasWork && isReopening)
            let version = Version(value: store.latestVersion.value + 1)
            try store.set(
                Array("key 5".utf8), [1], ItemAttributes(version: version), at: now)
            let changed = Array("key 5".utf8)
            store.noteChange(changed.span.bytes, KeyHash(of: changed.span.bytes))
            copy.arrivals.withLock { $0 = arrivals + [outcome] }
            while store.isReopening { _ = store.maintain(at: now) }
            while store.maintain(at: now) {}
            let found = (0..<2_000).count {
                store.peek("key \($0)", at: now) != nil
            }
            let (new, large) = (
                store.value(Array("key 5".utf8), at: now),
                store.value(Array("large".utf8), at: now)
            )
            #expect(new == [1])
            #expect(found == (outcome == .over ? 2_000 : 1))
            #expect(large?.count == (outcome == .over ? 100_000 : nil))
            store.checkInvariants(pool: copy)
        }
    }

    @Test("memory full of what has just arrived has room for what clients store")
    func room() throws {
        var bed = StoreBed(limitBytes: 4 << 20, isLasting: true)
        for number in 0..<2_000 { bed.set("key \(number)", 100) }
        let (copy, now) = (bed.pool.another(), bed.clock.now)
        var remains = InheritedSegments()
        let arrivals = bring(bed.pool, to: copy, &remains)
        // Other shards have the rest.
        while copy.acquire(16, shard: 0) != nil {}
        var store = copy.makeStore()
        store.reopen(remains)
        copy.arrivals.withLock { $0 = arrivals }
        let version = Version(value: store.latestVersion.value + 1)
        try store.set(Array("new".utf8), [1], ItemAttributes(version: version), at: now)
        let value = store.value(Array("new".utf8), at: now)
        #expect(value == [1])
        #expect(copy.arrivals.withLock { $0.count } >= arrivals.count - 3)
        store.checkInvariants()
    }

    @Test("a store that drops what it has not found wants no more, and says so")
    func refusal() {
        var bed = StoreBed(limitBytes: 4 << 20, isLasting: true)
        for number in 0..<2_000 { bed.set("key \(number)", 100) }
        let copy = bed.pool.another()
        var remains = InheritedSegments()
        _ = bring(bed.pool, to: copy, &remains)
        var store = copy.makeStore()
        store.reopen(remains)
        var hash = SeededGenerator(seed: 1)
        for _ in 0..<KeyFilter.bitCount { store.noteChange(RawSpan(), KeyHash(value: hash.next())) }
        while store.stepReopening(at: bed.clock.now) {}
        let isReopening = store.isReopening
        #expect(!isReopening)
        #expect(copy.refusals.load(ordering: .relaxed) == 1)
    }
}
