// Merging the nodes' hot-key reports, and the timeout for collecting them.
import Coherence
import NodeTransport
import Primitives
import Testing

@testable import NodeViews
@testable import HotKeys

@Suite struct HotKeyReportTests {
    private typealias Account = CoherenceMessage.Account
    private static let (one, two, three) = (NodeID(1), NodeID(2), NodeID(3))

    private static func account(
        operations: Double, _ keys: [(name: String, reads: Double, holders: [Double])],
        decisions: [Int64] = []
    ) -> CoherenceMessage.Account {
        var account = CoherenceMessage.Account(number: 1)
        account.load.operations = operations
        account.load.milliseconds = 1_000
        account.keys = keys.map { name, reads, holders in
            var key = CoherenceMessage.Account.Key(Array(name.utf8))
            (key.reads, key.state) = (reads, "hot")
            key.holders = holders.enumerated().map {
                .init(NodeID(UInt64($0.offset) + 5), reads: $0.element)
            }
            return key
        }
        account.decisions = decisions.map {
            .init(unixSeconds: $0, key: [1], action: "promote", copies: 2, reason: "\($0)")
        }
        return account
    }

    private static func picture(
        _ accounts: [(node: NodeID?, account: CoherenceMessage.Account?)], _ words: String = ""
    ) throws -> HotKeyReport {
        let read = HotKeyQuestion.read(words.split(separator: " ").map(String.init))
        return HotKeyReport(accounts, try #require(read.question)) {
            String(decoding: $0, as: UTF8.self)
        }
    }

    @Test("keys of all owners stand in one order, with shares of all operations")
    func merges() throws {
        let picture = try Self.picture([
            (Self.one, Self.account(operations: 600, [("a", 300, []), ("c", 100, [20, 30])])),
            (Self.two, Self.account(operations: 400, [("b", 200, [])])),
        ])
        #expect(picture.rows.map(\.name) == ["a", "b", "c"])
        #expect(picture.rows.map(\.owner) == [Self.one, Self.two, Self.one])
        #expect(picture.rows.map(\.share) == [0.3, 0.2, 0.1])
        #expect(picture.summary.total.operations == 1_000)
        #expect(picture.rows.map { $0.facts?.benefit } == [0, 0, 0.5])
        #expect(picture.silent.isEmpty)
    }

    @Test("the question is answered from all accounts: order, number, filter, groups")
    func answersTheQuestion() throws {
        let accounts: [(node: NodeID?, account: CoherenceMessage.Account?)] = [
            (Self.one, Self.account(operations: 600, [("x:a", 300, []), ("y:c", 100, [])])),
            (Self.two, Self.account(operations: 400, [("x:b", 200, [])])),
        ]
        #expect(try Self.picture(accounts, "n=2").rows.map(\.name) == ["x:a", "x:b"])
        #expect(try Self.picture(accounts, "filter=y").rows.map(\.name) == ["y:c"])
        let groups = try Self.picture(accounts, "group=x:*").rows
        #expect(groups.map(\.name) == ["x:*", "y:c"] && groups[0].rates.reads == 500)
        #expect(groups[0].owner == nil && groups[0].facts == nil && groups[0].keyCount == 2)
    }

    @Test("who has not answered is named, and the rest is shown")
    func namesTheSilent() throws {
        let picture = try Self.picture([
            (Self.one, Self.account(operations: 10, [("a", 5, [])])), (Self.two, nil),
        ])
        #expect(picture.silent == [Self.two] && picture.rows.count == 1)
        #expect(picture.nodes.map { $0.load?.operations } == [10, nil])
    }

    @Test("of two nodes that tell of a key the one that answers for it is believed")
    func believesTheBusier() throws {
        let picture = try Self.picture([
            (Self.one, Self.account(operations: 10, [("a", 1, [])])),
            (Self.two, Self.account(operations: 10, [("a", 5, [])])),
            (Self.three, Self.account(operations: 10, [("a", 2, [])])),
        ])
        #expect(picture.rows.map(\.owner) == [Self.two])
    }

