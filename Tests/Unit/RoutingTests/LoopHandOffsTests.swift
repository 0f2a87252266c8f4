import Coherence
import DataPlane
import Placement
import Primitives
import Testing

@testable import MemcacheProtocol
@testable import Routing

/// Arcs with their items on their way from one node to another.
@Suite struct LoopHandOffsTests {
    /// A node with one loop and one shard.
    private final class Node: ShardSet, SharedHandOffProgress {
        let id: NodeID
        let bootID: UInt64
        let bench = ShardBench()
        var handOffs = LoopHandOffs(loop: 0, of: 1)
        var effects: [LoopHandOffs.Effect] = []
        private var progress = HandOffProgress()

        init(_ member: Member, bootID: UInt64 = 1) { (id, self.bootID) = (member.id, bootID) }

        var isSettled: Bool { handOffs.incoming == nil && !handOffs.isPurging }
        var count: Int { 1 }
        func shard(of hash: KeyHash) -> Int { 0 }
        func use<Result: Sendable>(_ number: Int, _ body: (inout ShardInstance) -> Result) -> Result
        { body(&bench.shard) }
        func use(_ body: (inout HandOffProgress) -> Void) { body(&progress) }

        /// Installs a table as the only one in use.
        func install(_ topology: Topology, at now: Instant) throws {
            let table = try RoutingTable(topology, for: id)
            let own = OwnHandOffs(table, bootID: bootID)
            handOffs.install(own, in: self, self, at: now, effects: &effects)
            if bench.shard.epoch < topology.epoch { bench.shard.adopt(epoch: topology.epoch) }
            handOffs.finish(in: self, effects: &effects)
        }

        /// Carries out a client's command, and returns its reply.
        func run(_ text: String, key: String, at now: Instant) -> String {
            let command = QueuedCommand(
                ticket: 0, bytes: Array(text.utf8), key: Array(key.utf8),
                deadline: Instant(nanoseconds: .max))
            var reply = ReplyBuffer(capacity: 64)
            let clock = ClockReading(instant: now, unixSeconds: 1_800_000_000)
            _ = bench.shard.run(
                command, parser: RequestParser(), at: Moment(clock, notBefore: .lowest),
                reply: &reply)
            return String(decoding: reply.bytes.unsafeBytes, as: UTF8.self)
        }

        /// Returns the updates for the control plane since the last call.
        func takeNews() -> [HandOffReport.Status] {
            defer { effects = [] }
            return effects.compactMap {
                if case .report(let report) = $0 { report.status } else { nil }
            }
        }
    }

    private var source: Node
    private let target: Node
    private let members: [Member]
    private var topology: Topology
    private var now = Instant(nanoseconds: 5_000_000_000)
    /// All that the source has said so far.
    private var said: [UInt8] = []

    init() throws {
        members = ["one", "two"].map { name in
            let address = NodeAddress(host: name, port: 1)
            return Member(name: name, bootID: 1, client: address, peer: address)
        }
        topology = try Topology(founding: members)
        source = Node(members[0])
        target = Node(members[1])
    }

    private mutating func install(_ topology: Topology) throws {
        self.topology = topology
        for node in [source, target] { try node.install(topology, at: now) }
    }

    /// Lets both nodes take turns; what the source says reaches the target, and the other way
    /// round.
    private mutating func run(turns: Int, opening: Int = 1) throws {
        for _ in 0..<turns {
            now = now.advanced(by: .milliseconds(5))
            let time = now
            for node in [source, target] where node.handOffs.beginSlice(at: now, { time }) {
                node.handOffs.purge(in: node, at: now) { time }
                node.handOffs.watch(in: node, node, at: now, effects: &node.effects)
                node.handOffs.endSlice { time }
            }
            var output = ByteWriter(capacity: 256)
            for place in source.handOffs.departures.indices {
                source.handOffs.send(
                    place, over: .init(opening: opening, clock: now),
                    output: &output, sent: 0, epoch: topology.epoch, in: source, source, at: now,
                    { time }, effects: &source.effects)
            }
            said += output.unsafeBytes
            try deliver(Array(output.unsafeBytes))
        }
    }

    private func deliver(_ frames: [UInt8]) throws {
        var rest = frames[...]
        while !rest.isEmpty {
            let header = rest.withUnsafeBytes { $0.baseAddress.flatMap { PeerFrame(at: $0) } }
            let frame = try #require(header)
            let payload = Array(rest.dropFirst(PeerFrame.headerBytes).prefix(frame.payloadCount))
            rest = rest.dropFirst(PeerFrame.headerBytes + frame.payloadCount)
            let answer = target.handOffs.receive(
                payload.span.bytes, from: source.id, written: frame.deadline, in: target, target,
                at: now, effects: &target.effects)
            var bytes = ByteWriter(capacity: 32)
            try #require(answer).encode(into: &bytes)
            let isRead = source.handOffs.handleAnswer(
                Array(bytes.unsafeBytes).span.bytes, in: source, at: now,
                effects: &source.effects)
            #expect(isRead)
        }
    }

