import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Storage
import Testing

@testable import Routing

/// Tests how the router handles commands, other nodes' requests and new tables.
@Suite final class ClusterRouterTests {
    private let bench: Bench

    init() throws { bench = try Bench() }

    private func route(_ text: String, _ place: KeyPlace, isPeer: Bool = false) -> KeyRoute {
        let (command, key, connection) = (
            bench.command(text), bench.key(in: text), bench.connect(isPeer: isPeer)
        )
        return bench.router.chooseRoute(
            [command], key.span.bytes, KeyHash(of: key.span.bytes), place, isAlone: true,
            of: connection)
    }

    @Test("a client's write waits for a key that this node may not serve; all else is refused")
    func routes() {
        let own = KeyRoute.member(bench.place(0), isToHolder: false)
        #expect(route("get k\r\n", .other(2)) == .member(2, isToHolder: false))
        #expect(route("delete k\r\n", .unsettled) == own && route("gat 1 k\r\n", .unsettled) == own)
        #expect(route("get k\r\n", .unsettled) == .refused(.unsettled))
        #expect(route("delete k\r\n", .unsettled, isPeer: true) == .refused(.unsettled))
        #expect(route("delete k\r\n", .withheld) == own)
        #expect(route("mg k N30\r\n", .withheld) == .refused(.withheld))
        #expect(route("get k\r\n", .moved, isPeer: true) == .refused(.moved))
    }

    @Test("reads in a row share a frame, unless a reply of this node comes between them")
    func joinsReads() {
        let (client, command) = (bench.connect(), bench.peerCommand("get k\r\n"))
        for between in ["", "", "VERSION 1\r\n"] {
            bench.reply.bytes.append(text: between)
            Array("get k\r\n".utf8).withUnsafeBytes {
                bench.router.forward(command, $0, to: 1, of: client, behind: &bench.reply)
            }
        }
        #expect(bench.requests(1).map(\.text) == ["get k\r\nget k\r\n", "get k\r\n"])
        bench.answer(1, 2, "VALUE k 0 1\r\nx\r\nEND\r\n")
        bench.answer(1, 1, "END\r\nEND\r\n")
        #expect(bench.take(client) == "END\r\nEND\r\nVERSION 1\r\nVALUE k 0 1\r\nx\r\nEND\r\n")
    }

    @Test("a change is overdue by the clock as it is, however long ago the turn began")
    func judgesDeadlines() {
        let deadline = bench.now
        bench.host.now = deadline.advanced(by: .milliseconds(1))
        let refusals = [1, 2].map {
            bench.router.refusal(of: PeerFrame(.request, epoch: $0, deadline: deadline))
        }
        #expect(refusals == [nil, .behind])
        let areOverdue = [false, true].map { isUnordered in
            bench.router.beginRequest(
                1, of: nil, deadline: deadline, isUnordered: isUnordered, into: &bench.reply)
            return bench.router.served?.isOverdue
        }
        #expect(areOverdue == [true, false])
        bench.turn()
        let refusal = bench.router.refusal(of: PeerFrame(.request, epoch: 1, deadline: deadline))
        #expect(refusal == .expired)
    }

    @Test("a frame that has come in part waits for its rest")
    func takesWholeFrames() throws {
        let client = bench.connect()
        var bytes = ByteWriter(capacity: 128)
        for number in UInt64(1)...2 {
            bench.forward("delete k\r\n", of: client, to: 1)
            PeerFrame(.reply, identifier: number, epoch: 1).encode(
                with: Array("DELETED\r\n".utf8), into: &bytes)
        }
        let part = UnsafeRawBufferPointer(rebasing: bytes.unsafeBytes.dropLast())
        let (link, now, count) = (bench.link(1), bench.now, bytes.count)
        let used = try bench.router.receive(part, over: link, at: now)
        #expect(used == count / 2 && bench.take(client) == "DELETED\r\n")
        withExtendedLifetime(bytes) {}
    }

    @Test("what no node sends ends its link")
    func judgesFrames() {
        let link = bench.link(1)
        let others = CoherenceMessage(sender: Bench.member(2).id, body: .forgotten(session: 1))
        #expect(bench.receive(link, .coherence, 0, others.protobuf) == .unreadable)
        #expect(bench.receive(link, .handOff, 0, [1]) == .unreadable)
        #expect(bench.receive(link, .hello, 0, []) == .unasked)
        #expect(bench.receive(link, .refused, 0, Array("no".utf8)) == .refused("no"))
    }

    @Test("nothing is served under a new table before the lease is read; versions follow later")
    func installsInTwoSteps() throws {
        let key = Array(try bench.key(of: 0).utf8)
        let topology = try bench.table.topology.changing(members: [0, 1].map(Bench.member))
        let table = try RoutingTable(topology, for: Bench.member(0).id)
        func isServed() -> Bool {
            let verdict = bench.router.gate?.pointee.verdict(
                key.span.bytes, KeyHash(of: key.span.bytes))
            return if case .serve? = verdict { true } else { false }
        }
        bench.router.install(ServeGate(table), OwnHandOffs(table, bootID: 1), ClusterFlushes())
        #expect(!isServed())
        bench.turn()
        let before = bench.host.shard.epoch
        bench.router.adopt(epoch: table.epoch)
        let after = bench.host.shard.epoch
        #expect(isServed() && before == 1 && after == table.epoch)
    }
}
