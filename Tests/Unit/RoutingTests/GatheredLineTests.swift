import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Lines with keys of several nodes.
@Suite struct GatheredLineTests {
    private let bench: Bench

    init() throws { bench = try Bench() }

    /// Sends a line as a loop does: keys of this node have been answered with `own`.
    private func retrieve(
        _ keys: [(name: String, owner: Int)], own: [String: String], of client: ConnectionNumber
    ) {
        for (key, owner) in keys {
            if owner > 0 {
                gather(key, for: owner, of: client)
            } else {
                bench.reply.bytes.append(text: own[key] ?? "")
            }
        }
        bench.router.sendGathered(behind: &bench.reply)
        bench.reply.bytes.append("END\r\n")
        bench.router.holdBack(&bench.reply, of: client)
    }

    private func gather(
        _ key: String, _ verb: Verb = .get, for owner: Int, of client: ConnectionNumber
    ) {
        let hash = bench.hash(key)
        Array(key.utf8).withUnsafeBytes {
            bench.router.gather(
                $0, hash, verb, exptime: 0, isBackedUp: false, caller: .nobody, for: owner,
                of: client, behind: &bench.reply)
        }
    }

    private func hit(_ key: String) -> String { "VALUE \(key) 0 1\r\n\(key.last ?? "x")\r\n" }

    @Test func eachOwnerIsAskedOnceAndTheirHitsComeInTheOrderOfTheKeys() {
        let client = bench.connect()
        retrieve(
            [("a1", 1), ("b2", 2), ("c0", 0), ("d1", 1), ("e2", 2)], own: ["c0": hit("c0")],
            of: client)
        let (one, two) = (bench.requests(1), bench.requests(2))
        #expect(one.map(\.text) == ["get a1 d1\r\n"] && two.map(\.text) == ["get b2 e2\r\n"])
        bench.answer(2, two[0].identifier, hit("b2") + hit("e2") + "END\r\n")
        #expect(bench.take(client) == "")
        bench.answer(1, one[0].identifier, hit("d1") + "END\r\n")
        #expect(bench.take(client) == hit("b2") + hit("c0") + hit("d1") + hit("e2") + "END\r\n")
    }

    @Test func anOwnerThatIsSilentTakesItsOwnKeysAlone() {
        let client = bench.connect()
        retrieve([("a1", 1), ("b2", 2)], own: [:], of: client)
        bench.answer(2, 1, hit("b2") + "END\r\n")
        bench.close(1)
        #expect(bench.take(client) == hit("b2") + "END\r\n")
    }

    @Test func theOnlyOwnersAnswerIsInOrderAsItIs() {
        let client = bench.connect()
        retrieve([("a1", 1), ("b1", 1)], own: [:], of: client)
        bench.answer(1, 1, hit("a1") + hit("b1") + "END\r\n")
        #expect(bench.take(client) == hit("a1") + hit("b1") + "END\r\n")
    }

    @Test func aLineEndsWithItsConnection() {
        let (client, next) = (bench.connect(), bench.connect())
        gather("a", for: 1, of: client)
        _ = bench.router.disconnect(client)
        retrieve([("b", 1), ("c", 1)], own: [:], of: next)
        let isGathering = bench.router.isGathering
        #expect(!isGathering && bench.requests(1).map(\.text) == ["get b c\r\n"])
    }

    @Test("keys that are touched go one by one, as each may have to wait for its copies")
    func touchedKeysGoAlone() {
        let client = bench.connect()
        for key in ["a", "b"] { gather(key, .gat, for: 1, of: client) }
        bench.router.sendGathered(behind: &bench.reply)
        #expect(bench.requests(1).map(\.text) == ["gat 0 a\r\n", "gat 0 b\r\n"])
    }

    @Test("a key that follows its own write goes alone, so that it can wait for that write")
    func writtenKeyGoesAlone() {
        let client = bench.connect()
        let queue = bench.router.responder.replies.connections.find(client)
        queue?.pointee.keys.markOrdered(bench.hash("c"))
        retrieve([("a", 1), ("b", 1), ("c", 1), ("d", 1)], own: [:], of: client)
        #expect(bench.requests(1).map(\.text) == ["get a b\r\n", "get c\r\n", "get d\r\n"])
    }
}
