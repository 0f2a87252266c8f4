// Segments that were written to a disk when a process was told to stop: the next one reads them
// back while its shards serve, and hands them over one by one.
internal import Primitives

/// A segment with items, apart from the memory that these lie in.
public struct SavedSegment: Sendable {
    /// Bytes of its info, in memory and in a list.
    public static let infoBytes = StoreMemory.infoBytes

    var info: SegmentInfo

    init(_ info: SegmentInfo) { self.info = info }

    /// The shard that it belongs to.
    public var shard: Int { Int(info.owner) }
    /// The number of its slots.
    public var slotCount: Int { Int(info.runCount) }
    /// Bytes of its items, from its beginning on.
    public var usedBytes: Int { Int(info.usedBytes) }

    /// Reads the info at an address; nil where no items are told of that another process could go
    /// on with.
    ///
    /// - Parameters:
    ///   - address: An address in the table of infos, or in a copy of it.
    ///   - shardCount: The number of shards.
    ///   - segmentBytes: Bytes of a slot.
    ///   - slotLimit: Slots that it can have at the most.
    public init?(
        at address: UnsafeMutableRawPointer, shardCount: Int, segmentBytes: Int, slotLimit: Int
    ) {
        guard SegmentInfo.isValid(address) else { return nil }
        info = address.assumingMemoryBound(to: SegmentInfo.self).pointee
        guard shard < shardCount, info.hasRemains(segmentBytes, slotLimit: slotLimit) else {
            return nil
        }
    }

    /// Enters the segment in the table of infos, for the shard that is to look for its items.
    public func enter(at slot: UInt32, infos: UInt) {
        let address = infos + UInt(slot) * UInt(StoreMemory.infoBytes)
        guard let place = UnsafeMutableRawPointer(bitPattern: address) else { return }
        var entered = info
        (entered.isUnread, entered.pins, entered.next, entered.previous) = (true, 0, 0, 0)
        place.assumingMemoryBound(to: SegmentInfo.self).pointee = entered
    }
}

extension Remains {
    /// Notes that a segment will come (``Arrival``).
    public mutating func expect(_ segment: SavedSegment) {
        awaitsMore = true
        highest = max(highest, segment.info.maxVersion)
    }

    /// Records that segments may arrive from a ``SegmentRepacker``.
    public mutating func expectRepackedSegments() { awaitsMore = true }
}

/// The next of the segments that a shard gets from a disk.
public enum Arrival: Equatable, Sendable {
    /// This one, which has been entered (``SavedSegment/enter(at:infos:)``).
    case segment(UInt32)
    /// It is still being read.
    case later
    /// There are no more.
    case over
    /// The file is damaged: nothing that was saved counts, whatever came before.
    case damaged
}

/// The reason why a store discards the items of the previous process that it has not loaded yet.
public enum LoadingLoss: Hashable, Sendable {
    /// Too many keys changed during loading to tell which of the remaining items are stale.
    case tooManyChanges
    /// The previous process had more prefix flushes pending than its record could hold.
    case tooManyFlushes
}

extension Store {
    /// Lets a segment go that has arrived, unread; false where none has.
    ///
    /// A put may find memory full before the store has anything else to evict.
    mutating func dropArrival() -> Bool {
        guard reopening?.awaitsMore == true, case .segment(let slot) = source.nextArrival() else {
            return false
        }
        counts.slots += Int(info(slot).pointee.runCount)
        drop(slot)
        return true
    }

    /// Looks through a segment that has arrived; false where none has.
    mutating func takeArrival(at now: Instant, isStopping: Bool) -> Bool {
        switch source.nextArrival() {
        case .later: return false
        case .segment(let slot):
            counts.slots += Int(info(slot).pointee.runCount)
            if isStopping { keep(slot, at: now) } else { read(slot, at: now) }
        case .over: reopening = nil
        case .damaged:
            // All versions of the former process are lower than those of this one.
            let bound = reopening?.bound ?? .lowest
            reopening = nil
            minVersion = max(minVersion, Version(value: bound.value + 1))
        }
        return true
    }
}
