// Hot-key reports between nodes, and the owner's decisions.
import Coherence
import Placement
import Primitives
import Testing

@testable import NodeViews
@testable import HotKeys

@Suite struct ClusterHeatTests {
    private let topology: Topology
    private let table: RoutingTable
    private let (own, second, third): (NodeID, NodeID, NodeID)
    private var heat = ClusterHeat()
    private var now = Instant(nanoseconds: 10_000_000_000)

    init() throws {
        let members = ["one", "two", "three"].map { name in
            Member(
                name: name, bootID: 1, weight: 1, zone: "",
                client: NodeAddress(host: name, port: 1), peer: NodeAddress(host: name, port: 2))
        }
        topology = try Topology(founding: members)
        (own, second, third) = (members[0].id, members[1].id, members[2].id)
        table = try RoutingTable(topology, for: members[0].id)
    }

    /// The `number`th key that `node` owns.
    private func key(of node: NodeID, _ number: Int = 0) throws -> [UInt8] {
        let keys = (0..<1_000).lazy.map { Array("key:\($0)".utf8) }.filter { key in
            let hash = KeyHash(of: key.span.bytes)
            let owner = table.route(key.span.bytes, hash).owner
            return topology.members[Int(owner)].id == node
        }
        return try #require(keys.dropFirst(number).first)
    }

    /// Returns a loop's report on a sub-window with these keys and read counts.
    private func report(_ keys: [([UInt8], Double)], total: Double) -> LoopReport {
        let length = HotKeyDetector.subWindowNanoseconds
        var report = LoopReport(start: now.nanoseconds - length, end: now.nanoseconds)
        report.total.reads = total
        report.keys = keys.map { key, reads in
            var counts = KeyCounts()
            (counts.reads, counts.hits, counts.bytes) = (reads, reads, reads * 10)
            return LoopReport.Key(
                hash: KeyHash(of: key.span.bytes).value, key: key, counts: counts, firstSeen: 0)
        }
        return report
    }

    private static func heat(
        _ keys: [([UInt8], Double)], total: Double
    ) -> CoherenceMessage.Heat {
        CoherenceMessage.Heat(
            operations: total, bytes: total * 10,
            keys: keys.map { .init(key: $0, reads: $1, hits: $1, bytes: $1 * 10) })
    }

    private mutating func merge(
        _ own: [([UInt8], Double)] = [], total: Double = 0
    ) -> HotKeyWindow.Summary {
        now = Instant(nanoseconds: now.nanoseconds + HotKeyDetector.subWindowNanoseconds)
        let report = report(own, total: total)
        return heat.merge([(0, report)], loops: 1, table, at: now).latest
    }

    // MARK: The owner's decisions

    @Test("an owner judges its keys by what all nodes have answered for them")
    mutating func addsUp() throws {
        let key = try key(of: own)
        heat.add(Self.heat([(key, 500)], total: 1_000), of: second)
        heat.add(Self.heat([(key, 250)], total: 2_000), of: third)
        let summary = merge([(key, 250)], total: 1_000)
        #expect(summary.total.operations == 16_000)
        #expect(summary.keys.map(\.key) == [key])
        #expect(summary.keys[0].rates.reads == 4_000 && summary.keys[0].rates.hits == 4_000)
        #expect(summary.keys[0].share == 0.25)
    }

    @Test("keys of other owners are theirs to judge, and count in the total only")
    mutating func leavesOthersKeys() throws {
        let (mine, theirs) = (try key(of: own), try key(of: second))
        heat.add(Self.heat([(theirs, 900), (mine, 100)], total: 1_000), of: third)
        let summary = merge([(theirs, 900), (mine, 100)], total: 1_000)
        #expect(summary.keys.map(\.key) == [mine])
        #expect(summary.keys[0].share == 0.1)
    }

    @Test("a report that is late is taken to go on as before; an empty one ends that")
    mutating func goesOn() throws {
        let key = try key(of: own)
        heat.add(Self.heat([(key, 500)], total: 500), of: second)
        #expect(merge().keys[0].rates.reads == 2_000)
        #expect(merge().keys.map(\.rates.reads) == [2_000])
        heat.add(Self.heat([], total: 0), of: second)
        #expect(merge().keys.isEmpty)
    }

    @Test("two reports of a node in one sub-window are brought to its length")
    mutating func averages() throws {
        let key = try key(of: own)
        heat.add(Self.heat([(key, 500)], total: 500), of: second)
        heat.add(Self.heat([(key, 100)], total: 100), of: second)
        #expect(merge().keys[0].rates.reads == 1_200)
    }

