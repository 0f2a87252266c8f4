import Placement
import Primitives
import SWIM
import Testing

@testable import ControlPlane

/// Tests the moments at which a cluster discards the items of a client address.
@Suite struct DiscardingTests {
    private let seeds = Start.join(["a:21211"])

    private func formed(
        _ setting: AfterOutage = .auto, _ kind: RingSettings.Kind = .ketama
    ) throws -> TestNodes {
        var (cluster, ring) = (TestNodes(), RingSettings(kind))
        ring.afterOutage = setting
        try cluster.start("a", .found(ring))
        for name in ["b", "c"] { try cluster.start(name, seeds) }
        cluster.run(milliseconds: 2_000)
        try #require(cluster.members("c") == ["a", "b", "c"] && cluster.leader == "a")
        return cluster
    }

    /// Returns the discardings so far, as `name closes` or `name opens`.
    private func moments(_ cluster: TestNodes) -> [String] {
        cluster["a"].events.compactMap { event in
            guard case .tableChanged(_, .discardItems(let address, _, _)) = event else {
                return nil
            }
            return "\(address.member.name) \(address.isOpen ? "opens" : "closes")"
        }
    }

    @Test(arguments: [true, false])
    func anAddressDiscardsWhenItClosesAndWhenItReopens(isOrderly: Bool) throws {
        var cluster = try formed()
        if isOrderly { cluster.step(.leave, on: "c") } else { cluster.nodes["c"] = nil }
        cluster.run(milliseconds: 8_000)
        #expect(moments(cluster) == ["c closes"])
        try cluster.start("c", seeds, bootID: 2)
        #expect(cluster["c"].lease.isReopening)
        cluster.run(milliseconds: 4_000)
        #expect(moments(cluster) == ["c closes", "c opens"])
        #expect(cluster.members("c") == ["a", "b", "c"] && !cluster["c"].lease.isReopening)
        #expect(cluster["a"].instance.state.addresses.entries.isEmpty)
    }

    @Test func aQuickRestartAnswersOnceItHasDiscardedAndBeforeItIsAdmitted() throws {
        var cluster = try formed()
        try cluster.start("c", seeds, bootID: 2, heirOf: 1)
        for _ in 0..<1_000 where cluster["c"].lease.isReopening { cluster.run(milliseconds: 1) }
        #expect(moments(cluster) == ["c opens"] && !cluster["c"].lease.isReopening)
        #expect(cluster["c"].installed?.lists(Member.id(ofName: "c"), bootID: 1) == true)
    }

    @Test(arguments: ClientRouting.allCases, [true, false])
    func anAddressHidesOlderValuesFromClientsThatDropWrites(
        routing: ClientRouting, hasClients: Bool
    ) throws {
        var (cluster, ring) = (TestNodes(), RingSettings(followMode: .observe))
        (cluster.settings.protocolVersion, ring.afterOutage) = (AddressBounds.guestVersion, .auto)
        try cluster.start("a", .found(ring))
        for name in ["b", "c"] { try cluster.start(name, seeds) }
        cluster.run(milliseconds: 2_000)
        cluster.step(.request(.clientRouting(routing), ticket: 1), on: "a")
        cluster.step(.clientWrote, on: hasClients ? "c" : "b")
        cluster.run(milliseconds: 500)
        try cluster.start("c", seeds, bootID: 2, heirOf: 1)
        for _ in 0..<5_000 where cluster["c"].lease.isReopening { cluster.run(milliseconds: 1) }
        let bound = cluster["c"].installed?.addressBounds.epoch(of: Member.id(ofName: "c"))
        let hides = routing == .byKey || hasClients && routing != .anyNode
        #expect(!cluster["c"].lease.isReopening && (bound != 0) == hides)
        cluster.run(milliseconds: 4_000)
        cluster.step(.request(.followMode(.off), ticket: 2), on: "a")
        cluster.run(milliseconds: 500)
        #expect(cluster["b"].instance.state.addresses.routing == .unknown)
    }

