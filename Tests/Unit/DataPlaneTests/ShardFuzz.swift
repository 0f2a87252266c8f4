// A whole shard under any stream of commands: storage, expiry, eviction, fill leases and fences.

import DataPlane
import Primitives
import Storage

#if !FUZZING
    import TestScripts
    import Testing
#endif

/// Memory that is reused for all inputs, because allocating it takes longer than most inputs do.
///
/// Items with six different TTLs fill it.
private let memory = ShardMemory(slots: 6, indexBytes: 1 << 14)
private let itemSizeLimit = 20_000

/// Called by libFuzzer.
///
/// Between commands, a byte 0xFF advances the clock by a second and 0xFE by an hour. 0xFD runs an
/// expiry sweep, which takes longer than ten commands.
func fuzzShard(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    guard count > 0 else { return 0 }
    memory.clear()
    let harness = ShardHarness(
        on: memory, itemSizeLimit: itemSizeLimit, evicts: start[0] & 1 == 0)
    var rest = UnsafeBufferPointer(start: start + 1, count: count - 1)[...]
    for _ in 0..<32 {
        let end = rest.firstIndex { $0 >= 0xFD } ?? rest.endIndex
        let commands = Array(rest[..<end])
        let reply = harness.answer(commands)
        // A key takes two bytes, and brings an item and its header at most.
        precondition(
            reply.count <= (commands.count / 2 + 1) * (itemSizeLimit + 400),
            "\(reply.count) bytes answer \(commands.count)")
        guard end < rest.endIndex else { break }
        switch rest[end] {
        case 0xFF: harness.advance(seconds: 1)
        case 0xFE: harness.advance(seconds: 3_600)
        default: while harness.shard.store.maintain(at: harness.now.instant) {}
        }
        rest = rest[(end + 1)...]
    }
    let statistics = harness.statistics
    precondition(
        statistics.items >= 0 && statistics.liveBytes >= 0 && statistics.pendingBytes == 0,
        "it counts what is not there: \(statistics)")
    return 0
}

#if !FUZZING
    @Test("the committed corpus passes through a whole shard")
    func shardCorpusPasses() {
        #expect(FuzzCorpus("ShardFuzz").replay(fuzzShard) > 0)
    }
#endif
