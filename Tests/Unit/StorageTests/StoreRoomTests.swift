// Finding room when the first place to look has none.
import Primitives
import Synchronization
import Testing

@testable import Storage

struct StoreRoomTests {
    @Test("where all new segments are being sent, older ones make room")
    func pinnedNewSegments() {
        var bed = StoreBed(limitBytes: 2 << 20)
        for number in 0..<200 {
            bed.set("old \(number)", 20_000)
            _ = bed.store.item(Array("old \(number)".utf8), at: bed.clock.now)
        }
        var pins: [PinnedValue] = []
        for number in 0..<25 {
            let error = bed.set("new \(number)", 20_000)
            #expect(error == nil, "value \(number)")
            if let item = bed.store.item(Array("new \(number)".utf8), at: bed.clock.now) {
                pins.append(bed.store.pin(item))
            }
        }
        bed.store.checkInvariants(pool: bed.pool)
        for pin in pins { bed.store.unpin(pin.token) }
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test("the largest item finds room though other shards hold everything")
    func largestItem() {
        var bed = StoreBed(
            limitBytes: 16 << 20, shardCount: 4, itemSizeLimit: 2 << 20, largestItemBytes: 2 << 20)
        for number in 0..<10 { bed.set("small \(number)", 10_000) }
        while bed.pool.acquire(16, shard: 1) != nil {}
        for number in 0..<5 {
            let error = bed.set("large \(number)", 2_000_000)
            #expect(error == nil, "value \(number)")
        }
        #expect(bed.count("large 4") == 2_000_000)
        #expect(bed.pool.pool.withLock { $0.isOvercommitted }, "the others have to give back")
        bed.store.checkInvariants()
    }
}
