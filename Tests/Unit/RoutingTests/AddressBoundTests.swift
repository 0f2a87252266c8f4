import DataPlane
import Placement
import Primitives
import Testing

@testable import Routing

/// Commands on a value that is older than the reopening of an address.
@Suite final class AddressBoundTests {
    private let bench: Bench
    private let key: String
    private let client, link: ConnectionNumber

    init() throws {
        bench = try Bench()
        key = try bench.key(of: 0)
        (client, link) = (bench.connect(), bench.connect(isPeer: true))
        bench.router.adopt(epoch: 1)
        _ = bench.run("set \(key) 0 0 1\r\n7\r\n", of: client)
    }

    private func reopen(_ member: Int, adopts: Bool = true) throws {
        let next = try bench.table.topology.inNextEpoch()
        try bench.install(next.hidingOlderValues(at: Bench.member(member).id))
        if adopts { bench.router.adopt(epoch: next.epoch) }
    }

    /// Returns the reply to a command of this node's client, or of another member's.
    private func ask(_ text: String, through member: Int = 0) -> String {
        if member != 0 {
            bench.router.beginRequest(
                1, of: Bench.member(member).id, deadline: bench.now, isUnordered: false,
                into: &bench.reply)
            bench.reply.removeAll()
        }
        _ = bench.place(text.replacing("KEY", with: key), of: member == 0 ? client : link)
        _ = bench.withCommand(text.replacing("KEY", with: key)) {
            bench.submit($0, of: member == 0 ? client : link)
        }
        defer { bench.reply.removeAll() }
        return String(decoding: bench.reply.bytes.unsafeBytes, as: UTF8.self)
    }

    @Test(arguments: [0, 1])
    func aReadHidesTheValueAndLeavesItToOtherAddresses(member: Int) throws {
        try reopen(member)
        #expect(ask("mg KEY v\r\n", through: member) == "EN\r\n")
        #expect(ask("mg KEY v\r\n", through: 2) == "VA 1\r\n7\r\n")
        #expect(ask("set KEY 0 0 1\r\n8\r\n", through: 2) == "STORED\r\n")
        #expect(ask("mg KEY v\r\n", through: member) == "VA 1\r\n8\r\n")
    }

    @Test(arguments: [
        ("delete KEY\r\n", "NOT_FOUND\r\n"), ("incr KEY 1\r\n", "NOT_FOUND\r\n"),
        ("touch KEY 5\r\n", "NOT_FOUND\r\n"), ("md KEY I\r\n", "NF\r\n"),
        ("add KEY 0 0 1\r\n8\r\n", "STORED\r\n"), ("append KEY 0 0 1\r\n8\r\n", "NOT_STORED\r\n"),
    ])
    func aChangeFindsNothingAndEndsTheValueEverywhere(_ text: String, _ reply: String) throws {
        try reopen(1)
        #expect(ask(text, through: 1) == reply)
        #expect(ask("mg KEY v\r\n") == (reply == "STORED\r\n" ? "VA 1\r\n8\r\n" : "EN\r\n"))
    }

    @Test func aCommandThatWaitsForCopiesKeepsItsBound() throws {
        bench.host.lend(key, at: bench.now)
        try reopen(0)
        #expect(ask("incr KEY 1\r\n") == "")
        try bench.acknowledgeInvalidations()
        #expect(bench.deliver(client) == "NOT_FOUND\r\n")
    }

    @Test func aLoopsOwnCopyIsHiddenToo() throws {
        func read() -> String? {
            bench.withCommand("mg \(key) v\r\n") { bench.readHot($0, of: client) }
        }
        #expect(read() == "VA 1\r\n7\r\n")
        try reopen(0)
        #expect(read() == nil)
    }

    @Test func aForwardedWriteIsRetriedUntilItsVersionWouldBeVisible() throws {
        try reopen(1, adopts: false)
        #expect(ask("set KEY 0 0 1\r\n8\r\n", through: 1) == "")
        #expect(bench.router.served?.refusal == .unsettled)
        bench.router.adopt(epoch: bench.table.epoch)
        #expect(ask("set KEY 0 0 1\r\n8\r\n", through: 1) == "STORED\r\n")
        #expect(ask("mg KEY v\r\n", through: 1) == "VA 1\r\n8\r\n")
    }

    @Test func aClientThatReturnsAfterASecondOutageFindsNothingFromBeforeIt() throws {
        try reopen(0)
        #expect(ask("set KEY 0 0 1\r\n8\r\n", through: 1) == "STORED\r\n")
        #expect(ask("mg another-application v\r\n") == "EN\r\n")
        try reopen(1)
        #expect(ask("mg KEY v\r\n") == "EN\r\n")
        #expect(bench.withCommand("mg \(key) v\r\n") { bench.readHot($0, of: client) } == nil)
        #expect(ask("mg KEY v\r\n", through: 2) == "VA 1\r\n8\r\n")
        #expect(ask("add KEY 0 0 1\r\n9\r\n") == "STORED\r\n")
        #expect(ask("mg KEY v\r\n") == "VA 1\r\n9\r\n")
    }

    @Test func aClientThatHasReturnedLosesNothingToALaterOutageOnAnyLoop() throws {
        try reopen(0)
        #expect(ask("set KEY 0 0 1\r\n8\r\n") == "STORED\r\n")
        try reopen(1)
        #expect(ask("mg KEY v\r\n") == "VA 1\r\n8\r\n")
        bench.router.resetGroupBounds()
        #expect(ask("mg KEY v\r\n") == "VA 1\r\n8\r\n")
    }

    @Test func aFirstWriteStaysVisibleIfItsShardLagsBehindTheNewestBound() throws {
        try reopen(0)
        try reopen(1, adopts: false)
        #expect(ask("set KEY 0 0 1\r\n8\r\n") == "STORED\r\n")
        bench.router.adopt(epoch: bench.table.epoch)
        #expect(ask("mg KEY v\r\n") == "VA 1\r\n8\r\n")
    }

    @Test func keepEndsTheBoundsOfGroups() throws {
        try reopen(0)
        try reopen(1)
        #expect(ask("mg KEY v\r\n") == "EN\r\n")
        try bench.install(AfterOutage.keep.applied(to: bench.table.topology))
        #expect(ask("mg KEY v\r\n") == "VA 1\r\n7\r\n")
    }

    @Test func anHeirKeepsTheBoundsOfTheGroups() throws {
        var groups = GroupBounds()
        #expect([5, 4].map { groups.noteRequest(0, own: $0, newest: 6) } == [6, 4])
        var heir = try GroupBounds(protobuf: groups.protobuf)
        #expect([0, 1].map { heir.noteRequest($0, own: 5, newest: 9) } == [6, 9])
    }

    @Test func boundsSurviveTheWireAndEndWithKeep() throws {
        try reopen(1)
        let topology = try Topology(protobuf: bench.table.topology.protobuf)
        #expect(topology.addressBounds.epoch(of: Bench.member(1).id) == 2)
        #expect(try AfterOutage.forget.applied(to: topology).addressBounds.newest == 2)
        #expect(try AfterOutage.keep.applied(to: topology).addressBounds.newest == 0)
    }

    @Test func onlyTheBoundsOfFormerMembersAreDropped() throws {
        try reopen(1)
        let crowded = (1...AddressBounds.limit).reduce(bench.table.topology) {
            $0.hidingOlderValues(at: NodeID(UInt64($1)))
        }
        let nodes = [Bench.member(1).id, NodeID(1), NodeID(2)]
        #expect(nodes.map(crowded.addressBounds.epoch(of:)) == [2, 0, 2])
    }
}
