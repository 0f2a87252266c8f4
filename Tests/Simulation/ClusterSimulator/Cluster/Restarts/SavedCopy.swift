// The simulated `--save-to` file.

import Primitives
import Storage

/// A copy of a stopped process's header, records and some of its segments.
struct SavedCopy {
    private let pages: ClusterPages
    private let segments: [(segment: SavedSegment, slot: Int)]

    /// Saves `segments` of a process's memory.
    init(_ segments: [(segment: SavedSegment, slot: Int)], of memory: ClusterPages) {
        let shape = memory.shape
        pages = ClusterPages(
            shards: shape.shardCount, segmentBytes: shape.segmentBytes, isLasting: true)
        pages.copyHead(of: memory, count: shape.infos)
        for (segment, slot) in segments {
            pages.segment(slot).copyMemory(from: memory.segment(slot), byteCount: segment.usedBytes)
        }
        self.segments = segments
    }

    var header: LastingHeader { pages.header }

    /// Returns true if the items have to be repacked for memory of this shape.
    func needsRepacking(for shape: LastingShape) -> Bool {
        shape.segmentBytes != pages.shape.segmentBytes
    }

    /// Loads the items into an unused pool, and returns what each shard is to expect.
    func load(
        into pool: ClusterPool, shard: @escaping (KeyHash) -> Int, at now: Instant
    ) -> [InheritedSegments] {
        let target = pool.pages
        var remains = pool.reopen()
        guard needsRepacking(for: target.shape) else {
            target.copyHead(of: pages, count: target.shape.infos)
            for (segment, place) in segments {
                remains[segment.shard].expect(segment)
                guard let slot = pool.acquire(segment.slotCount, shard: segment.shard) else {
                    target.header.lacksItems = true
                    break
                }
                target.segment(Int(slot))
                    .copyMemory(from: pages.segment(place), byteCount: segment.usedBytes)
                pool.deliver(segment, at: slot)
            }
            return remains
        }
        target.copyHead(of: pages, count: LastingShape.records)
        let records = SavedRecords(head: pages.head, segments: segments.map(\.segment))
        records.write(to: target.head, shardCount: target.shape.shardCount)
        for shard in remains.indices { remains[shard].expectRepackedSegments() }
        var repacker = SegmentRepacker(
            records,
            to: SegmentRepacker.Target(
                shape: target.shape, shard: shard,
                acquire: { pool.acquire($0, shard: $1).map { ($0, target.segment(Int($0))) } },
                deliver: { pool.deliver($0, at: $1) }))
        for (segment, place) in segments {
            guard repacker.add(segment, at: pages.segment(place), now: now) else {
                target.header.lacksItems = true
                break
            }
        }
        repacker.finish()
        return remains
    }
}
