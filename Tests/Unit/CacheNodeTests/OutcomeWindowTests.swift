import Coherence
import Primitives
import Testing

@testable import CacheNode

@Suite struct OutcomeWindowTests {
    @Test func failuresCountForTenSecondsEvenWithoutFurtherRequests() {
        let start = Instant(nanoseconds: 0)
        var (window, totals) = (OutcomeWindow(), RequestOutcomes())
        totals.requests = 300
        window.record(totals, at: start)
        (totals.requests, totals.refused, totals.ownerless, totals.unanswered) = (400, 30, 15, 5)
        window.record(totals, at: start + .seconds(5))
        #expect(window.recent(at: start + .seconds(9)).failedShare == 0.125)
        #expect(window.recent(at: start + .seconds(14)).failedShare == 0.5)
        #expect(window.recent(at: start + .seconds(15)) == RequestOutcomes())
    }
}
