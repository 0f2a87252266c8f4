// Events about log entries that are older than a node's start.
import Placement
import Primitives
import SWIM
import Testing

@testable import ControlPlane

@Suite struct HistoryTests {
    /// 2026-12-22, 03:00, in milliseconds since 1970.
    private static let night: Int64 = 1_797_908_400_000

    private static func pin(_ key: String) -> Request { .pin(Pin(key: Array(key.utf8), copies: 1)) }

    /// The dates of the events that name a pinned key; nil where one has none.
    private static func pins(_ node: TestNode) -> [EventTime] {
        zip(node.events, node.times).compactMap { event, time in
            if case .pinChanged = event { time } else { nil }
        }
    }

    private static func catchesUp(_ node: TestNode) -> Int {
        node.events.count { if case .caughtUp = $0 { true } else { false } }
    }

    @Test("after a restart old entries are history, with their own dates, and are summed up once")
    func restarts() throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings()))
        cluster.run(milliseconds: 500)
        cluster.step(.request(Self.pin("undated"), ticket: 1), on: "a")
        cluster.step(.dated(unixMilliseconds: Self.night), on: "a")
        cluster.step(.request(Self.pin("dated"), ticket: 2), on: "a")
        #expect(Self.pins(cluster["a"]).map(\.isHistory) == [false, false])
        #expect(Self.catchesUp(cluster["a"]) == 0)
        try cluster.start("a", .found(RingSettings()), bootID: 2)
        cluster.run(milliseconds: 5_000)
        let again = Self.pins(cluster["a"])
        #expect(again.map(\.isHistory) == [true, true])
        #expect(again.map(\.unixMilliseconds) == [nil, Self.night])
        #expect(Self.catchesUp(cluster["a"]) == 1)
        cluster.step(.request(Self.pin("new"), ticket: 3), on: "a")
        #expect(Self.pins(cluster["a"]).last?.isHistory == false)
    }

    @Test("whoever joins hears of its own coming, and of what was before as history")
    func joins() throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings()))
        cluster.run(milliseconds: 500)
        for (ticket, key) in ["one", "two"].enumerated() {
            cluster.step(.request(Self.pin(key), ticket: UInt64(ticket)), on: "a")
        }
        try cluster.start("b", .join(["a:21211"]))
        cluster.run(milliseconds: 5_000)
        let node = cluster["b"]
        #expect(Self.pins(node).count { !$0.isHistory } == 0)
        #expect(Self.catchesUp(node) == 1)
        let news = zip(node.events, node.times).filter { !$0.1.isHistory }.map(\.0)
        let joins = news.contains { event in
            guard case .memberAdmitted(_, let member, nil, _) = event else { return false }
            return member.name == "b"
        }
        #expect(joins)
    }

    @Test("a command with a date is the same command for who knows no dates")
    func datesCommands() throws {
        for command in [Command.flush, .unpin([107]), .newEpoch, .switchHandOff(7)] {
            let dated = command.protobuf(unixMilliseconds: Self.night)
            #expect(Command.date(in: dated) == Self.night)
            #expect(dated.starts(with: command.protobuf))
            #expect(try Command(protobuf: dated) == command)
            #expect(Command.date(in: command.protobuf) == nil)
        }
        #expect(Command.date(in: [0xFF]) == nil)
    }

    @Test("a change of weight and a drain are told as what they are")
    func tellsWeights() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        cluster.run(milliseconds: 5_000)
        let node = Member.id(ofName: "b")
        cluster.step(.request(.steer(.weigh(.init(node, 3))), ticket: 1), on: "a")
        cluster.run(milliseconds: 1_000)
        cluster.step(.request(.steer(.drain(.init(node, bootID: 1))), ticket: 2), on: "a")
        cluster.run(milliseconds: 1_000)
        let changes = cluster["a"].events.compactMap { event -> [Int]? in
            guard case .memberAdmitted(_, let member, let former?, let isDrained) = event,
                member.name == "b"
            else { return nil }
            return [former.weight, member.weight, isDrained ? 1 : 0]
        }
        #expect(changes == [[1, 3, 0], [3, 0, 1]])
    }

    @Test("a dead member that is forgotten is on no node's list any more")
    func forgets() throws {
        var cluster = try TestNodes.cluster(["a", "b", "c"])
        cluster.run(milliseconds: 6_000)
        cluster.nodes["c"] = nil
        cluster.run(milliseconds: 15_000)
        let dead = Member.id(ofName: "c")
        #expect(cluster["b"].instance.swim.member(dead)?.status == .dead)
        cluster.step(.request(.forget(name: "c"), ticket: 9), on: "a")
        cluster.run(milliseconds: 500)
        #expect(cluster["a"].answers[9] != nil)
        cluster.run(milliseconds: 60_000)
        for name in ["a", "b"] { #expect(cluster[name].instance.swim.member(dead) == nil) }
    }

    @Test("a forgotten node is told to stop, and a new one with its name joins")
    func bansTheForgotten() throws {
        var cluster = TestNodes()
        cluster.settings.protocolVersion = Identity.protocolVersion
        try cluster.start("a", .found(RingSettings()))
        for name in ["b", "c"] { try cluster.start(name, .join(["a:21211"])) }
        cluster.run(milliseconds: 6_000)
        cluster.nodes["c"] = nil
        cluster.run(milliseconds: 15_000)
        cluster.step(.request(.forget(name: "c"), ticket: 9), on: "a")
        cluster.run(milliseconds: 500)
        let id = cluster["a"].instance.identity.cluster
        try cluster.start("c", .join(["a:21211"]), bootID: 2, cluster: id)
        cluster.run(milliseconds: 15_000)
        #expect(cluster["c"].stop == .forgotten && !cluster.members("a").contains("c"))
        cluster.empty("c")
        try cluster.start("c", .join(["a:21211"]), bootID: 3)
        cluster.run(milliseconds: 15_000)
        #expect(cluster["c"].stop == nil && cluster.members("a").contains("c"))
        #expect(cluster["b"].instance.state.forgotten.isEmpty)
    }

    @Test("a delayed flush outlives its leader, and an immediate one cancels it")
    func runsADelayedFlush() throws {
        var cluster = try TestNodes.cluster(["a", "b", "c"])
        cluster.run(milliseconds: 6_000)
        cluster.step(.request(.flushLater(seconds: .max), ticket: 1), on: "a")
        cluster.step(.request(.flush, ticket: 2), on: "a")
        cluster.run(milliseconds: 500)
        #expect(cluster["b"].instance.state.delayedFlush == nil)
        cluster.step(.request(.flushLater(seconds: 20), ticket: 3), on: "a")
        cluster.run(milliseconds: 500)
        cluster.nodes["a"] = nil
        cluster.run(milliseconds: 19_000)
        let epoch = try #require(cluster["b"].instance.topology).epoch
        #expect(cluster["b"].instance.state.delayedFlush != nil)
        cluster.run(milliseconds: 1_000)
        let records = try #require(cluster["b"].instance.topology).records
        #expect(records.allSatisfy { $0.minVersion.epoch > epoch })
        #expect(cluster["b"].instance.state.delayedFlush == nil)
    }
}
