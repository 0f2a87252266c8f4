// The share of a store that values may take while they are still being received.
import Primitives
import Testing

@testable import Storage

struct PendingValuesTests {
    @Test("clients' values go to buffers once unfinished ones fill a quarter of the store")
    func buffersBeginAtAQuarter() throws {
        let (bed, size) = (WorkloadBed(limitBytes: 16 << 20), 100_000)
        let (shard, key) = (bed.shards[0], Array("key".utf8))
        for number in 0..<400 { bed.set(number, bytes: size) }
        var reservations: [Reservation] = []
        while !shard.store.prefersBuffer(forBytes: size) {
            reservations.append(
                try shard.store.reserve(
                    key.span.bytes, valueCount: size,
                    attributes: ItemAttributes(version: Version(value: 1)), at: bed.clock.now))
        }
        let share = Double(reservations.count * size) / Double(bed.limitBytes)
        #expect((0.22...0.25).contains(share))
        for reservation in reservations { shard.store.abort(reservation) }
        let prefersBuffer = shard.store.prefersBuffer(forBytes: size)
        #expect(!prefersBuffer)
    }
}
