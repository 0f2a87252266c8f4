import Primitives
import Testing

@Suite struct IntervalTests {
    private let now = Instant(nanoseconds: 5_000_000_000)

    @Test func instantsAndIntervalsAddUp() {
        let later = now + .milliseconds(1_500)
        #expect(later.nanoseconds == 6_500_000_000 && later - .seconds(1) / 2 * 3 == now)
        #expect((now - later).wholeMilliseconds == -1_500 && (later - now).wholeSeconds == 1)
        #expect(Interval(Duration.microseconds(7)) == .microseconds(7))
        #expect(now - .distantPast > .seconds(1 << 30))
    }

    @Test(arguments: [(-1, 0), (0, 0), (1, 1), (1_000_000, 1), (1_000_001, 2), (1 << 40, 100)])
    func aSleepNeverEndsBeforeItsDeadline(nanoseconds: Int64, sleep: Int64) {
        let deadline = now + Interval(nanoseconds: nanoseconds)
        #expect(now.milliseconds(until: deadline, longest: 100) == sleep)
    }

    @Test func theDistantTimesDoNotOverflow() {
        #expect(now.milliseconds(until: .distantFuture, longest: 100) == 100)
        #expect(now.milliseconds(until: .distantPast, longest: 100) == 0)
    }
}
