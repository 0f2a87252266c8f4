// Commands on an owner's shard that must wait, or need not, because other nodes hold copies.
import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Storage
import Testing

@Suite struct HeldKeyTests {
    /// Returns a shard that stores `there` for 100 s and lacks `away`; both keys have holders.
    private static func held() -> (harness: ShardHarness, sessions: ReadSessions, cas: String) {
        let harness = ShardHarness()
        _ = harness.run("set there 0 100 1\r\n5\r\nset away 0 0 1\r\n1\r\n")
        let (sessions, session) = harness.sessions()
        for key in ["there", "away"] { _ = harness.answerFetch(key, sessions, session: session) }
        // A command that did not wait: the list of holders outlives the item.
        _ = harness.run("delete away\r\n")
        let reply = harness.run("gets there\r\n").split(separator: " ")
        let cas = reply[4].prefix { $0.isNumber }
        return (harness, sessions, String(cas))
    }

    @Test(
        "a command that would change a held key waits",
        arguments: [
            "set there 0 0 1\r\nx\r\n", "set away 0 0 1\r\nx\r\n", "add away 0 0 1\r\nx\r\n",
            "replace there 0 0 1\r\nx\r\n", "append there 0 0 1\r\nx\r\n",
            "prepend there 0 0 1\r\nx\r\n", "cas there 0 0 1 CAS\r\nx\r\n", "incr there 1\r\n",
            "decr there 1\r\n", "delete there\r\n", "touch there 99\r\n", "touch there -1\r\n",
            "gat 99 there\r\n", "gats 1 there\r\n", "ms there 1\r\nx\r\n",
            "ms away 1 ME\r\nx\r\n", "ms away 1 MA N0\r\nx\r\n", "ms there 1 CCAS\r\nx\r\n",
            "ms away 1\r\nx\r\n", "ms there 1 MP\r\nx\r\n", "ms there 1 MR\r\nx\r\n",
            "ms there 1 MA C0\r\nx\r\n", "ma there CCAS\r\n",
            "md there\r\n", "md away\r\n", "md there I\r\n", "ma there\r\n", "ma away N0\r\n",
            "mg there v T50\r\n", "mg away N30\r\n", "mg there R30\r\n",
            "mg there v E9\r\n", "set there 0 0 1 noreply\r\nx\r\n", "delete there noreply\r\n",
            // Copies outlive an item that its owner had no room for.
            "delete away\r\n", "replace away 0 0 1\r\nx\r\n", "append away 0 0 1\r\nx\r\n",
            "prepend away 0 0 1\r\nx\r\n", "cas away 0 0 1 CAS\r\nx\r\n", "incr away 1\r\n",
            "decr away 1\r\n", "touch away -1\r\n", "gat 5 away\r\n", "ms away 1 MA\r\nx\r\n",
            "ms away 1 MR\r\nx\r\n", "ms away 1 CCAS\r\nx\r\n", "ma away\r\n", "mg away T5\r\n",
        ])
    func waits(text: String) {
        let (harness, sessions, cas) = Self.held()
        let text = text.split(separator: "CAS", omittingEmptySubsequences: false)
            .joined(separator: cas)
        #expect(harness.waits(text, sessions) == true, "\(text)")
    }

    @Test(
        "a read, and a command that finds its condition unmet, is answered at once",
        arguments: [
            "get there\r\n", "gets there\r\n", "get away\r\n", "mg there v\r\n",
            "mg there v f c s t h l k q O1\r\n", "mg away v\r\n",
            "mg there v N30\r\n",
            "add there 0 0 1\r\nx\r\n", "cas there 0 0 1 999999\r\nx\r\n",
            "touch there 100\r\n", "touch there 101\r\n", "touch there 0\r\n",
            "gat 200 there\r\n", "gats 0 there\r\n", "me there\r\n",
            "ms there 1 ME\r\nx\r\n", "ms there 1 C999\r\nx\r\n", "ms there 1 MA C999\r\nx\r\n",
            "ma there C999\r\n", "mg there T101\r\n", "mg there f c T0\r\n",
        ])
    func isAnsweredAtOnce(text: String) {
        let (harness, sessions, cas) = Self.held()
        let text = text.split(separator: "CAS", omittingEmptySubsequences: false)
            .joined(separator: cas)
        #expect(harness.waits(text, sessions) == false, "\(text)")
    }

