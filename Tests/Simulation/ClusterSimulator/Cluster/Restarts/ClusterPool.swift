// The segment pool that the shards of a simulated process share.

import Primitives
import Storage
import Synchronization

/// The production pool over a process's memory, and the saved segments that wait for their shards.
final class ClusterPool: Sendable {
    let pages: ClusterPages
    private let slots: Mutex<SegmentPool>
    private let arrivals: Mutex<[[(slot: UInt32, count: Int)]]>

    init(_ pages: ClusterPages) {
        let shape = pages.shape
        self.pages = pages
        slots = Mutex(
            SegmentPool(
                limitBytes: shape.limitBytes, segmentBytes: shape.segmentBytes,
                slotCount: shape.slotCount, shardCount: shape.shardCount))
        arrivals = Mutex(Array(repeating: [], count: shape.shardCount))
    }

    /// Takes over the segments that the previous process left in the memory.
    func reopen() -> [InheritedSegments] {
        slots.withLock { $0.reopen(infos: pages.infos, slotEnd: pages.shape.slotCount + 1) }
    }

    func acquire(_ count: Int, shard: Int) -> UInt32? {
        slots.withLock { $0.acquire(count, shard: shard) }
    }

    /// Queues a saved segment, whose bytes are in `slot`, for its shard.
    func deliver(_ segment: SavedSegment, at slot: UInt32) {
        segment.enter(at: slot, infos: pages.infos)
        arrivals.withLock { $0[segment.shard].append((slot, segment.slotCount)) }
    }

    func source(shard: Int) -> SegmentSource {
        var source = SegmentSource(
            acquire: { self.acquire($0, shard: shard) },
            release: { self.release($0, $1, shard: shard) },
            charge: { bytes in self.slots.withLock { $0.charge(bytes) } },
            isOvercommitted: { self.slots.withLock { $0.isOvercommitted } })
        source.nextArrival = {
            self.arrivals.withLock {
                $0[shard].isEmpty ? .over : .segment($0[shard].removeFirst().slot)
            }
        }
        source.savedReserve = {
            self.arrivals.withLock { $0[shard].isEmpty ? .complete : .running }
        }
        source.refuseArrivals = {
            self.arrivals.withLock {
                for (slot, count) in $0[shard] { self.release(slot, count, shard: shard) }
                $0[shard] = []
            }
        }
        return source
    }

    private func release(_ first: UInt32, _ count: Int, shard: Int) {
        slots.withLock { $0.release(first, count: count, shard: shard) }
    }
}
