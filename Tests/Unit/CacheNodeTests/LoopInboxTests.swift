@testable import CacheNode
import Coherence
import NodeControl
import NodeTransport
import Primitives
import Routing
import Testing

/// Tests the mailbox of a stalled event loop.
@Suite struct LoopInboxTests {
    @Test("news are dropped when many wait, what must not be lost never is")
    func newsAreBounded() throws {
        let inbox = try LoopInbox()
        for _ in 0..<1_000 {
            inbox.post(.broadcast([1]))
            inbox.post(.send([]))
        }
        #expect(inbox.takeAll().count == LoopInbox.updateLimit)
        for _ in 0..<1_000 { inbox.post(.router(.results([]))) }
        inbox.post(.broadcast([1]))
        inbox.post(.stop)
        #expect(inbox.takeAll().count == 1_001)
    }

    @Test("of what is said again and again the last word counts")
    func theLastWordCounts() throws {
        let inbox = try LoopInbox()
        for number in 0..<1_000 {
            inbox.post(.hotKeys(HotDirectory([])))
            inbox.post(.control(.suspect(NodeID(UInt64(number % 3)), number > 500)))
        }
        let left = inbox.takeAll()
        #expect(left.count == 4)
        for case .control(.suspect(_, let isSuspect)) in left { #expect(isSuspect) }
    }
}
