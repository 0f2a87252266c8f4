// Records of removed items, kept to count the reads that come too late.
import Storage
import Testing

struct EndedItemTests {
    /// Counts the keys that are reported with this `absence`.
    private func count(
        _ keys: Range<Int>, _ absence: Absence, in bed: inout StoreBed
    ) -> Int {
        var count = 0
        for key in keys where bed.absence("key \(key)") == absence { count += 1 }
        return count
    }

    @Test("the first to ask for an item that has ended is told so, before and after it is freed")
    func tellsOnce() {
        var bed = StoreBed(limitBytes: 8 << 20)
        for _ in 0..<3 {
            for number in 0..<2_000 { bed.set("key \(number)", 100, seconds: 10) }
            bed.clock.advance(seconds: 11)
            for keys in [0..<1_000, 1_000..<2_000] {
                let late = count(keys, .expired, in: &bed)
                #expect(late > 950, "\(late) of 1000")
                let later = count(keys, .unknown, in: &bed)
                #expect(later == 1_000)
                bed.store.checkInvariants(pool: bed.pool)
                while bed.store.maintain(at: bed.clock.now) {}
                #expect(bed.store.statistics.items == 0)
            }
        }
        let strangers = count(10_000..<110_000, .unknown, in: &bed)
        #expect(strangers == 100_000)
    }

    @Test("an item that is stored again has not ended")
    func storedAgain() {
        var bed = StoreBed(limitBytes: 8 << 20)
        bed.set("key 1", 100, seconds: 10)
        bed.clock.advance(seconds: 11)
        while bed.store.maintain(at: bed.clock.now) {}
        bed.set("key 1", 100)
        let found = bed.count("key 1")
        #expect(found == 100)
        if let item = bed.store.item(Array("key 1".utf8), at: bed.clock.now) {
            bed.store.remove(item)
        }
        let absence = bed.absence("key 1")
        #expect(absence == .unknown)
    }

    @Test("flushed items are told from ended ones")
    func flushed() {
        var bed = StoreBed(limitBytes: 8 << 20)
        for number in 0..<1_000 { bed.set("key \(number)", 100) }
        bed.store.minVersion = bed.attributes().version
        let seen = count(0..<500, .flushed, in: &bed)
        #expect(seen == 500)
        while bed.store.maintain(at: bed.clock.now) {}
        let traced = count(500..<1_000, .flushed, in: &bed)
        #expect(traced > 450, "\(traced) of 500")
    }
}