    /// Begins to move the arc of a key of the source's, which has a value; returns the key.
    private mutating func begin() throws -> String {
        let table = try RoutingTable(topology, for: source.id)
        let key = try #require(
            (0..<100).map { "key-\($0)" }.first { key in
                let word = Array(key.utf8)
                return table.isOwn(table.route(word.span.bytes, KeyHash(of: word.span.bytes)))
            })
        #expect(source.run("set \(key) 0 0 3\r\nold\r\n", key: key, at: now) == "STORED\r\n")
        let word = Array(key.utf8)
        let arc = table.arc(Int(table.route(word.span.bytes, KeyHash(of: word.span.bytes)).arc))
        try install(
            try #require(
                try topology.beginningHandOff(of: [arc], from: source.id, to: target.id)))
        return key
    }

    private mutating func finish() throws {
        let id = try #require(topology.handOffs.first?.id)
        try install(try #require(try topology.switchingHandOff(id)))
    }

    @Test mutating func itemsComeWithTheirArc() throws {
        let key = try begin()
        try run(turns: 20)
        #expect(source.takeNews().contains(.caughtUp))
        #expect(target.takeNews().isEmpty)
        // Changes made now are sent too, the last ones after the switch.
        _ = source.run("set \(key) 0 0 3\r\nnew\r\n", key: key, at: now)
        try finish()
        try run(turns: 20)
        #expect(target.takeNews().first == .delivered)
        #expect(target.run("get \(key)\r\n", key: key, at: now).contains("new"))
        try install(try #require(try topology.endingHandOff(topology.handOffs[0].id)))
        try run(turns: 20)
        #expect(!source.run("get \(key)\r\n", key: key, at: now).contains("new"))
        #expect(target.run("get \(key)\r\n", key: key, at: now).contains("new"))
        #expect(source.isSettled && target.isSettled)
    }

    @Test mutating func anotherOpeningOfTheLinkBeginsAnew() throws {
        let key = try begin()
        try run(turns: 20)
        try run(turns: 20, opening: 2)
        try finish()
        try run(turns: 20, opening: 3)
        #expect(target.takeNews().first == .delivered)
        #expect(target.run("get \(key)\r\n", key: key, at: now).contains("old"))
    }

    /// Both have the same source, arcs and attempt: only their numbers tell them apart.
    @Test mutating func lateMessagesOfOneThatWasCalledOffDoNotCountForTheNext() throws {
        let key = try begin()
        try run(turns: 20)
        let late = said
        try install(try #require(try topology.abortingHandOff(topology.handOffs[0].id)))
        try run(turns: 20)
        #expect(try begin() == key)
        _ = source.run("set \(key) 0 0 3\r\nnew\r\n", key: key, at: now)
        try run(turns: 20)
        try deliver(late)
        try finish()
        target.effects = []
        try run(turns: 20)
        #expect(target.takeNews().first == .delivered)
        #expect(target.run("get \(key)\r\n", key: key, at: now).contains("new"))
    }

    @Test mutating func aSourceThatHasGoneIsNotWaitedFor() throws {
        _ = try begin()
        try run(turns: 2)
        try finish()
        target.effects = []
        for _ in 0..<200 {
            now = now.advanced(by: .milliseconds(5))
            target.handOffs.watch(in: target, target, at: now, effects: &target.effects)
        }
        #expect(target.takeNews().first == .undelivered)
    }

    /// The latest value was lost with the source's previous process, so the target's is stale.
    @Test mutating func aSourceThatHasRestartedHasNoLastWord() throws {
        let key = try begin()
        try run(turns: 20)
        #expect(source.run("set \(key) 0 0 3\r\nnew\r\n", key: key, at: now) == "STORED\r\n")
        source = Node(members[0], bootID: 2)
        target.effects = []
        try finish()
        try run(turns: 200)
        #expect(target.takeNews().first == .undelivered)
        #expect(!target.run("get \(key)\r\n", key: key, at: now).contains("old"))
    }

    @Test mutating func onlyTheSourceIsHeard() throws {
        _ = try begin()
        let id = try #require(topology.handOffs.first?.id)
        var bytes = ByteWriter(capacity: 32)
        HandOffHeader(.open, id: id, stream: 0, of: 1, attempt: 1, number: 0).encode(into: &bytes)
        let message = Array(bytes.unsafeBytes)
        let answers = [source.id, NodeID(5)].map { node in
            target.handOffs.receive(
                message.span.bytes, from: node, written: now, in: target, target, at: now,
                effects: &target.effects)
        }
        #expect(answers[0] != nil && answers[1] == nil)
    }
}