    @Test("the last 20 decisions of all nodes, the newest first")
    func mergesDecisions() throws {
        let picture = try Self.picture([
            (Self.one, Self.account(operations: 1, [], decisions: Array((0..<15).reversed()))),
            (Self.two, Self.account(operations: 1, [], decisions: Array((5..<20).reversed()))),
        ])
        #expect(picture.events.count == 20)
        #expect(picture.events.first?.unixSeconds == 19 && picture.events.last?.unixSeconds == 7)
    }

    @Test("more reads by holders than in all are no benefit above one; no reads are none")
    func boundsBenefit() {
        let keys = Self.account(
            operations: 1, [("a", 10, [8, 8]), ("b", 0, [1]), ("c", 8, [2])]
        ).keys
        #expect(keys.map(\.benefit) == [1, 0, 0.25])
    }

    @Test("an account takes along no more keys than a frame holds that every node takes")
    func fits() {
        var account = Self.account(operations: 1, [])
        for number in 0..<1_024 {
            var key = CoherenceMessage.Account.Key([UInt8](repeating: 107, count: 250))
            (key.reads, key.state, key.since) = (Double(number) + 0.3, "write-hot", 1_795_744_880)
            (key.writes, key.hits, key.misses, key.bytes) = (0.3, 0.3, 0.3, 0.3)
            (key.error, key.clients, key.valueBytes, key.secondsLeft) = (0.3, .max, .max, .max)
            key.holders = [.init(NodeID(.max), reads: 0.3)]
            account.keys.append(key)
        }
        account.decisions = (0..<20).map { _ in
            .init(
                unixSeconds: 1_795_744_880, key: [UInt8](repeating: 107, count: 250),
                action: "hold-back", copies: 1_000,
                reason: String(repeating: "r", count: 120))
        }
        account.fit()
        #expect((100...200).contains(account.keys.count))
        #expect(account.keys.first?.reads == 0.3)
        let message = CoherenceMessage(sender: NodeID(1), body: .account(account))
        #expect(message.protobuf.count < 60 << 10)
        var short = Self.account(operations: 1, [("a", 1, [])])
        short.fit()
        #expect(short.keys.count == 1)
    }

    // MARK: Waiting

    @Test("a question is over when all have answered, or when its time is up")
    func waits() {
        var gatherings = ScatterGather()
        let start = Instant(nanoseconds: 1_000)
        let end = Instant(nanoseconds: 1_000 + ScatterGather.timeoutNanoseconds)
        let request = HotKeyRequest(.list(HotKeyQuestion()), loop: 0)
        let (first, second) = (gatherings.takeNumber(), gatherings.takeNumber())
        #expect(first != second && gatherings.deadline == nil)
        for number in [first, second] {
            gatherings.begin(
                request, number: number,
                [(Self.one, .init(number: number)), (Self.two, nil), (Self.three, nil)], at: start)
        }
        #expect(gatherings.deadline == end.nanoseconds)
        #expect(gatherings.takeFinished(at: start).isEmpty)
        gatherings.recordReply(.init(number: first), of: Self.two)
        // Answers to another request, or from a node that was not asked, are ignored.
        gatherings.recordReply(.init(number: 99), of: Self.three)
        gatherings.recordReply(.init(number: first), of: NodeID(77))
        #expect(gatherings.takeFinished(at: start).isEmpty)
        gatherings.recordReply(.init(number: first), of: Self.three)
        #expect(gatherings.takeFinished(at: start).map { $0.accounts.count } == [3])
        let late = gatherings.takeFinished(at: end)
        #expect(late.map { $0.accounts.map { $0.account == nil } } == [[false, true, true]])
        #expect(gatherings.takeFinished(at: end).isEmpty && gatherings.deadline == nil)
    }
}
