// The memory that holds a simulated node's items. As a memory file it outlives its process.

import Storage

/// The segments of all shards and their metadata, and optionally the header and shard records.
final class ClusterPages: Sendable {
    /// The minimum segment size; a segment holds several hundred small items.
    static let leastSegmentBytes = 1 << 15
    static let secret: UInt64 = 7
    /// Enough slots that none is evicted, although each restart leaves partly filled segments.
    private static let slotsPerShard = 24

    let shape: LastingShape
    /// The address of the header and the records; 0 if the items end with their process.
    let head: UInt
    let infos, segments: UInt

    init(shards: Int, segmentBytes: Int = leastSegmentBytes, isLasting: Bool = false) {
        shape = Self.shape(shards: shards, segmentBytes: segmentBytes)
        head = isLasting ? Self.allocate(shape.infos, isZeroed: true) : 0
        infos = Self.allocate((shape.slotCount + 1) * StoreMemory.infoBytes, isZeroed: true)
        // Stores reuse segments without clearing them.
        segments = Self.allocate((shape.slotCount + 1) * segmentBytes, isZeroed: false)
    }

    deinit {
        for address in [head, infos, segments] {
            UnsafeMutableRawPointer(bitPattern: address)?.deallocate()
        }
    }

    static func shape(shards: Int, segmentBytes: Int) -> LastingShape {
        LastingShape(
            limitBytes: shards * slotsPerShard * segmentBytes, segmentBytes: segmentBytes,
            slotCount: shards * slotsPerShard, shardCount: shards)
    }

    private static func allocate(_ count: Int, isZeroed: Bool) -> UInt {
        let bytes = UnsafeMutableRawPointer.allocate(byteCount: count, alignment: 64)
        if isZeroed { bytes.initializeMemory(as: UInt8.self, repeating: 0, count: count) }
        return UInt(bitPattern: bytes)
    }

    static func pointer(_ address: UInt) -> UnsafeMutableRawPointer {
        guard let pointer = UnsafeMutableRawPointer(bitPattern: address) else {
            preconditionFailure("simulated memory has a null address")
        }
        return pointer
    }

    /// The header, which only lasting memory has.
    var header: LastingHeader { LastingHeader(at: head) }

    /// Returns the address of a shard's record; 0 if there is none.
    func record(of shard: Int) -> UInt {
        head == 0 ? 0 : head + UInt(LastingShape.record(of: shard))
    }

    func segment(_ slot: Int) -> UnsafeMutableRawPointer {
        Self.pointer(segments) + slot * shape.segmentBytes
    }

    /// Copies the first `count` bytes of another memory's header and records.
    func copyHead(of other: ClusterPages, count: Int) {
        Self.pointer(head).copyMemory(from: Self.pointer(other.head), byteCount: count)
    }

    /// The segments that hold items which a new process can reuse.
    var savableSegments: [(segment: SavedSegment, slot: Int)] {
        (1...shape.slotCount).compactMap { slot in
            SavedSegment(
                at: Self.pointer(infos) + slot * StoreMemory.infoBytes,
                shardCount: shape.shardCount, segmentBytes: shape.segmentBytes,
                slotLimit: shape.slotCount + 1 - slot
            ).map { ($0, slot) }
        }
    }
}