    /// Returns the number of times that a node has seen all items discarded.
    private func totalLosses(_ node: TestNode) -> Int {
        node.events.count { event in
            guard case .tableChanged(_, .discardAll(_, let returned)) = event else { return false }
            return !returned.isEmpty
        }
    }

    @Test(arguments: [RingSettings.Kind.xxh3, .ketama], [1, 2])
    func aStopOfTheMajorityDiscardsAllItemsOnce(kind: RingSettings.Kind, together: Int) throws {
        var cluster = try formed(.auto, kind)
        let epoch = try #require(cluster["a"].instance.topology?.epoch)
        for name in ["b", "c"] { cluster.nodes[name] = nil }
        cluster.run(milliseconds: 3_000)
        for name in ["b", "c"] {
            try cluster.start(name, seeds, bootID: 2, heirOf: 1)
            if together == 1 || name == "c" { cluster.run(milliseconds: 6_000) }
        }
        let records = try #require(cluster["a"].instance.topology?.records)
        #expect(records.allSatisfy { $0.minVersion.epoch > epoch })
        #expect(totalLosses(cluster["a"]) == 1 && cluster.members("a") == ["a", "b", "c"])
    }

    @Test func restartsOfOneVoterAtATimeDiscardNothing() throws {
        var cluster = try formed(.auto, .xxh3)
        for name in ["b", "a", "c"] {
            try cluster.start(name, .join(["a:21211", "b:21211"]), bootID: 2, heirOf: 1)
            cluster.run(milliseconds: 6_000)
            #expect(cluster.members(name) == ["a", "b", "c"] && totalLosses(cluster["b"]) == 0)
        }
    }

    @Test func aGuestGetsAtMostOneEpochASecond() throws {
        var (cluster, ring) = (TestNodes(), RingSettings())
        (cluster.settings.protocolVersion, ring.afterOutage) = (AddressBounds.guestVersion, .auto)
        try cluster.start("a", .found(ring))
        cluster.run(milliseconds: 2_000)
        let first = try #require(cluster["a"].instance.topology?.epoch)
        for _ in 0..<15 {
            let epoch = try #require(cluster["a"].instance.topology?.epoch)
            cluster.step(.guestAwaits(bound: epoch + 1), on: "a")
            cluster.run(milliseconds: 100)
        }
        #expect(cluster["a"].instance.topology?.addressBounds.guestLimit == first + 2)
    }

    @Test func theOldestNodesWithClientsAreDropped() {
        var book = AddressBook()
        for number in 0...AddressBounds.limit { book.recordClients(at: NodeID(UInt64(number))) }
        #expect(book.withClients.count == AddressBounds.limit && book.withClients[0] == NodeID(1))
    }

    @Test func aNodeThatLeftForGoodIsRememberedUntilItJoinsAgain() throws {
        var cluster = try formed()
        cluster.step(.request(.retire, ticket: 1), on: "c")
        cluster.step(.leave, on: "c")
        cluster.run(milliseconds: 8_000)
        let state = try CoordinatorState(snapshot: cluster["b"].instance.state.protobuf)
        #expect(state.addresses.retired == [Member.id(ofName: "c")])
        try cluster.start("c", seeds, bootID: 2)
        cluster.run(milliseconds: 4_000)
        #expect(cluster["b"].instance.state.addresses.retired.isEmpty)
    }

