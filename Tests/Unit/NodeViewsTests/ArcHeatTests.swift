// Hot-arc reports between nodes, and the owner's decisions.
import Coherence
import Placement
import Primitives
import Testing

@testable import NodeViews
@testable import HotKeys

@Suite struct ArcHeatTests {
    private let topology: Topology
    private let table: RoutingTable
    private var heat = ArcHeat()
    private var now: Int64 = 10_000_000_000

    init() throws {
        let members = ["one", "two", "three"].map { name in
            Member(
                name: name, bootID: 1, weight: 1, zone: "",
                client: NodeAddress(host: name, port: 1), peer: NodeAddress(host: name, port: 2))
        }
        topology = try Topology(founding: members)
        table = try RoutingTable(topology, for: members[0].id)
    }

    private var ownArc: Int { (0..<table.arcCount).first { table.isOwn(arc: $0) } ?? 0 }
    private var otherArc: Int { (0..<table.arcCount).first { !table.isOwn(arc: $0) } ?? 0 }

    /// Runs a sub-window with all 25,000 operations on one arc, the given number served here and
    /// the rest by copies.
    private mutating func step(
        _ arc: Int, here: Double, _ table: RoutingTable, epoch: UInt64? = nil
    ) -> ArcHeat.Change? {
        now += HotKeyDetector.subWindowNanoseconds
        var report = LoopReport(start: now - HotKeyDetector.subWindowNanoseconds, end: now)
        report.tableEpoch = epoch ?? table.epoch
        report.arcs = [.init(arc, reads: here, writes: 0)]
        let others = CoherenceMessage.Heat(
            operations: 0, bytes: 0, keys: [],
            arcs: [.init(arc: arc, reads: 25_000 - here), .init(arc: 1 << 31, reads: 9)],
            tableEpoch: epoch ?? table.epoch)
        var judged = HotKeyWindow.Summary()
        judged.end = now
        judged.total.reads = 100_000
        let own = ArcHeat.Report(report, nanoseconds: report.end - report.start)
        return heat.step([own], [others], judged, hot: [], table)
    }

    @Test("an owner judges its arcs by what all nodes have answered of them")
    mutating func addsUp() throws {
        let change = try #require(step(ownArc, here: 1_000, table))
        #expect(change.mark == table.arc(ownArc).mark)
        #expect(Set(change.replicas) == Set(topology.members.map(\.id)).subtracting(own))
    }

    @Test("a loop that reports twice in a sub-window is not twice as busy")
    func averagesReports() {
        let length = HotKeyDetector.subWindowNanoseconds
        let halves = [0, length / 2].map { start in
            var report = LoopReport(start: start, end: start + length / 2)
            report.total.reads = 500
            return (loop: 1, report: report)
        }
        var other = LoopReport(start: 0, end: length)
        other.total.reads = 1_000
        let joined = HotKeyAggregator.joined(halves + [(loop: 2, report: other)])
        let rates = joined.map { $0.counts.total.reads * $0.perSecond }
        #expect(rates == [2_000, 2_000, 4_000])
    }

    private var own: Set<NodeID> { table.ownIndex.map { [topology.members[$0].id] } ?? [] }

    @Test("arcs of other owners are theirs to judge; those of another table are none of this one")
    mutating func leavesOthers() throws {
        for _ in 0..<5 { #expect(step(otherArc, here: 25_000, table) == nil) }
        for _ in 0..<5 { #expect(step(ownArc, here: 25_000, table, epoch: 99) == nil) }
    }

    @Test("under ketama no arc has replicas: clients go to the owner themselves")
    mutating func leavesKetama() throws {
        let founded = try Topology(
            founding: topology.members, ring: RingSettings(.ketama))
        let ketama = try RoutingTable(founded, for: topology.members[0].id)
        let arc = (0..<ketama.arcCount).first { ketama.isOwn(arc: $0) } ?? 0
        for _ in 0..<5 { #expect(step(arc, here: 25_000, ketama) == nil) }
    }

    @Test("replicas that nobody asks for any more go")
    mutating func takesReplicasAway() throws {
        let change = try #require(step(ownArc, here: 25_000, table))
        let replicated = try #require(try topology.replicating(change.mark, on: change.replicas))
        let next = try RoutingTable(replicated, for: topology.members[0].id)
        var last: ArcHeat.Change?
        for _ in 0..<4 * 31 where last == nil {
            now += HotKeyDetector.subWindowNanoseconds
            var judged = HotKeyWindow.Summary()
            judged.end = now
            last = heat.step([], [], judged, hot: [], next)
        }
        #expect(last?.mark == change.mark)
        #expect(last?.replicas == [])
    }

    @Test("each owner is told of what was answered from copies of its arcs, and of no other arc")
    func tellsOwners() throws {
        let (mine, theirs) = (ownArc, otherArc)
        let second = topology.members[1].id
        let one = try #require(try topology.replicating(table.arc(mine).mark, on: [second]))
        let both = try #require(
            try one.replicating(table.arc(theirs).mark, on: [topology.members[0].id]))
        let next = try RoutingTable(both, for: topology.members[0].id)
        let cold = try #require(
            (0..<next.arcCount).first { !next.isOwn(arc: $0) && $0 != theirs })
        var report = LoopReport(start: 0, end: HotKeyDetector.subWindowNanoseconds)
        report.tableEpoch = next.epoch
        report.arcs = [mine, theirs, cold].sorted().map { .init($0, reads: 5, writes: 0) }
        let told = ArcHeat.answered([report, report], next)
        #expect(told == [next.owner(ofArc: theirs): [.init(arc: theirs, reads: 10)]])
        report.tableEpoch = 1
        #expect(ArcHeat.answered([report], next).isEmpty)
    }
}
