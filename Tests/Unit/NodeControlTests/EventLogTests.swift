import Coherence
import Testing

@testable import NodeControl

@Suite struct EventLogTests {
    @Test("the last 256 events are kept")
    func isBounded() {
        var log = EventLog()
        for number in 0..<300 {
            log.add("\(number)", atUnixSeconds: Int64(number), kind: .member)
        }
        #expect(log.events.count == 256)
        #expect(log.events.first?.text == "44" && log.events.last?.text == "299")
    }

    @Test("two logs make one, in order of time")
    func merges() {
        var (one, other) = (EventLog(), EventLog())
        for second in [1, 3, 3, 7] {
            one.add("a\(second)", atUnixSeconds: Int64(second), kind: .member)
        }
        for second in [0, 3, 9] {
            other.add("b\(second)", atUnixSeconds: Int64(second), kind: .member)
        }
        let texts = one.merged(with: [other, EventLog()]).map(\.text)
        #expect(texts == ["b0", "a1", "a3", "a3", "b3", "a7", "b9"])
    }

    @Test(
        "a decision reads as a sentence",
        arguments: [
            ("promote", 3, true, "n1: promote k, copies on 2 other nodes (why)"),
            ("promote", 2, true, "n1: promote k, copies on 1 other node (why)"),
            ("promote", 2, false, "n1 would promote k, copies on 1 other node (why)"),
            ("demote", 1, true, "n1: demote k, no copies (why)"),
            ("hold-back", 1, true, "n1: hold-back k, no copies (why)"),
        ])
    func saysDecisions(action: String, copies: Int, isActedOn: Bool, text: String) {
        let decision = CoherenceMessage.Decision(
            unixSeconds: 0, key: [107], action: action, copies: copies, reason: "why")
        #expect(decision.text(owner: "n1", key: "k", isActedOn: isActedOn) == text)
    }
}
