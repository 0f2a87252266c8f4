import Testing

@testable import CacheNode

@Suite struct ClientMemoryTests {
    private static func memory(megabytes: Int, threads: Int) -> ClientMemory {
        var configuration = NodeConfiguration(cores: 4)
        configuration.memoryLimitBytes = megabytes << 20
        configuration.threads = threads
        return ClientMemory(configuration)
    }

    @Test("unread replies have a share, and readers go where they take all")
    func limitsUnreadReplies() {
        var memory = Self.memory(megabytes: 1_024, threads: 4)
        #expect(memory.unreadLimit == 64 << 20 && memory.share == 256 << 20)
        memory.addUnreadBytes(64 << 20)
        #expect(!memory.isOverUnreadLimit)
        memory.addUnreadBytes(1)
        #expect(memory.isOverUnreadLimit && !memory.isExhausted)
        memory.addUnreadBytes(192 << 20)
        #expect(memory.isExhausted)
        memory.addUnreadBytes(-memory.unreadBytes)
        #expect(memory.bufferBytes == 0 && !memory.isOverUnreadLimit)
    }

    @Test("the smallest node still takes the largest value")
    func hasRoomForAValue() {
        let memory = Self.memory(megabytes: 8, threads: 4)
        #expect(memory.inputLimit >= 2 << 20 && memory.unreadLimit == 16 << 20)
    }

    @Test("readers are closed in the third second in which others find no room")
    func notesRefusedStores() {
        var memory = Self.memory(megabytes: 64, threads: 1)
        for (second, count) in [3, 4, 5].enumerated() {
            let isShort = memory.noteRefusedStores(UInt64(count), evicts: true)
            #expect(isShort && memory.sparesReaders == (second < 2))
        }
        for (count, evicts) in [(5, true), (6, false)] {
            let isShort = memory.noteRefusedStores(UInt64(count), evicts: evicts)
            #expect(!isShort && memory.sparesReaders)
        }
    }

    @Test("the pool is told of each byte once")
    func tellsOfGrowth() {
        var memory = Self.memory(megabytes: 64, threads: 1)
        for (bytes, growth) in [(5, 5), (5, 0), (2, -3)] {
            memory.bufferBytes = bytes
            let told = memory.takeGrowth()
            #expect(told == growth)
        }
    }
}
