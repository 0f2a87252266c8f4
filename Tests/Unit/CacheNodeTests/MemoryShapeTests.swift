import NodeMemory
import Testing

@Suite("MemoryShape")
struct MemoryShapeTests {
    @Test(
        "a small node has fewer shards, but not fewer than threads",
        arguments: [
            (64, 1, 4), (64, 4, 4), (128, 4, 8), (256, 4, 16), (1_024, 4, 16), (1_024, 1, 4),
            (64, 12, 16), (4_096, 12, 64), (4, 4, 2),
        ])
    func countsShards(mebibytes: Int, threads: Int, shards: Int) {
        let settings = MemorySettings(
            limitBytes: mebibytes << 20, threads: threads, itemSizeLimitBytes: 1 << 20,
            memoryFile: nil, saveFile: nil, isAlone: true, stopSeconds: 0)
        #expect(MemoryShape(settings).shards == shards)
    }
}
