import Testing

@testable import CacheNode

/// Tests the coarse Prometheus histograms derived from the event loops' fine ones.
struct LatencyMetricTests {
    /// A histogram with these latencies, in nanoseconds.
    private func samples(of latencies: [UInt64]) -> [Metric.Sample] {
        var buckets = [UInt64](repeating: 0, count: LoopCounters.histogramWords)
        for latency in latencies { buckets[LoopCounters.bucket(latency)] += 1 }
        return LatencyCounts(buckets: buckets).samples(labels: [("command", "get")])
    }

    private func count(_ samples: [Metric.Sample], upTo bound: String) -> Double? {
        samples.first { $0.labels.contains { $0 == ("le", bound) } }?.value
    }

    @Test("each latency is counted from the first bound above it on")
    func countsUpToBounds() {
        let found = samples(of: [1, 1023, 1024, 2047, 2048, 1 << 29, 1 << 30, 1 << 35])
        #expect(count(found, upTo: "0.000001024") == 2)
        #expect(count(found, upTo: "0.000002048") == 4)
        #expect(count(found, upTo: "0.000004096") == 5)
        #expect(count(found, upTo: "0.536870912") == 5)
        #expect(count(found, upTo: "1.073741824") == 6)
        #expect(count(found, upTo: "+Inf") == 8)
        #expect(found.last?.suffix == "_count" && found.last?.value == 8)
    }

    @Test("the sum is off by at most a thirty-second")
    func addsUp() throws {
        let latencies: [UInt64] = [15, 900, 40_000, 1_234_567, 800_000_000]
        let sum = try #require(samples(of: latencies).first { $0.suffix == "_sum" }?.value)
        let exact = Double(latencies.reduce(0, +)) / 1e9
        #expect(abs(sum - exact) <= exact / 32)
    }
}
