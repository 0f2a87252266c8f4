// Segments saved to disk at shutdown. The next process reads them back while it serves, and passes
// them to the shards one at a time.
internal import Primitives

/// The metadata of a saved segment, without its items.
public struct SavedSegment: Sendable {
    /// The size of a segment's metadata, both in memory and in the saved file.
    public static let infoBytes = StoreMemory.infoBytes

    var info: SegmentInfo
    private let geometry: SegmentGeometry

    init(_ info: SegmentInfo, _ geometry: SegmentGeometry) {
        (self.info, self.geometry) = (info, geometry)
    }

    /// The shard that owns the segment.
    public var shard: Int { Int(info.owner) }
    /// The number of adjacent slots that the segment occupies.
    public var slotCount: Int { Int(info.runCount) }
    /// The number of bytes in use, from the start of the segment.
    public var usedBytes: Int { Int(info.usedBytes) }

    /// Reads the info at an address; nil if it is invalid or describes no reusable items.
    ///
    /// - Parameters:
    /// - address: An address in the info table, or in a copy of it.
    /// - shardCount: The number of shards.
    /// - geometry: The sizes of segments and slots.
    /// - slotLimit: The maximum number of slots that the segment may span.
    public init?(
        at address: UnsafeMutableRawPointer, shardCount: Int, geometry: SegmentGeometry,
        slotLimit: Int
    ) {
        guard SegmentInfo.isValid(address) else { return nil }
        self.init(address.assumingMemoryBound(to: SegmentInfo.self).pointee, geometry)
        guard shard < shardCount, info.hasRemains(geometry, slotLimit: slotLimit) else {
            return nil
        }
    }

    /// Reads the info of a segment in memory whose slots are whole segments.
    public init?(
        at address: UnsafeMutableRawPointer, shardCount: Int, segmentBytes: Int, slotLimit: Int
    ) {
        self.init(
            at: address, shardCount: shardCount,
            geometry: SegmentGeometry(wholeSegments: segmentBytes), slotLimit: slotLimit)
    }

    /// Returns the segments below `slotEnd` that hold items, each with its first slot.
    public static func all(
        infos: UInt, shape: LastingShape, slotEnd: Int
    ) -> [(segment: SavedSegment, slot: Int)] {
        guard let start = UnsafeMutableRawPointer(bitPattern: infos) else { return [] }
        let geometry = shape.geometry
        return stride(from: 0, to: slotEnd, by: geometry.slotsPerInfo).compactMap { first in
            SavedSegment(
                at: start + geometry.infoBytes(slotEnd: first), shardCount: shape.shardCount,
                geometry: geometry, slotLimit: slotEnd - first
            ).map { ($0, first + Int($0.info.lead)) }
        }
    }

    /// Copies the segment's metadata to the start of `bytes`, as it is stored in a saved file.
    public func write(to bytes: UnsafeMutableRawBufferPointer) {
        bytes.storeBytes(of: info, as: SegmentInfo.self)
    }

    /// Writes the segment's metadata to the table at `infos`, marked as not yet indexed.
    public func enter(at slot: UInt32, infos: UInt) {
        guard let start = UnsafeMutableRawPointer(bitPattern: infos) else { return }
        var entered = info
        (entered.isUnread, entered.pins, entered.next, entered.previous) = (true, 0, 0, 0)
        SegmentTable(start, geometry).write(entered, at: slot)
    }
}

extension InheritedSegments {
    /// Records that a segment will be loaded from disk later (``Arrival``).
    public mutating func expect(_ segment: SavedSegment) {
        awaitsMore = true
        highest = max(highest, segment.info.maxVersion)
    }

    /// Records that more segments may be loaded from disk through a ``SegmentRepacker``.
    public mutating func expectRepackedSegments() { awaitsMore = true }
}

/// The result of asking for a shard's next segment from disk.
public enum Arrival: Equatable, Sendable {
    /// A segment was read into this slot, and its metadata is already in place.
    case segment(UInt32)
    /// The next segment is still being read.
    case later
    /// All segments have arrived.
    case over
    /// The file is damaged, so all saved items are invalid, even those already loaded.
    case damaged
}

/// The reason why a store discards the previous process's items instead of loading the rest.
public enum LoadingLoss: Hashable, Sendable {
    /// Too many keys changed during loading to tell which of the remaining items are stale.
    case tooManyChanges
    /// The previous process had too many pending prefix flushes to record them all.
    case tooManyFlushes
}

extension Store {
    /// Discards a segment that was read from disk but not indexed yet; false if there is none.
    ///
    /// This lets a write proceed when such segments fill the memory and nothing else is evictable.
    mutating func dropArrival() -> Bool {
        guard reopening?.awaitsMore == true, case .segment(let slot) = source.nextArrival() else {
            return false
        }
        counts.slots += Int(info(slot).pointee.runCount)
        drop(slot)
        return true
    }

    /// Indexes the next segment that was read from disk; false if there is none.
    mutating func takeArrival(at now: Instant, isStopping: Bool) -> Bool {
        let arrival = source.nextArrival()
        // This follows the arrival, so that the end of the file brings the final state.
        if loading == .running, case let state = source.savedReserve(), state != .running {
            reopening?.awaitsReserved = false
            if state == .partial { reserve.lacksItems = true }
        }
        switch arrival {
        case .later: return false
        case .segment(let slot):
            counts.slots += Int(info(slot).pointee.runCount)
            if isStopping { keep(slot, at: now) } else { read(slot, at: now) }
        case .over: reopening = nil
        case .damaged:
            // Invalidate all loaded items by raising the minimum version above all of theirs.
            let bound = reopening?.bound ?? .lowest
            (reopening, reserve.lacksItems) = (nil, true)
            minVersion = max(minVersion, Version(value: bound.value + 1))
        }
        return true
    }
}
