import Primitives
import Testing

@testable import Routing

@Suite struct IdleRenewalsTests {
    private var renewals = IdleRenewals()
    private var leaseEnd = Instant.distantPast

    /// Checks every 100 ms, and returns the times of the renewals; all times are milliseconds.
    private mutating func run(
        _ times: Range<Int64>, requests: UInt64 = 1, isAnswered: Bool = true, hearsAll: Bool = true
    ) -> [Int64] {
        stride(from: times.lowerBound, to: times.upperBound, by: 100).filter { time in
            let now = Instant(nanoseconds: time * 1_000_000)
            #expect(time == 0 || now < leaseEnd, "the serve lease has lapsed at \(time)")
            let wait = renewals.postponement(
                after: requests, leaseEnd: leaseEnd, hearsAllOwners: hearsAll, at: now)
            if wait == nil, isAnswered { leaseEnd = max(leaseEnd, now + renewals.leaseTime) }
            return wait == nil
        }
    }

    @Test("renewals slow down after five seconds without a request, until the next one")
    mutating func slowsDown() {
        _ = run(0..<4_800)
        let idle = run(4_800..<6_000)
        #expect(idle == [4_800, 4_900, 5_300, 5_700])
        let busy = run(6_000..<6_200, requests: 2)
        #expect(busy == [6_000, 6_100])
    }

    @Test("a dormant guest keeps its serve lease with a heartbeat, and wakes at a request")
    mutating func sleeps() {
        _ = run(0..<50_000)
        let dormant = run(50_000..<62_000)
        #expect(dormant == [53_300, 57_300, 61_300])
        let busy = run(62_000..<62_200, requests: 2)
        #expect(busy == [62_000, 62_100] && renewals.leaseTime == GuestMembership.leaseTime)
    }

    @Test("a dormant guest asks again soon if it has no answer, or misses an owner")
    mutating func retries() {
        _ = run(0..<53_000)
        let unanswered = run(53_000..<54_200, isAnswered: false)
        #expect(unanswered == [53_300, 53_700, 54_100])
        let unheard = run(54_200..<55_400, hearsAll: false)
        #expect(unheard == [54_500, 54_900, 55_300])
    }
}
