import Placement
import Primitives
import SWIM
import Testing

@testable import ControlPlane

/// Owners count the items in their ranges, and the leader splits and distributes the ranges.
@Suite struct RangeTests {
    private static let names = ["a", "b", "c"]

    private func formed(movesItems: Bool = false) throws -> TestNodes {
        var cluster = TestNodes()
        cluster.settings.movesItems = movesItems
        try cluster.start("a", .found(RingSettings(.range)))
        for name in Self.names.dropFirst() {
            try cluster.start(name, .join([SWIMInstance.Address("a:21211")]))
        }
        cluster.run(milliseconds: 2_000)
        for name in Self.names { try #require(cluster.members(name) == Self.names) }
        return cluster
    }

    private static let keys = (0..<1_000).map { Array("user/\(1_000 + $0)".utf8) }

    /// Has every node report counts as if it stored those keys of `held` that it owns.
    private func count(_ cluster: inout TestNodes, each items: UInt64) throws {
        for name in Self.names {
            let topology = try #require(cluster[name].instance.topology)
            let table = try RoutingTable(topology, for: Member.id(ofName: name))
            var contents: [Int: [[UInt8]]] = [:]
            for key in Self.keys {
                let route = table.route(key.span.bytes, KeyHash(value: 0))
                if table.isOwn(route) { contents[Int(route.arc), default: []].append(key) }
            }
            let samples = (0..<table.arcCount).filter { table.owner(ofArc: $0) == table.ownIndex }
                .map { arc in
                    let keys = contents[arc] ?? []
                    return RangeSample(
                        table.arc(arc).mark, items: UInt64(keys.count) * items, keys: keys)
                }
            cluster.step(.rangesCounted(samples, epoch: topology.epoch), on: name)
        }
        cluster.run(milliseconds: 300)
    }

    private func shares(_ cluster: TestNodes) throws -> [Int] {
        let table = try RoutingTable(
            try #require(cluster["a"].instance.topology), for: Member.id(ofName: "a"))
        var held = [0, 0, 0]
        for key in Self.keys {
            held[Int(table.route(key.span.bytes, KeyHash(value: 0)).owner)] += 1
        }
        return held
    }

    @Test func aRangeThatGrowsIsCutAndSpread() throws {
        var cluster = try formed()
        try count(&cluster, each: 0)
        #expect(try shares(cluster).contains(1_000), "there is nothing to cut")
        try count(&cluster, each: 100)
        let held = try shares(cluster)
        #expect(held.allSatisfy { (200...460).contains($0) }, "\(held)")
        let topology = try #require(cluster["a"].instance.topology)
        #expect(topology.ring.splits.count >= 9)
        for name in Self.names { #expect(cluster[name].instance.topology == topology) }
        let isTold = cluster["b"].events.contains { event in
            if case .tableChanged(_, .arrange) = event { true } else { false }
        }
        #expect(isTold)
    }

    @Test func whereItemsMoveRangesAreCutFirstAndThenHandedOver() throws {
        var cluster = try formed(movesItems: true)
        try count(&cluster, each: 100)
        let cut = try #require(cluster["a"].instance.topology)
        #expect(cut.ring.splits.count >= 9 && cut.handOffs.isEmpty)
        #expect(try shares(cluster).contains(1_000), "nobody owns anything without its items")
        try count(&cluster, each: 100)
        let moving = try #require(cluster["a"].instance.topology)
        #expect(!moving.handOffs.isEmpty)
        #expect(try shares(cluster).contains(1_000))
    }

    @Test func nothingIsCutBeforeAllOwnersHaveSaidWhatTheyHold() throws {
        var cluster = try formed()
        let epoch = try #require(cluster["a"].instance.topology?.epoch)
        cluster.drops = { if case .rangeReport = $0.body { true } else { false } }
        try count(&cluster, each: 100)
        #expect(cluster["a"].instance.topology?.epoch == epoch)
        // Counts for another table than the present one are ignored.
        cluster.drops = { _ in false }
        for name in Self.names {
            let sample = RangeSample(.boundary([]), items: 90_000, keys: Self.keys)
            cluster.step(.rangesCounted([sample], epoch: epoch - 1), on: name)
        }
        cluster.run(milliseconds: 300)
        #expect(cluster["a"].instance.topology?.epoch == epoch)
        try count(&cluster, each: 100)
        #expect(cluster["a"].instance.topology?.epoch == epoch + 1)
    }

    private func items(
        _ reports: inout RangeReports, _ topology: Topology, at now: Instant
    ) -> [UInt64]? {
        reports.counts(topology, at: now)?.map(\.items)
    }

    @Test func aRangeThatMovedCountsAsFullUntilItIsFilledAgain() throws {
        let list = [member("a"), member("b")]
        let first = try Topology(
            founding: list, ring: RingSettings(.range, splits: [[2]]))
        var reports = RangeReports()
        let now = Instant(nanoseconds: 0)
        func note(_ topology: Topology, _ items: UInt64, at now: Instant) {
            for member in list {
                let ranges = [RangeCount(.boundary([2]), items: items)]
                let report = RangeReport(bootID: 1, epoch: topology.epoch, ranges: ranges)
                reports.note(report, from: member.id, at: now)
            }
        }
        note(first, 5, at: now)
        #expect(items(&reports, first, at: now) == [5, 5])
        #expect(items(&reports, first, at: now) == nil, "nobody has said anything new")
        reports.expect([RangeCount(.boundary([2]), items: 7_000)], at: now)
        note(first, 6, at: now)
        #expect(items(&reports, first, at: now) == [7_000, 7_000])
        let later = now.advanced(by: .seconds(31))
        note(first, 6, at: later)
        #expect(items(&reports, first, at: later) == [6, 6])
        note(first, 6, at: later)
        #expect(items(&reports, first, at: later.advanced(by: .seconds(5))) == nil, "too old")
        note(try first.inNextEpoch(), 6, at: later)
        #expect(items(&reports, first, at: later) == nil, "of another table")
    }

    /// Until a change is settled, a node that gained keys polls for updates ten times as often.
    @Test func aChangeIsSettledSoon() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        var slowest = 0
        for round in 0..<8 {
            // Each round starts at a different point between two lease requests.
            cluster.run(milliseconds: 400 + 51 * round)
            let cuts = [[UInt8(40 + round)]]
            let topology = try #require(cluster[leader].instance.topology)
            let owners = Self.names.map { Member.id(ofName: $0) }
            let change = RangeArrangement(
                epoch: topology.epoch, cuts: cuts,
                overrides: [Override(.boundary([]), owner: owners[round % 3])])
            var effects: [ControlPlaneInstance.Effect] = []
            let now = cluster.now
            cluster.nodes[leader]?.instance.propose(
                .arrange(change), for: .governing, at: now, &effects)
            cluster.carryOut(effects, on: leader)
            var waited = 0
            func isOpen(_ name: String) -> Bool {
                !cluster.mayServe(name, since: topology.epoch + 1)
            }
            while Self.names.contains(where: isOpen), waited < 1_000 {
                cluster.run(milliseconds: 10)
                waited += 10
            }
            slowest = max(slowest, waited)
        }
        #expect(slowest <= 250, "\(slowest) ms")
    }
}
