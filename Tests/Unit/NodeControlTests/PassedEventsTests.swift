import Primitives
import Testing

@testable import NodeControl

struct PassedEventsTests {
    @Test func anHeirSkipsOnlyTheReplayedEventsThatItHasInherited() throws {
        var log = EventLog()
        log.add("n1 is dead", atUnixSeconds: 100, kind: .member)
        #expect(!log.hasInherited("n1 is dead", atUnixSeconds: 100))
        let passed = try PassedEvents(protobuf: PassedEvents(general: log.events).protobuf)
        let heir = EventLog(passed.general)
        #expect(
            heir.events.map { "\($0.unixSeconds) \($0.kind) \($0.text)" } == [
                "100 member n1 is dead"
            ])
        #expect(heir.hasInherited("n1 is dead", atUnixSeconds: 100))
        #expect(heir.hasInherited("an earlier event", atUnixSeconds: 99))
        #expect(!heir.hasInherited("an event during the restart", atUnixSeconds: 100))
    }
}