    @Test(arguments: [Departure.left, .died])
    func aRemovedNodeIsMissedUntilItIsForgotten(departure: Departure) throws {
        var state = try formed()["b"].instance.state
        let node = try #require(state.topology?.members.last)
        func missing() throws -> [NodeID] {
            state = try CoordinatorState(snapshot: state.protobuf)
            return state.addresses.missing(from: try #require(state.topology)).map(\.id)
        }
        // This names another process, so the member is still expected.
        _ = state.apply(.remove(node.id, bootID: 0, .forgotten))
        _ = state.apply(.remove(node.id, bootID: node.bootID, departure))
        #expect(try missing() == [node.id])
        #expect(state.addresses.failed == (departure == .died ? [node.id] : []))
        _ = state.apply(.remove(node.id, bootID: 0, .forgotten))
        #expect(try missing().isEmpty)
    }

    @Test func aNodeThatWasCutOffReopensNothing() throws {
        var cluster = try formed()
        cluster.isolated = ["c"]
        cluster.run(milliseconds: 6_000)
        cluster.isolated = []
        cluster.run(milliseconds: 20_000)
        #expect(moments(cluster) == ["c closes"] && cluster.members("c") == ["a", "b", "c"])
    }

    @Test func newNodesAndDrainsDiscardNothing() throws {
        var cluster = try formed(.forget)
        try cluster.start("d", seeds)
        let drain = Request.steer(.drain(.init(Member.id(ofName: "b"), bootID: 1)))
        cluster.step(.request(drain, ticket: 1), on: "a")
        cluster.run(milliseconds: 3_000)
        #expect(moments(cluster).isEmpty && cluster.members("d").count == 4)
    }

    @Test func aNewSettingAppliesToLaterOutagesOnly() throws {
        var cluster = try formed(.keep)
        cluster.step(.leave, on: "c")
        cluster.run(milliseconds: 4_000)
        cluster.step(.request(.afterOutage(.forget), ticket: 1), on: "b")
        cluster.run(milliseconds: 1_000)
        #expect(
            cluster["a"].instance.topology?.ring.afterOutage == .forget && moments(cluster).isEmpty)
        try cluster.start("c", seeds, bootID: 2)
        // The table on its disk still says `keep`.
        for _ in 0..<3_000 where cluster["c"].lease.isReopening { cluster.run(milliseconds: 1) }
        #expect(moments(cluster) == ["c opens"] && !cluster["c"].lease.isReopening)
    }

    @Test func anotherNameAtTheSameAddressReopensIt() throws {
        let topology = try Topology(founding: [member("a")])
        var (book, successor) = (AddressBook(), member("new", bootID: 2))
        book.record(ClientAddress(member("old"), isOpen: false))
        #expect(book.predecessors(of: successor, in: topology).isEmpty)
        successor.client = member("old").client
        #expect(book.predecessors(of: successor, in: topology).map(\.name) == ["old"])
        book.note(.admit(successor), topology)
        #expect(book.entries.isEmpty)
    }

    @Test func aSuccessorThatJoinedBeforeTheRemovalReopensOnlyAfterARestart() throws {
        var (book, old, successor) = (AddressBook(), member("old"), member("new", bootID: 2))
        successor.client = old.client
        let tables = try [[old, successor], [successor], []].map {
            try Topology(founding: [member("a")] + $0)
        }
        book.note(.remove(old.id, bootID: old.bootID, .died), tables[0])
        book.note(.remove(successor.id, bootID: successor.bootID, .silent), tables[1])
        #expect(book.predecessors(of: successor, in: tables[2]).isEmpty)
        successor.bootID += 1
        #expect(book.predecessors(of: successor, in: tables[2]).map(\.name) == ["old", "new"])
    }

    @Test func anEarlierNameOfTheAddressDoesNotHideTheCurrentOne() throws {
        var (book, earlier) = (AddressBook(), member("old"))
        earlier.client = member("a").client
        book.record(ClientAddress(earlier, isOpen: true))
        let (topology, restarted) = (try Topology(founding: [member("a")]), member("a", bootID: 2))
        #expect(book.predecessors(of: restarted, in: topology).map(\.name) == ["old", "a"])
        book.record(ClientAddress(member("a"), isOpen: false))
        #expect(book.predecessors(of: restarted, in: topology).map(\.name) == ["old", "a"])
    }

    @Test func theOldestAddressesAreDropped() {
        var book = AddressBook()
        for number in 0...AddressBook.limit {
            book.record(ClientAddress(member("n\(number)"), isOpen: false))
        }
        #expect(book.entries.count == AddressBook.limit && book.entries[0].member.name == "n1")
    }
}
