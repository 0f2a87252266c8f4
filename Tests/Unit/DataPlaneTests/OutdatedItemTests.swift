import Primitives
import Testing

@testable import DataPlane

@Suite struct OutdatedItemTests {
    /// Two loops may briefly use different tables, so one can find an item that the other misses.
    @Test(arguments: ["delete k", "md k"])
    func whatIsDeletedUnderTheNewerTableIsGoneUnderTheOlder(command: String) {
        let harness = ShardHarness()
        _ = harness.run("set k 0 0 1\r\nx\r\n")
        let newer = Version(epoch: harness.shard.epoch + 1, counter: 0)
        harness.notBefore = newer
        #expect(harness.run("get k\r\n") == "END\r\n")
        #expect(["NOT_FOUND\r\n", "NF\r\n"].contains(harness.run(command + "\r\n")))
        harness.notBefore = .lowest
        #expect(harness.run("get k\r\n") == "END\r\n")
    }

    @Test func aFailedSetUnderTheNewerTableRemovesTheOldValueUnderTheOlder() {
        let harness = ShardHarness(itemSizeLimit: 1_000)
        _ = harness.run("set k 0 0 1\r\nx\r\n")
        harness.notBefore = Version(epoch: harness.shard.epoch + 1, counter: 0)
        let reply = harness.run("set k 0 0 999\r\n\(String(repeating: "x", count: 999))\r\n")
        #expect(reply == "SERVER_ERROR object too large for cache\r\n")
        harness.notBefore = .lowest
        #expect(harness.run("get k\r\n") == "END\r\n")
    }
}