    @Test("4,096 reports wait to be merged, and no more")
    mutating func reportsAreLimited() throws {
        let key = try key(of: own)
        for node in 0..<UInt64(4_096) {
            heat.add(Self.heat([(key, 1)], total: 1), of: NodeID(node))
        }
        heat.add(Self.heat([(key, 1_000_000)], total: 1_000_000), of: NodeID(9_999))
        #expect(merge().total.operations == 4 * 4_096)
        // There is room again.
        heat.add(Self.heat([(key, 1_000_000)], total: 1_000_000), of: NodeID(9_999))
        #expect(merge().total.operations > 4_000_000)
    }

    @Test("numbers that no node reports are counted as far as integers go")
    mutating func takesAnyNumber() throws {
        let key = try key(of: own)
        heat.add(Self.heat([(key, 1e19)], total: 1e19), of: second)
        heat.add(Self.heat([(key, 1e19)], total: 0), of: third)
        let summary = merge()
        #expect(summary.keys[0].share == 1 && summary.keys[0].rates.reads == 4e12)
        var policy = PromotionPolicy()
        var decisions: [PromotionPolicy.Decision] = []
        policy.step(summary, decisions: &decisions)
        #expect(decisions.count == 1)
    }

    // MARK: What a node reports

    private static func body(_ bytes: [UInt8]) throws -> CoherenceMessage.Heat {
        let message = try CoherenceMessage(protobuf: bytes)
        guard case .heat(let heat) = message.body else {
            Issue.record("\(message)")
            return Self.heat([], total: 0)
        }
        return heat
    }

    private mutating func tell(
        _ keys: [([UInt8], Double)], total: Double
    ) throws -> [NodeID: CoherenceMessage.Heat] {
        var window = HotKeyWindow()
        now = Instant(nanoseconds: now.nanoseconds + HotKeyDetector.subWindowNanoseconds)
        window.add(report(keys, total: total), loop: 0)
        let latest = window.close(at: now).latest
        var told: [NodeID: CoherenceMessage.Heat] = [:]
        for (receiver, bytes) in heat.reports(of: latest, [], table, own: own) {
            let body = try Self.body(bytes)
            told[receiver] = body
        }
        return told
    }

