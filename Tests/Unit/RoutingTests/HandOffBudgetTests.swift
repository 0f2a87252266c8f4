import Primitives
import Testing

@testable import DataPlane
@testable import Routing

struct HandOffBudgetTests {
    private static let second: Int64 = 1_000_000_000

    /// Returns the share of one second that slices take in a loop that wakes after these pauses.
    private func share(pauses: [Int64]) -> Double {
        var (budget, now, worked, turn) = (HandOffBudget(), Self.second, Int64(0), 0)
        while now < 2 * Self.second {
            if budget.isDue(at: Instant(nanoseconds: now)) {
                budget.begin(at: Instant(nanoseconds: now))
                while budget.hasTime(at: Instant(nanoseconds: now)) {
                    now += 10_000
                    worked += 10_000
                }
                budget.end(at: Instant(nanoseconds: now))
            }
            now += pauses[turn % pauses.count]
            turn += 1
        }
        return Double(worked) / Double(Self.second)
    }

    @Test(
        "a busy loop, and one that only the target's replies and a timer wake, both use a sixth",
        arguments: [[5_000], [150_000, 1_060_000]] as [[Int64]])
    func usesItsShare(pauses: [Int64]) {
        #expect(abs(share(pauses: pauses) - 1.0 / 6) < 0.005)
    }

    /// Returns the microseconds after a whole slice until the next is due.
    private func pause(of budget: inout HandOffBudget, at now: inout Instant, served: UInt64) -> Int
    {
        budget.begin(at: now)
        now = now + HandOffBudget.slice
        budget.end(at: now, served: served)
        let pause = (0...).first { budget.isDue(at: now.advanced(by: .microseconds($0))) } ?? 0
        now = now.advanced(by: .microseconds(pause))
        return pause
    }

    @Test func thePauseFollowsTheRequestsAtBothEnds() {
        var (source, now) = (HandOffBudget(), Instant(nanoseconds: Self.second))
        source.skipPause(at: now)
        let pauses = [0, 5, 1_000, 1_000].map { pause(of: &source, at: &now, served: $0) }
        // The idle slice has earned its own length as credit.
        #expect(pauses == [0, 250 - 150, 750, 0] && source.isIdle)
        let answer = HandOffHeader(.applied, id: 1, stream: 0, of: 1, attempt: 1, number: 1)
        var target = HandOffBudget()
        var output = ByteWriter(capacity: 256)
        target.append(answer, as: .handOff, epoch: 1, served: 500, to: &output)
        let payload = Array(output.unsafeBytes[PeerFrame.headerBytes...])
        // An answer without its last byte counts as busy too.
        for bytes in [payload, payload.dropLast()] {
            source.hear(answer, in: bytes.span.bytes)
            let waited = pause(of: &source, at: &now, served: 1_000)
            #expect(waited > 500 && !source.isIdle)
        }
    }

    @Test func aLongPauseEarnsOnlyOneMoreSlice() {
        var (budget, now, slices) = (HandOffBudget(), Instant(nanoseconds: Self.second), 0)
        while budget.isDue(at: now) {
            budget.begin(at: now)
            now = now + HandOffBudget.slice
            budget.end(at: now)
            slices += 1
        }
        #expect(slices == 2)
    }

    @Test func messagesUseUpASliceThatTakesNoTime() {
        var (budget, now, messages) = (HandOffBudget(), Instant(nanoseconds: Self.second), 0)
        budget.skipPause(at: now)
        budget.begin(at: now)
        while budget.hasTime(at: now) {
            budget.charge(messageBytes: 200 << 10)
            messages += 1
        }
        budget.end(at: now)
        #expect(messages == 2)
        #expect(!budget.isDue(at: now.advanced(by: .microseconds(899))))
        #expect(budget.isDue(at: now.advanced(by: .microseconds(900))))
    }

    @Test func timeWithoutACPUDoesNotDelayTheNextSlice() {
        var (budget, start) = (HandOffBudget(), Instant(nanoseconds: Self.second))
        budget.skipPause(at: start)
        budget.begin(at: start)
        start = start.advanced(by: .milliseconds(80))
        budget.end(at: start)
        #expect(budget.isDue(at: start))
    }
}
