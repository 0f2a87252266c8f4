// The pace at which a near node with full memory fetches new copies.
import Primitives
import Testing

@testable import Coherence

@Suite struct TurnoverTests {
    private var turnover = Turnover()
    private var now = 0.0

    /// Offers new copies to a full node of 12,000 for a minute, and returns the number fetched.
    ///
    /// Their keys have `reads` earlier reads.
    private mutating func offer(perSecond: Int, reads: Int) -> Int {
        (0..<600).reduce(0) { total, _ in
            let fetched = reads >= turnover.requiredReads ? perSecond / 10 : 0
            turnover.noteReplaced(fetched)
            now += 100
            turnover.review(copies: 12_000, at: at(now))
            return total + fetched
        }
    }

    @Test mutating func aSlowTurnoverDelaysNoCopy() {
        let fetched = offer(perSecond: 100, reads: 1)
        #expect(fetched == 6_000 && turnover.requiredReads == 1)
    }

    @Test(arguments: [1, 3])
    mutating func aFastTurnoverIsSlowedToThePeriod(reads: Int) {
        let fetched = offer(perSecond: 2_000, reads: reads)
        #expect((5_500...6_500).contains(fetched))
    }

    @Test mutating func aBurstIsForgottenWithinTheLeadLimit() {
        turnover.noteReplaced(.max)
        turnover.review(copies: 0, at: at(0))
        #expect(turnover.requiredReads > 3)
        turnover.review(copies: 12_000, at: at(0) + Turnover.leadLimit)
        #expect(turnover.requiredReads == 1)
    }
}
