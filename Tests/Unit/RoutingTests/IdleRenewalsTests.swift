import Primitives
import Testing

@testable import Routing

@Suite struct IdleRenewalsTests {
    @Test("renewals slow down after five seconds without a request, until the next one")
    func slowsDown() {
        var renewals = IdleRenewals()
        let calls: [(requests: UInt64, milliseconds: Int64)] = [
            (1, 0), (1, 4_800), (1, 4_900), (1, 5_100), (1, 5_300), (1, 5_400), (2, 5_500),
        ]
        let waits = calls.map { call in
            let now = Instant(nanoseconds: call.milliseconds * 1_000_000)
            let end = renewals.postponement(after: call.requests, at: now)
            return end.map { $0.nanoseconds / 1_000_000 }
        }
        #expect(waits == [nil, nil, nil, 5_300, nil, 5_700, nil])
    }
}
