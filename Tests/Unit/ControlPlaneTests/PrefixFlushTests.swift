// Prefix flushes in a cluster: completion, members that do not support them, removal from the
// record, and the absence of side effects.
import Placement
import Primitives
import Raft
import SWIM
import Testing

@testable import ControlPlane

@Suite struct PrefixFlushTests {
    private static let names = ["a", "b", "c"]

    private func formed() throws -> TestNodes {
        var cluster = try TestNodes.cluster(Array(Self.names.dropLast()))
        try cluster.start("c", .join(["a:21211"]))
        cluster.run(milliseconds: 2_000)
        for name in Self.names { try #require(cluster.members(name) == Self.names) }
        return cluster
    }

    private func flush(
        _ prefix: String, _ ticket: UInt64, on name: String, _ cluster: inout TestNodes
    ) {
        cluster.step(.request(.flushPrefix(Array(prefix.utf8)), ticket: ticket), on: name)
    }

    private func flushes(_ cluster: TestNodes, on name: String = "a") -> [String] {
        cluster[name].flushes.flushes.map { String(decoding: $0.prefix, as: UTF8.self) }
    }

    @Test func itIsDoneWhenNobodyServesThePast() throws {
        var cluster = try formed()
        cluster.nodes["c"]?.installs = false
        flush("a:", 7, on: "b", &cluster)
        cluster.run(milliseconds: 500)
        #expect(cluster["b"].answers[7] == nil, "c has not heard of it, and has a lease")
        cluster.run(milliseconds: 2_500)
        guard case .done(let epoch) = cluster["b"].answers[7] else {
            Issue.record("\(String(describing: cluster["b"].answers[7]))")
            return
        }
        #expect(cluster["b"].installed?.epoch == epoch && flushes(cluster) == ["a:"])
        #expect(!cluster.mayServe("c", since: 1))
    }

    /// A node may have to recall copies each time, from holders that do not answer.
    @Test func whoIsALittleBehindAllTheTimeGoesOnServing() throws {
        var cluster = try formed()
        cluster.installMilliseconds = 400
        for ticket in 1...UInt64(80) {
            flush("\(ticket % 10):", ticket, on: "a", &cluster)
            cluster.run(milliseconds: 50)
        }
        for name in Self.names { #expect(cluster.mayServe(name, since: 1), "\(name)") }
    }

    /// Tables do not carry flushes, so a node whose lease has lapsed must learn them before it
    /// serves.
    @Test func whoComesBackKnowsWhatWasFlushed() throws {
        var cluster = try formed()
        let epoch = try #require(cluster["a"].installed?.epoch)
        // It answers pings, so it stays a member.
        let c = Member.id(ofName: "c")
        cluster.drops = { message in
            if case .swim = message.body { return false }
            return message.sender == c || message.receiver == c
        }
        flush("a:", 1, on: "a", &cluster)
        cluster.run(milliseconds: 2_500)
        guard case .done(epoch) = cluster["a"].answers[1] else {
            Issue.record("\(cluster["a"].answers)")
            return
        }
        #expect(!cluster.mayServe("c", since: 1) && flushes(cluster, on: "c").isEmpty)
        cluster.drops = { _ in false }
        cluster.nodes["c"]?.installs = false
        cluster.run(milliseconds: 1_000)
        #expect(cluster["c"].instance.state.flushes.flushes.count == 1)
        #expect(!cluster.mayServe("c", since: 1), "its shards have not learnt of it")
        let newest = cluster["c"].instance.state.flushes.newest
        cluster.step(.installed(epoch: epoch, flush: newest), on: "c")
        cluster.run(milliseconds: 500)
        #expect(cluster["c"].installed?.epoch == epoch && cluster.mayServe("c", since: 1))
    }

    /// Work that depends on epochs and owners continues: ranges split and arcs keep their replicas.
    @Test func flushingAllTheTimeChangesNothingElse() throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings(.range)))
        for name in ["b", "c"] {
            try cluster.start(name, .join([SWIMInstance.Address("a:21211")]))
        }
        cluster.run(milliseconds: 2_000)
        let mark = ArcMark.boundary([])
        let replica = Member.id(ofName: "c")
        cluster.step(.request(.replicate(mark, [replica]), ticket: 9_000), on: "a")
        cluster.run(milliseconds: 100)
        let before = try #require(cluster["a"].installed)
        let tables = cluster["a"].installations
        for ticket in 1...UInt64(200) {
            flush("\(ticket % 10):", ticket, on: Self.names[Int(ticket) % 3], &cluster)
            cluster.run(milliseconds: 10)
        }
        cluster.run(milliseconds: 500)
        #expect(
            (1...UInt64(200)).allSatisfy { ticket in
                if case .done = cluster[Self.names[Int(ticket) % 3]].answers[ticket] {
                    true
                } else {
                    false
                }
            })
        #expect(cluster["a"].installed == before && cluster["a"].installations == tables)
        #expect(before.overrides.contains { $0.mark == mark && $0.replicas == [replica] })
        // Flushes do not invalidate the counts that owners report under a table.
        let keys = (0..<1_000).map { Array("user/\(1_000 + $0)".utf8) }
        for name in Self.names {
            flush("x", 900, on: name, &cluster)
            let table = try RoutingTable(before, for: Member.id(ofName: name))
            let isOwner = table.owner(ofArc: 0) == table.ownIndex
            let samples = isOwner ? [RangeSample(mark, items: 100_000, keys: keys)] : []
            cluster.step(.rangesCounted(samples, epoch: before.epoch), on: name)
        }
        cluster.run(milliseconds: 300)
        #expect(cluster["a"].installed?.ring.splits.isEmpty == false)
    }

    /// Thousands of flushes must not make thousands of rounds.
    @Test func thoseThatComeMeanwhileGoTogether() throws {
        var cluster = try formed()
        let before = cluster["a"].instance.raft.lastIndex
        let tickets = 1...UInt64(200)
        for ticket in tickets { flush("\(ticket):", ticket, on: "b", &cluster) }
        cluster.run(milliseconds: 1_000)
        for ticket in tickets {
            guard case .done = cluster["b"].answers[ticket] else {
                Issue.record("\(ticket): \(String(describing: cluster["b"].answers[ticket]))")
                return
            }
        }
        let after = cluster["a"].instance.raft.lastIndex
        #expect(after - before == 1 + 4 && flushes(cluster).count == 200)
    }

    @Test func whatAllHaveRemovedIsForgotten() throws {
        var cluster = try formed()
        let epoch = cluster["a"].installed?.epoch
        flush("a:", 1, on: "a", &cluster)
        cluster.run(milliseconds: 15_000)
        #expect(flushes(cluster) == ["a:"], "nobody has removed anything")
        let number = cluster["a"].flushes.newest
        for name in ["a", "b"] { cluster.step(.flushesSwept(through: number), on: name) }
        cluster.run(milliseconds: 15_000)
        #expect(flushes(cluster) == ["a:"], "c has not")
        cluster.step(.flushesSwept(through: number), on: "c")
        cluster.run(milliseconds: 15_000)
        #expect(flushes(cluster).isEmpty && cluster["a"].flushes.newest == number)
        // New flushes also remove the completed ones from the record.
        flush("b:", 2, on: "b", &cluster)
        cluster.run(milliseconds: 100)
        let next = cluster["a"].flushes.newest
        for name in Self.names { cluster.step(.flushesSwept(through: next), on: name) }
        cluster.run(milliseconds: 1_500)
        flush("c:", 3, on: "b", &cluster)
        cluster.run(milliseconds: 100)
        #expect(flushes(cluster) == ["c:"])
        #expect(cluster["a"].installed?.epoch == epoch && cluster["c"].flushes.gaps == 0)
    }

    /// While a node still recalls copies, its shards may have done the rest.
    @Test func whatIsSweptBeforeItIsKnownIsNotForgotten() throws {
        var cluster = try formed()
        cluster.nodes["c"]?.installs = false
        flush("a:", 1, on: "a", &cluster)
        cluster.run(milliseconds: 100)
        let number = cluster["a"].flushes.newest
        for name in Self.names { cluster.step(.flushesSwept(through: number), on: name) }
        cluster.run(milliseconds: 500)
        flush("b:", 2, on: "a", &cluster)
        cluster.run(milliseconds: 200)
        #expect(flushes(cluster) == ["a:", "b:"])
        #expect(cluster["c"].instance.appliedIndex > number)
        #expect(cluster["c"].instance.flushing.gaps == 0, "all that it has would be void")
    }

    @Test func aFullMemoryIsAnError() throws {
        var cluster = try TestNodes.cluster(["a"])
        cluster.run(milliseconds: 5_000)
        for ticket in 1...UInt64(PrefixFlush.limit) {
            flush("\(ticket):", ticket, on: "a", &cluster)
            if ticket.isMultiple(of: 128) { cluster.run(milliseconds: 200) }
        }
        cluster.run(milliseconds: 1_000)
        #expect(flushes(cluster).count == PrefixFlush.limit)
        flush("one more", 9_999, on: "a", &cluster)
        cluster.run(milliseconds: 100)
        #expect(cluster["a"].answers[9_999] == .unchanged(.tooManyFlushes))
        cluster.step(.flushesSwept(through: cluster["a"].flushes.newest), on: "a")
        cluster.run(milliseconds: 500)
        flush("one more", 10_000, on: "a", &cluster)
        cluster.run(milliseconds: 100)
        #expect(flushes(cluster) == ["one more"])
    }

    // MARK: Older releases

    /// A leader of 0.5.0 takes a node that omits fields 6 and 7 to know every flush.
    @Test func aLeaseRequestHasFlushNumbersOfZero() {
        let fields: [UInt8] = [6 << 3, 0, 7 << 3, 0]
        #expect(Array(LeaseRequest.blank.protobuf.suffix(4)) == fields)
    }

    /// An older release reads a flush as a command that changes nothing.
    @Test func aFormerReleaseGoesOnWithTheSameTable() throws {
        let command = Command.flushPrefixes([[97]], sweptThrough: 3)
        let known = Command.unpin([]).protobuf
        #expect(Array(command.protobuf.prefix(known.count)) == known)
        var former = try CoordinatorState(founding: 2, member("a"), RingSettings())
        let before = former
        #expect(former.apply(.unpin([])) == .unchanged(.outdated) && former == before)
    }

    /// An older leader's leases and snapshots carry no flushes, so a member's items may predate a
    /// flush.
    @Test func whatAFormerLeaderHasForgottenIsVoid() throws {
        var cluster = try formed()
        let known = try #require(cluster["c"].installed)
        var c = cluster["c"].instance
        let applied = c.appliedIndex
        var snapshot = c.state
        _ = snapshot.apply(.newEpoch)
        var fields = ProtobufWriter()
        fields.part(snapshot.flushes, field: 65)
        let former = try CoordinatorState(
            snapshot: Array(snapshot.protobuf.dropLast(fields.bytes.count)), at: applied + 50)
        c.noteFlushGap(before: former.flushes)
        #expect(c.flushing.gaps == 1 && c.knownFlushes.gaps == 1)
        // A node that has applied every entry covered by the snapshot has missed nothing.
        c.noteFlushGap(before: FlushMemory(forgottenThrough: applied))
        #expect(c.flushing.gaps == 1)
        // A lease is valid once the newest flush that it names has been applied.
        cluster.isolated = ["c"]
        cluster.run(milliseconds: 2_500)
        var effects: [ControlPlaneInstance.Effect] = []
        c = cluster["c"].instance
        func hear(index: UInt64) {
            let response = LeaseResponse(
                clock: cluster.now.nanoseconds, bootID: 1, milliseconds: 1_800,
                settledEpoch: known.epoch, spreadEpoch: known.epoch, isNoVoter: false,
                commitIndex: index, latestFlush: index)
            c.receive(response, at: cluster.now, &effects)
        }
        hear(index: c.appliedIndex + 1)
        #expect(cluster.now >= c.lease.end)
        c.promisedLease = nil
        hear(index: c.appliedIndex)
        #expect(cluster.now < c.lease.end)
    }
}
