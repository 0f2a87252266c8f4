// Rates of near nodes' reads and of the owners' waits.
import Coherence
import Primitives
import Testing

@testable import NodeViews

@Suite struct NearMeterTests {
    private func at(_ quarter: Int) -> Instant {
        Instant(nanoseconds: Int64(quarter) * 250_000_000)
    }

    @Test func ratesCoverTheLastFiveSeconds() {
        var (meter, totals) = (NearMeter(), NearMeter.Totals())
        totals.reads.memoryReads = 1e6
        meter.record(totals, at: at(0))
        #expect(meter.reads == NearLoad())
        for quarter in 1...40 {
            totals.reads.memoryReads += quarter <= 20 ? 1_000 : 10
            totals.reads.socketReads += 2
            totals.reads.forwardedReads += 3
            totals.reads.savedBytes += 100
            totals.reads.copies = quarter
            meter.record(totals, at: at(quarter))
        }
        let reads = meter.reads
        #expect([reads.memoryReads, reads.socketReads, reads.forwardedReads] == [40, 8, 12])
        #expect(reads.savedBytes == 400 && reads.copies == 40)
    }

    @Test func onlyTheHoldersThatDelayedWritesMostAreReported() {
        var (meter, totals) = (NearMeter(), NearMeter.Totals())
        let idle = WriteWaits(holder: NodeID(0), writes: 9, nanoseconds: 1e12)
        totals.waits = [idle]
        meter.record(totals, at: at(0))
        totals.waits += (1...300).map {
            .init(holder: NodeID(UInt64($0)), writes: 2, nanoseconds: Double(2 * $0))
        }
        meter.record(totals, at: at(8))
        #expect(meter.waits.count == WriteWaits.limit)
        #expect(meter.waits.first == .init(holder: NodeID(300), writes: 1, nanoseconds: 300))
    }
}
