import CNear
import NearRegion
import Primitives
import Testing

@Suite struct RegionCountsTests {
    private func put(_ hash: UInt64, into counts: UnsafeMutableRawPointer) {
        let entry = near_add_relaxed(counts + Int(NEAR_COUNTS_TAIL), 1) % UInt64(NEAR_RING_ENTRIES)
        near_store_relaxed(counts + Int(NEAR_COUNTS_RING) + 8 * Int(entry), hash)
    }

    @Test func samplesAreTakenOnce() {
        let region = TestRegion()
        var counts = RegionCounts(writing: UInt(bitPattern: region.counts))
        var taken: [UInt64] = []
        for hash in 1...5 as ClosedRange<UInt64> { put(hash, into: region.counts) }
        #expect(counts.consumeSamples(limit: 100) { taken.append($0.value) } == 5)
        put(6, into: region.counts)
        #expect(counts.consumeSamples(limit: 100) { taken.append($0.value) } == 1)
        #expect(counts.consumeSamples(limit: 100) { taken.append($0.value) } == 0)
        #expect(taken == [1, 2, 3, 4, 5, 6])
    }

    @Test func ofTooManyTheNewestAreTaken() {
        let region = TestRegion()
        var counts = RegionCounts(writing: UInt(bitPattern: region.counts))
        for hash in 1...100_000 as ClosedRange<UInt64> { put(hash, into: region.counts) }
        var taken: [UInt64] = []
        #expect(
            counts.consumeSamples(limit: 3) { taken.append($0.value) } == RegionCounts.ringCount)
        #expect(taken == [99_998, 99_999, 100_000])
    }

    /// Programs may write any value, so the derived counts must stay within bounds.
    @Test(arguments: [0, 1, 5, 1 << 40, .max] as [UInt64])
    func rubbishIsBounded(tail: UInt64) {
        let region = TestRegion()
        var counts = RegionCounts(writing: UInt(bitPattern: region.counts))
        put(1, into: region.counts)
        _ = counts.consumeSamples(limit: 1) { _ in }
        near_store_relaxed(region.counts + Int(NEAR_COUNTS_TAIL), tail)
        near_store_relaxed(region.counts + Int(NEAR_COUNTS_PERIOD), .max)
        var calls = 0
        #expect(counts.consumeSamples(limit: 1_000) { _ in calls += 1 } <= RegionCounts.ringCount)
        #expect(calls <= 1_000)
        #expect(counts.period == 1)
    }

    @Test func theSamplingPeriodFollowsTheReads() {
        var period = 1
        for (rate, expected) in [
            (0, 1), (60_000, 1), (60_001, 2), (1_000_000, 32), (900_000, 32), (300_000, 8),
            (1e12, 1_024), (0, 1),
        ] {
            period = RegionCounts.period(forReadsPerSecond: rate, now: period)
            #expect(period == expected, "\(rate) reads a second")
        }
        let region = TestRegion()
        var counts = RegionCounts(writing: UInt(bitPattern: region.counts))
        counts.setPeriod(5_000)
        #expect(near_load_relaxed(region.counts + Int(NEAR_COUNTS_PERIOD)) == 1_024)
    }
}