    @Test("nothing waits for a key that nobody holds, or holds no more")
    func waitsForHoldersOnly() {
        let (harness, sessions, _) = Self.held()
        #expect(harness.waits("set other 0 0 1\r\nx\r\n", sessions) == false)
        harness.advance(seconds: 0.5)
        #expect(harness.waits("delete there\r\n", sessions) == true)
        harness.advance(seconds: 0.1)
        #expect(harness.waits("delete there\r\n", sessions) == false)
        #expect(!harness.shard.rounds.isKept(hash("there")))
    }

    @Test("add on an item that has ended waits: copies may not have ended yet")
    func waitsForEndedItems() {
        let harness = ShardHarness()
        _ = harness.run("set brief 0 1 1\r\nx\r\n")
        harness.advance(seconds: 0.8)
        let (sessions, session) = harness.sessions()
        #expect(harness.answerFetch("brief", sessions, session: session) != nil)
        #expect(harness.waits("add brief 0 0 1\r\nx\r\n", sessions) == false)
        harness.advance(seconds: 0.4)
        #expect(harness.run("get brief\r\n") == "END\r\n")
        #expect(harness.waits("add brief 0 0 1\r\nx\r\n", sessions) == true)
        #expect(harness.waits("delete brief\r\n", sessions) == true)
    }

    @Test("a stub is held like any item: who would fill it waits, and a meta read of it, too")
    func waitsForStubs() {
        let (harness, sessions, _) = Self.held()
        // The fill lease is granted before the key has holders.
        _ = harness.run("mg away v N30\r\n")
        #expect(harness.waits("add away 0 0 1\r\nx\r\n", sessions) == true)
        #expect(harness.waits("mg away v\r\n", sessions) == true)
        #expect(harness.waits("get away\r\n", sessions) == false)
    }

    @Test("behind a command that waits all that may change the item waits, whatever it finds")
    func waitsBehindTheQueue() {
        let (harness, sessions, _) = Self.held()
        _ = harness.queue("delete there\r\n", key: "there")
        for text in [
            "add there 0 0 1\r\nx\r\n", "cas there 0 0 1 999999\r\nx\r\n", "touch there 200\r\n",
            "gat 200 there\r\n", "set there 0 0 1\r\nx\r\n", "mg there T9\r\n",
        ] {
            #expect(harness.waits(text, sessions) == true, "\(text)")
        }
        for text in ["get there\r\n", "gets there\r\n", "mg there v\r\n", "me there\r\n"] {
            #expect(harness.waits(text, sessions) == false, "\(text)")
        }
        #expect(harness.waits("add away 0 0 1\r\nx\r\n", sessions) == true)
        #expect(harness.waits("mg away v\r\n", sessions) == false)
    }

    @Test("queued commands run in their order, and conditions are judged at that time")
    func runsInOrder() {
        let (harness, _, _) = Self.held()
        var effects: [InvalidationRounds.Effect] = []
        for text in [
            "incr there 1\r\n", "delete there\r\n", "delete there\r\n",
            "add there 7 0 1\r\nx\r\n", "add there 0 0 1\r\ny\r\n", "gat 50 there\r\n",
            "replace there 0 0 2 noreply\r\nzz\r\n", "get there\r\n", "mg there v s\r\n",
            "append there 0 0 1\r\n!\r\n", "gats 9 there\r\n", "md there q\r\n",
            "touch there 5\r\n",
        ] {
            effects += harness.queue(text, key: "there")
        }
        #expect(effects.count == 1)
        // Until then readers see the old value.
        #expect(harness.run("get there\r\n") == "VALUE there 0 1\r\n5\r\nEND\r\n")
        let reply = harness.endRound("there", effects)
        let expected = """
            6
            DELETED
            NOT_FOUND
            STORED
            NOT_STORED
            VALUE there 7 1
            x
            END
            VALUE there 0 2
            zz
            END
            VA 2 s2
            zz
            STORED
            VALUE there 0 3 CAS
            zz!
            END
            NOT_FOUND

            """
        let lines = reply.split(separator: "\r\n", omittingEmptySubsequences: false).map {
            $0.hasPrefix("VALUE there 0 3 ") ? "VALUE there 0 3 CAS" : String($0)
        }
        #expect(lines.joined(separator: "\n") == expected)
        #expect(harness.run("get there\r\n") == "END\r\n")
    }

