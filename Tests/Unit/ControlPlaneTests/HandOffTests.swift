// Hand-offs through consensus: the reports of source and target, and the leader's decisions.
import ControlPlane
import Placement
import Primitives
import SWIM
import Testing

@Suite struct HandOffTests {
    private static let (a, b) = (Member.id(ofName: "a"), Member.id(ofName: "b"))

    /// `a` has founded a cluster and owns everything; `b` has joined.
    private func joined() throws -> TestNodes {
        var cluster = TestNodes()
        cluster.settings.movesItems = true
        try cluster.start("a", .found(RingSettings()))
        try cluster.start("b", .join(["a:21211"]))
        while cluster["b"].installed?.handOffs.isEmpty ?? true {
            cluster.run(milliseconds: 10)
            try #require(cluster.now < Instant(nanoseconds: 10_000_000_000))
        }
        return cluster
    }

    private func handOff(_ cluster: TestNodes) throws -> HandOff {
        try #require(cluster["a"].instance.topology?.handOffs.first)
    }

    private func say(
        _ news: HandOffReport.Status, of id: UInt64, by name: String, _ cluster: inout TestNodes
    ) {
        cluster.step(.handOff(HandOffReport(id: id, news: news)), on: name)
        cluster.run(milliseconds: 30)
    }

    @Test func aNewcomerGetsItsArcsWithTheirItems() throws {
        var cluster = try joined()
        #expect(cluster["a"].installed?.owns(Self.b) == false)
        var count = 0
        while let next = cluster["a"].instance.topology?.handOffs.first {
            #expect(next.source == Self.a && next.target == Self.b)
            say(.caughtUp, of: next.id, by: "a", &cluster)
            say(.delivered, of: next.id, by: "b", &cluster)
            cluster.run(milliseconds: 100)
            #expect(cluster["a"].instance.topology?.handOffs.first?.id != next.id)
            count += 1
            try #require(count < 50)
        }
        #expect(count == 1, "up to half of the ring at a time")
        let table = try RoutingTable(try #require(cluster["b"].installed), for: Self.b)
        #expect(abs(table.shares[1].share - 0.5) < 0.05)
        let first = Version(epoch: 1, counter: 0)
        #expect(table.topology.records.allSatisfy { $0.minVersion == first }, "nothing is lost")
    }

    @Test func foundersGetTheirArcsAtOnceAndLaterNodesByHandOffs() throws {
        let names = ["a", "b", "c", "d", "e"]
        var cluster = TestNodes()
        cluster.settings.movesItems = true
        let seeds = names.map { SWIMInstance.Address("\($0):21211") }
        for name in names { try cluster.start(name, .expect(5, seeds, RingSettings())) }
        cluster.run(milliseconds: 3_000)
        for name in names {
            #expect(cluster.members(name) == names)
            #expect(cluster[name].installed?.owns(Member.id(ofName: name)) == true)
        }
        // No hand-off was reported as finished, because none was needed.
        #expect(try #require(cluster["a"].installed).handOffs.allSatisfy { $0.phase == .copying })
        try cluster.start("f", .join(seeds))
        cluster.run(milliseconds: 1_000)
        #expect(cluster.members("f") == names + ["f"])
        #expect(cluster["f"].installed?.owns(Member.id(ofName: "f")) == false)
    }

    /// The last changes prove that the source has stopped, whether or not the leader knows it.
    @Test func theTargetServesAsSoonAsEverythingIsThere() throws {
        var cluster = try joined()
        let id = try handOff(cluster).id
        say(.delivered, of: id, by: "b", &cluster)
        #expect(cluster["b"].lease.delivered == 0, "it owns nothing yet")
        #expect(try handOff(cluster).phase == .copying, "only the source can say that")
        // The source's loops take the table, and the leader does not hear of it for a while.
        cluster.nodes["a"]?.installs = false
        say(.caughtUp, of: id, by: "a", &cluster)
        let switched = try handOff(cluster)
        #expect(switched.id == id && switched.phase == .switched)
        say(.delivered, of: id, by: "b", &cluster)
        let epoch = try #require(cluster["b"].installed?.ownershipEpoch(of: switched))
        #expect(cluster["b"].lease.delivered == id && cluster["b"].lease.settled < epoch)
        #expect(try handOff(cluster) == switched, "what is served now must not be withheld again")
        cluster.nodes["a"]?.installs = true
        cluster.step(.installed(epoch: epoch), on: "a")
        cluster.run(milliseconds: 300)
        #expect(cluster["a"].instance.topology?.handOffs.contains { $0.id == id } == false)
    }

    @Test func aTargetWithoutTheLastChangesBeginsWithNothing() throws {
        var cluster = try joined()
        let id = try handOff(cluster).id
        say(.undelivered, of: id, by: "b", &cluster)
        #expect(try handOff(cluster).phase == .copying, "nothing was given away")
        say(.caughtUp, of: id, by: "a", &cluster)
        say(.undelivered, of: id, by: "b", &cluster)
        let records = try #require(cluster["a"].instance.topology?.records)
        #expect(records.contains { $0.minVersion > Version(epoch: 1, counter: 0) })
        #expect(cluster["b"].events.contains { $0.isAbout(.beginCold(id)) })
    }

    @Test func whatFailsIsCalledOffAndTriedAgainLater() throws {
        var cluster = try joined()
        let id = try handOff(cluster).id
        say(.failed, of: id, by: "b", &cluster)
        #expect(cluster["a"].events.contains { $0.isAbout(.abortHandOff(id)) })
        cluster.run(milliseconds: 500)
        #expect(cluster["a"].instance.topology?.handOffs == [])
        cluster.run(milliseconds: 1_000)
        #expect(try handOff(cluster).id > id)
    }
}

extension Event {
    /// Returns true if this command has changed the table.
    fileprivate func isAbout(_ command: Command) -> Bool {
        if case .tableChanged(_, command) = self { true } else { false }
    }
}
