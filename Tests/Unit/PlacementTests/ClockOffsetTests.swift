// The estimate of how far another node's clock is ahead: it is never too high, whatever the two
// clocks do.
import Primitives
import Testing

@testable import Placement

private func at(milliseconds: Int64) -> Instant {
    Instant(nanoseconds: milliseconds * 1_000_000)
}

@Suite struct ClockDistanceTests {
    /// A clock comparison at 10,000 ms and an optional later one (reading, time sent, time
    /// received), in milliseconds.
    struct Case {
        var said: Int64 = 50_000
        var later: (said: Int64, question: Int64, heard: Int64)?
        var asked: Int64
        var least: Int64
    }

    @Test(arguments: [
        // Right after the comparison, the estimate is the peer's reading.
        Case(asked: 10_000, least: 50_000),
        // 2 % of the time since then is taken off.
        Case(asked: 11_000, least: 50_980),
        Case(asked: 20_000, least: 59_800),
        // The same margin applies before the comparison.
        Case(asked: 9_000, least: 48_980),
        // The other's clock is behind.
        Case(said: 2_000, asked: 11_000, least: 2_980),
        // An answer that was in flight for 300 ms gives a weaker bound than the current one.
        Case(later: (50_200, 10_190, 10_500), asked: 11_000, least: 50_980),
        // So does an answer that was in flight for 5 s.
        Case(later: (51_000, 11_000, 16_000), asked: 16_000, least: 55_880),
        // An answer whose delay is less than the possible drift gives a better bound.
        Case(later: (50_495, 10_490, 10_500), asked: 11_000, least: 50_985),
        // The other's clock has leapt ahead.
        Case(later: (58_000, 10_490, 10_500), asked: 10_500, least: 58_000),
        // This node's clock has jumped ahead, or the peer was paused along with its clock.
        Case(later: (50_100, 12_990, 13_000), asked: 13_000, least: 50_100),
    ])
    func theOthersClockShowsAtLeast(_ test: Case) {
        var distance = ClockOffset(at(milliseconds: test.said), at: at(milliseconds: 10_000))
        if let later = test.later {
            distance.compare(
                at(milliseconds: later.said), askedAt: at(milliseconds: later.question),
                at: at(milliseconds: later.heard))
        }
        let least = distance.reading(at: at(milliseconds: test.asked)).nanoseconds
        #expect(abs(least - at(milliseconds: test.least).nanoseconds) < 1_000)
        #expect(least <= at(milliseconds: test.least).nanoseconds)
    }

    /// Each clock drifts by up to 1 %, and answers are in flight for up to a second.
    @Test func theTruthIsNeverOverestimated() {
        var random = SeededGenerator(seed: 5)
        for _ in 0..<200 {
            let own = Int64.random(in: 990...1_010, using: &random)
            let other = Int64.random(in: 990...1_010, using: &random)
            let offset = Int64.random(in: -1_000_000...1_000_000, using: &random)
            // Clocks in microseconds by true milliseconds.
            func mine(_ time: Int64) -> Instant { Instant(nanoseconds: time * own * 1_000) }
            func yours(_ time: Int64) -> Instant {
                Instant(nanoseconds: (time * other + offset) * 1_000)
            }
            var time: Int64 = 1_000
            var distance = ClockOffset(yours(990), at: mine(time))
            var best = Int64.max
            for _ in 0..<200 {
                time += Int64.random(in: 0...2_000, using: &random)
                let said = time - Int64.random(in: 0...1_000, using: &random)
                let question = said - Int64.random(in: 0...1_000, using: &random)
                distance.compare(yours(said), askedAt: mine(question), at: mine(time))
                let later = time + Int64.random(in: 0...10_000, using: &random)
                let error =
                    yours(later).nanoseconds - distance.reading(at: mine(later)).nanoseconds
                #expect(error >= 0)
                best = min(best, error)
            }
            #expect(best < 100_000_000, "a guess that is always low is of no use")
        }
    }

    @Test func theOtherIsAskedAfterFiveSilentSeconds() {
        var distance = ClockOffset(at(milliseconds: 7), at: at(milliseconds: 1_000))
        #expect(!distance.needsRefresh(at: at(milliseconds: 5_999)))
        #expect(distance.needsRefresh(at: at(milliseconds: 6_000)))
        distance.compare(
            at(milliseconds: 5_007), askedAt: at(milliseconds: 6_000), at: at(milliseconds: 6_000))
        #expect(!distance.needsRefresh(at: at(milliseconds: 6_000)))
    }

    /// The reading of another node may be any number.
    @Test(arguments: [Int64.min, -1, 0, .max])
    func nonsenseStopsNobody(_ said: Int64) {
        var distance = ClockOffset(Instant(nanoseconds: said), at: at(milliseconds: 1_000))
        distance.compare(
            Instant(nanoseconds: ~said), askedAt: at(milliseconds: 1_000),
            at: at(milliseconds: 1_001))
        _ = distance.reading(at: at(milliseconds: 2_000))
    }
}