    @Test("a queued command finds the time of its run, not of its wait")
    func judgesTimeThen() {
        let (harness, _, _) = Self.held()
        let effects =
            harness.queue("replace there 0 0 1\r\nx\r\n", key: "there")
            + harness.queue("add there 0 10 1\r\nz\r\n", key: "there")
        harness.advance(seconds: 101)
        #expect(harness.endRound("there", effects) == "NOT_STORED\r\nSTORED\r\n")
        harness.advance(seconds: 9)
        #expect(harness.run("get there\r\n") == "VALUE there 0 1\r\nz\r\nEND\r\n")
        harness.advance(seconds: 2)
        #expect(harness.run("get there\r\n") == "END\r\n")
    }

    @Test(
        "keys whose holders have all run out make room for others, once a sweep has come by")
    func endedHoldersMakeRoom() {
        let harness = ShardHarness()
        let first = harness.sessions()
        for number in 0..<InvalidationRounds.keyLimit {
            _ = harness.run("set \(number) 0 0 1\r\nx\r\n")
            let item = harness.answerFetch("\(number)", first.sessions, session: first.session)
            #expect(item != nil)
        }
        _ = harness.run("set new 0 0 1\r\nx\r\n")
        #expect(harness.answerFetch("new", first.sessions, session: first.session) == nil)
        harness.advance(seconds: 1)
        let second = harness.sessions()
        harness.shard.rounds.sweep(first.sessions, at: harness.now.instant)
        #expect(harness.answerFetch("new", second.sessions, session: second.session) != nil)
    }

    @Test(
        "a key that is only read has no more holders than sessions that have not run out")
    func endedHoldersLeave() {
        let harness = ShardHarness()
        _ = harness.run("set k 0 0 1\r\nx\r\n")
        var sessions = ReadSessions(bootID: 1, at: Instant(nanoseconds: 0))
        for _ in 0..<10 {
            harness.advance(seconds: 1)
            let grant = sessions.renew(
                ShardHarness.holder, bootID: 1, session: 0, at: harness.now.instant,
                serveUntil: Instant(nanoseconds: .max / 2))
            let session = grant?.session ?? 0
            #expect(harness.answerFetch("k", sessions, session: session) != nil)
        }
        #expect(harness.shard.rounds.holderCount(hash("k")) == 1)
    }

    @Test(
        "commands that only read change nothing; all others may",
        arguments: [
            ("get a\r\n", false), ("gets a\r\n", false), ("gat 1 a\r\n", true),
            ("touch a 1\r\n", true), ("mg a v t h l\r\n", false), ("mg a N1\r\n", true),
            ("mg a R1\r\n", true), ("mg a T1\r\n", true), ("mg a E1\r\n", true),
            ("me a\r\n", false), ("ma a\r\n", true), ("md a\r\n", true), ("delete a\r\n", true),
        ])
    func knowsWhatChanges(text: String, mayChange: Bool) throws {
        let command = try #require(Self.parse(text))
        #expect(command.mayChangeItem == mayChange)
    }

    @Test(
        "copies answer get, gets and meta gets that change nothing and ask for no time of a read",
        arguments: [
            ("get a\r\n", true), ("gets a\r\n", true), ("mg a v f c s k O1 q\r\n", true),
            ("mg a\r\n", true), ("gat 1 a\r\n", false), ("gats 1 a\r\n", false),
            ("mg a v h\r\n", false), ("mg a v l\r\n", false), ("mg a N1\r\n", false),
            ("mg a v t\r\n", false), ("mg a R1\r\n", false), ("mg a T1\r\n", false),
            ("mg a E1\r\n", false),
            ("me a\r\n", false), ("delete a\r\n", false), ("incr a 1\r\n", false),
        ])
    func knowsWhatCopiesAnswer(text: String, isCopyRead: Bool) throws {
        let command = try #require(Self.parse(text))
        #expect(command.isCopyRead == isCopyRead)
        // A client that may fill the key reads it like others where there is a copy.
        #expect(command.isAnsweredByCopy == (isCopyRead || text == "mg a N1\r\n"))
    }

    private static func parse(_ text: String) -> Command? {
        let bytes = Array(text.utf8)
        var command = Command(verb: .quit, lineCount: 0)
        let parser = RequestParser(limits: ProtocolLimits(valueBytes: 1 << 20))
        let outcome = parser.parse(bytes.span.bytes, from: 0, into: &command)
        return outcome == .complete ? command : nil
    }
}