    @Test("each owner is told of its keys, by counts of a sub-window, and of all operations")
    mutating func tellsOwners() throws {
        let (mine, theirs, others) = (try key(of: own), try key(of: second), try key(of: third))
        let told = try tell([(mine, 50), (theirs, 40), (others, 30)], total: 400)
        #expect(told.count == 2)
        #expect(told[second]?.operations == 400 && told[third]?.operations == 400)
        #expect(
            told[second]?.keys == [.init(key: theirs, reads: 40, hits: 40, bytes: 400)])
        #expect(
            told[third]?.keys == [.init(key: others, reads: 30, hits: 30, bytes: 300)])
    }

    @Test("a report tells of 256 keys at the most, the heaviest")
    mutating func reportsAreShort() throws {
        var keys: [([UInt8], Double)] = []
        for number in 0..<300 { keys.append((try key(of: second, number), Double(1 + number))) }
        let told = try tell(keys, total: 50_000)
        #expect(told[second]?.keys.count == 256)
        #expect(told[second]?.keys.first?.reads == 300)
    }

    @Test("an idle node sends one empty report, then none, until it has work again")
    mutating func fallsSilent() throws {
        let theirs = try key(of: second)
        // The node has not reported anything yet.
        #expect(try tell([], total: 0).isEmpty)
        #expect(try tell([(theirs, 40)], total: 40).count == 2)
        let last = try tell([], total: 0)
        #expect(last.count == 2)
        #expect(last.values.allSatisfy { $0.operations == 0 && $0.keys.isEmpty })
        for _ in 0..<5 { #expect(try tell([], total: 0).isEmpty) }
        #expect(try tell([(theirs, 40)], total: 40).count == 2)
        #expect(try tell([], total: 0).count == 2)
        #expect(try tell([], total: 0).isEmpty)
    }

    // MARK: What an owner announces

    private var policy = PromotionPolicy(PromotionSettings(nodes: 3))

    /// Shows the policy a sub-window with a key of this heat, and returns the announcement, if any.
    private mutating func announce(
        _ key: [UInt8], share: Double
    ) throws -> [CoherenceMessage.HotKey]? {
        now = Instant(nanoseconds: now.nanoseconds + HotKeyDetector.subWindowNanoseconds)
        var summary = HotKeyWindow.Summary()
        summary.end = now.nanoseconds
        var rates = KeyCounts()
        rates.reads = share * 10_000
        if share > 0 {
            summary.keys = [
                HotKeyWindow.Key(
                    hash: KeyHash(of: key.span.bytes).value, key: key, rates: rates, share: share,
                    byteShare: 0, firstSeen: 0)
            ]
        }
        var decisions: [PromotionPolicy.Decision] = []
        policy.step(summary, decisions: &decisions)
        guard let bytes = heat.announcement(policy, table, own: own) else { return nil }
        let message = try CoherenceMessage(protobuf: bytes)
        #expect(message.sender == own)
        guard case .hotKeys(let keys) = message.body else { return nil }
        return keys
    }

    @Test("a node that gets no copies is not announced as one that has them")
    mutating func leavesOutWhoIsBanned() throws {
        let key = try key(of: own)
        let first = try #require(try announce(key, share: 0.5))
        #expect(first.first.map { Set($0.holders) } == [second, third])
        func holders(without banned: [NodeID]) throws -> [NodeID]? {
            let bytes = heat.announcement(policy, table, own: own, banned: banned)
            let message = try CoherenceMessage(protobuf: try #require(bytes))
            guard case .hotKeys(let keys) = message.body else { return nil }
            return keys.first?.holders
        }
        #expect(try holders(without: [second]) == [third])
        #expect(try holders(without: []).map { Set($0) } == [second, third])
    }

    @Test("hot keys are announced when they change, and again each second")
    mutating func announces() throws {
        let key = try key(of: own)
        let hash = KeyHash(of: key.span.bytes)
        #expect(heat.holders(of: hash.value).isEmpty)
        // Urgent: hot at once, with copies on both other nodes.
        let first = try #require(try announce(key, share: 0.5))
        #expect(first.map(\.hash) == [hash])
        #expect(first.map { Set($0.holders) } == [[second, third]])
        #expect(Set(heat.holders(of: hash.value).map(\.node)) == [second, third])
        for _ in 0..<3 {
            for _ in 0..<3 { #expect(try announce(key, share: 0.5) == nil) }
            #expect(try announce(key, share: 0.5) == first)
        }
    }

    @Test("an end of hot keys is announced, and so are none at the start: of an earlier process's")
    mutating func announcesTheEnd() throws {
        let key = try key(of: own)
        #expect(try announce(key, share: 0)?.isEmpty == true)
        for _ in 0..<10 { #expect(try announce(key, share: 0) == nil) }
        #expect(try announce(key, share: 0.5)?.count == 1)
        var ends = 0
        // Ten seconds and more in which nobody asks for it.
        for _ in 0..<60 {
            if let keys = try announce(key, share: 0), keys.isEmpty { ends += 1 }
        }
        #expect(ends == 1)
        #expect(heat.holders(of: KeyHash(of: key.span.bytes).value).isEmpty)
    }

    @Test("holders are told of with the reads a second that each has answered")
    mutating func countsHoldersReads() throws {
        let (key, other) = (try key(of: own), try key(of: own, 1))
        let hash = KeyHash(of: key.span.bytes).value
        func reads(_ node: NodeID) -> Double? {
            heat.holders(of: hash).first { $0.node == node }?.reads
        }
        #expect(try announce(key, share: 0.5)?.count == 1)
        for _ in 0..<4 {
            heat.add(Self.heat([(key, 500), (other, 70)], total: 1_000), of: second)
            heat.add(Self.heat([(other, 80)], total: 1_000), of: third)
            _ = merge([(key, 100)], total: 100)
        }
        #expect(reads(second) == 2_000 && reads(third) == 0)
        // A key that was not announced has no holders, whoever answers for it.
        #expect(heat.holders(of: KeyHash(of: other.span.bytes).value).isEmpty)
        for _ in 0..<2 { _ = merge() }
        #expect(reads(second) == 1_000)
        for _ in 0..<2 { _ = merge() }
        #expect(reads(second) == 0)
    }

    @Test("a change is announced at once, and the second counts anew from it")
    mutating func announcesChanges() throws {
        let (key, other) = (try key(of: own), try key(of: own, 1))
        #expect(try announce(key, share: 0.5)?.count == 1)
        #expect(try announce(key, share: 0.5) == nil)
        #expect(try announce(other, share: 0.5)?.count == 2)
        for _ in 0..<3 { #expect(try announce(other, share: 0.5) == nil) }
        #expect(try announce(other, share: 0.5)?.count == 2)
    }

    @Test("a node that is no member announces nothing")
    mutating func strangersAnnounceNothing() throws {
        let key = try key(of: own)
        let stranger = try RoutingTable(topology, for: NodeID(12))
        #expect(try announce(key, share: 0.5) != nil)
        #expect(heat.announcement(PromotionPolicy(), stranger, own: NodeID(12)) == nil)
    }
}
