import Testing

@testable import DataPlane

/// Tests `ms ... G<token>`, for writes that arrive after the writer has lost its lock.
struct FencedWriteTests {
    @Test func aLowerTokenIsRefusedAndChangesNothing() {
        let harness = ShardHarness()
        #expect(harness.run("ms k 1 G7\r\na\r\n") == "HD\r\n")
        #expect(harness.run("ms k 1 G7\r\nb\r\n") == "HD\r\n", "the same holder writes again")
        #expect(harness.run("ms k 1 G6\r\nc\r\n") == "EX\r\n")
        #expect(harness.run("ms k 1 G6 MA\r\nc\r\n") == "EX\r\n")
        #expect(harness.run("ms k 1 G6 ME\r\nc\r\n") == "EX\r\n")
        #expect(harness.run("mg k v\r\n") == "VA 1\r\nb\r\n")
        #expect(harness.run("ms k 1 G9 MA\r\nd\r\n") == "HD\r\n")
        #expect(harness.run("ms k 1 G8\r\nc\r\n") == "EX\r\n", "an append counts, too")
        #expect(harness.run("mg k v\r\n") == "VA 2\r\nbd\r\n")
        #expect(harness.run("ms other 1 G1\r\nx\r\n") == "HD\r\n", "another key has its own")
    }

    @Test func theTokenOutlivesItsItem() {
        let harness = ShardHarness()
        _ = harness.run("ms deleted 1 G7\r\na\r\nms ended 1 G7 T1\r\na\r\nms plain 1 G7\r\na\r\n")
        #expect(harness.run("delete deleted\r\n") == "DELETED\r\n")
        harness.advance(seconds: 2)
        #expect(harness.run("ms deleted 1 G6\r\nb\r\n") == "EX\r\n")
        #expect(harness.run("ms ended 1 G6\r\nb\r\n") == "EX\r\n")
        #expect(harness.run("set plain 0 0 1\r\nb\r\n") == "STORED\r\n", "others need no token")
        #expect(harness.run("ms plain 1 G6\r\nc\r\n") == "EX\r\n")
        #expect(harness.run("get deleted ended plain\r\n") == "VALUE plain 0 1\r\nb\r\nEND\r\n")
        #expect(harness.run("ms deleted 1 G7\r\nb\r\n") == "HD\r\n")
    }

    @Test func evictedItemsAreRememberedAsWell() {
        let harness = ShardHarness(slots: 8)
        _ = harness.run("ms first 1 G7\r\na\r\n")
        let value = String(repeating: "x", count: 1_000)
        for number in 0..<2_000 { _ = harness.run("set k\(number) 0 0 1000\r\n\(value)\r\n") }
        #expect(harness.run("get first\r\n") == "END\r\n")
        #expect(harness.run("ms first 1 G6\r\nb\r\n") == "EX\r\n")
    }

    @Test func beyondItsBoundTheMemoryErrsOnTheSafeSide() {
        var memory = FenceMemory()
        for number in 1...UInt64(FenceMemory.limit) + 1 { memory.record(number, number) }
        #expect(memory.count <= FenceMemory.limit / 2 + 1)
        #expect(memory.floor > 0)
        #expect(memory.highest(1, isOnItem: false) >= 1, "a forgotten key may have seen it")
        #expect(memory.highest(1, isOnItem: true) == 0, "an item knows its own")
        let last = UInt64(FenceMemory.limit) + 1
        #expect(memory.highest(last, isOnItem: false) == last)
    }

    /// The table drops the lower half of its tokens, and an item since written without a token has
    /// no record of its key's token.
    @Test func aForgottenTokenCountsForWhatWasWrittenWithoutOne() {
        let harness = ShardHarness()
        #expect(harness.run("ms k 1 G7\r\na\r\nms mine 1 G9\r\na\r\n") == "HD\r\nHD\r\n")
        for number in 0..<FenceMemory.limit {
            _ = harness.run("ms other\(number) 1 G\(100 + number)\r\na\r\n")
        }
        #expect(harness.run("set k 0 0 1\r\nb\r\n") == "STORED\r\n")
        #expect(harness.run("ms k 1 G6\r\nc\r\n") == "EX\r\n")
        #expect(harness.run("ms mine 1 G9\r\nb\r\n") == "HD\r\n", "an item knows its own")
    }

    @Test func aLargeValueIsFencedAsWell() {
        let harness = ShardHarness()
        _ = harness.run("ms k 1 G7\r\na\r\n")
        let value = String(repeating: "x", count: 100_000)
        #expect(harness.run("ms k 100000 G6\r\n\(value)\r\n") == "EX\r\n")
        #expect(harness.run("ms k 100000 G8\r\n\(value)\r\n") == "HD\r\n")
        #expect(harness.run("ms k 1 G7\r\na\r\n") == "EX\r\n")
    }

    @Test(arguments: ["mg k G5", "md k G5", "ma k G5"])
    func onlyWritesTakeAToken(line: String) {
        #expect(ShardHarness().run("\(line)\r\n").hasPrefix("CLIENT_ERROR"))
    }
}
