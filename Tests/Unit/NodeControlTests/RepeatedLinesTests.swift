import Primitives
import Testing

@testable import NodeControl

@Suite struct RepeatedLinesTests {
    /// Lines of the log, and a way to add some.
    private struct Log {
        var lines = RepeatedLines()

        /// Returns how many of `count` equal lines are logged, a second apart.
        mutating func add(_ text: String, _ count: Int = 1, at second: Int) -> Int {
            var logged = 0
            for offset in 0..<count
            where lines.shouldLog(text, isWarning: true, at: Self.moment(second + offset)) {
                logged += 1
            }
            return logged
        }

        mutating func due(at second: Int) -> [String] {
            lines.takeDue(at: Self.moment(second)).map { "\($0.text) \($0.count)" }
        }

        static func moment(_ seconds: Int) -> Instant {
            Instant(nanoseconds: Int64(seconds) * 1_000_000_000)
        }
    }

    @Test("what repeats is said three times and then counted, a minute at a time")
    func counts() {
        var log = Log()
        var logged = [log.add("again", 30, at: 0), log.add("another", at: 30)]
        #expect(logged == [3, 1])
        var due = [log.due(at: 59), log.due(at: 60)]
        #expect(due == [[], ["again 27"]])
        logged = [log.add("again", at: 61)]
        due = [log.due(at: 120), log.due(at: 180)]
        #expect(logged == [0] && due == [["again 1"], []])
        logged = [log.add("again", at: 181)]
        #expect(logged == [1], "after a quiet minute it is news")
    }

    @Test("lines beyond the limit are all news")
    func isBounded() {
        var log = Log()
        for number in 0..<1_000 { _ = log.add("\(number)", at: 0) }
        let (logged, due) = (log.add("999", 9, at: 1), log.due(at: 60))
        #expect(logged == 9 && due.isEmpty)
    }
}
