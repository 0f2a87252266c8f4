import DataPlane
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// Tests the reads of a node's own keys that an event loop answers from its own copies.
@Suite final class HotReadTests {
    private let bench: Bench
    private let client: ConnectionNumber

    init() throws {
        bench = try Bench(members: 1)
        client = bench.connect()
        #expect(bench.run("ms hot 3 F5 T100\r\nabc\r\n", of: client) == "HD\r\n")
    }

    private func read(_ line: String = "get hot", notBefore: Version = .lowest, tries: Int = 17)
        -> String?
    {
        bench.withCommand(line + "\r\n") {
            bench.readHot($0, notBefore: notBefore, of: client, tries: tries)
        }
    }

    @Test("a million reads of a hot key take the lock zero times")
    func takesNoLock() {
        #expect(read() != nil)
        let (before, handle) = (bench.host.locks, bench.handle(client))
        let hits = bench.withCommand("get hot\r\n") { read in
            (0..<1_000_000).count { _ in
                defer { bench.reply.removeAll() }
                return bench.router.readHot(
                    read, notBefore: .lowest, of: handle, reply: &bench.reply) != nil
            }
        }
        #expect(hits == 1_000_000 && bench.host.locks == before)
    }

    @Test(
        "a loop's copy gives the reply that the shard gives",
        arguments: [
            "get hot", "gets hot", "mg hot v", "mg hot s f c k Oab v", "mg hot q", "mg hot v N30",
        ])
    func repliesLikeShard(line: String) {
        #expect(read(line) == bench.run(line + "\r\n", of: client))
    }

    @Test("a loop's copy gives the binary response that the shard gives")
    func respondsLikeShard() {
        let hot = bench.withRequest(.getWithKey, "hot") { bench.readHot($0, of: client) }
        _ = bench.withRequest(.getWithKey, "hot") { bench.submit($0, of: client) }
        #expect(hot == String(decoding: bench.reply.bytes.unsafeBytes, as: UTF8.self))
    }

    @Test(
        "a command that changes the item or asks about its use goes to the shard",
        arguments: ["gat 5 hot", "mg hot v T5", "mg hot t", "mg hot h", "mg hot l", "mg hot v R30"])
    func leavesOtherReads(line: String) {
        #expect(read() != nil && read(line) == nil)
    }

    @Test(
        "every change ends the copy, and the next one gives the new reply",
        arguments: [
            "set hot 0 0 3\r\nxyz", "set hot 0 0 40\r\n" + String(repeating: "y", count: 40),
            "append hot 0 0 1\r\nd", "touch hot 50", "mg hot T50",
        ])
    func endsWithChange(command: String) {
        #expect(read() != nil)
        _ = bench.run(command + "\r\n", of: client)
        #expect(read(tries: 1) == nil)
        #expect(read("gets hot") == bench.run("gets hot\r\n", of: client))
    }

    @Test(
        "a removed or stale item has no copy",
        arguments: ["delete hot", "md hot I", "touch hot -1"])
    func endsWithRemoval(command: String) {
        #expect(read() != nil)
        _ = bench.run(command + "\r\n", of: client)
        #expect(read() == nil)
    }

    @Test("a copy ends with its item's time to live")
    func expires() {
        #expect(read() != nil)
        bench.pass(milliseconds: 99_000)
        #expect(read(tries: 1) != nil)
        bench.pass(milliseconds: 2_000)
        #expect(read() == nil)
    }

    @Test("a copy is not served under a table that voids its version")
    func followsTable() {
        #expect(read() != nil && read(notBefore: Version(epoch: 2, counter: 0)) == nil)
    }

    @Test("a client that watches the reads sees those of a hot key")
    func yieldsToWatchers() {
        #expect(read() != nil)
        bench.host.shard.watching = .fetchers
        #expect(read() == nil)
    }

    @Test("a key that changes after every read is copied only once in 16 reads")
    func waitsForReads() {
        let before = bench.host.locks
        for _ in 0..<160 {
            #expect(read(tries: 1) == nil)
            _ = bench.run("set hot 0 0 1\r\nx\r\n", of: client)
        }
        #expect(bench.host.locks - before == 10)
    }

    @Test("a loop copies at most 32 keys, and drops a copy when its key leaves the list")
    func limitsKeys() {
        #expect(read() != nil)
        let hashes = (0..<32).map { bench.hash("key-\($0)") } + [bench.hash("hot")]
        bench.router.listHotKeys(hashes)
        let indices = hashes.map { bench.router.loopCopies.index(of: $0) }
        #expect(indices == Array(0..<32) + [nil])
        #expect(read(tries: 1) == nil)
    }
}
