// Loads saved items into memory with another geometry or shard count: after a change of `-m` or
// `-t`, or from an older layout. A stopping node uses it to save its backed-up items apart.
//
// Versions and flush bounds only compare within one shard. So the flushes of each old shard are
// applied while its items are copied, and the new shards start without bounds and with a version
// above all the old ones.
public import Primitives

/// The flushes and versions that each shard of the previous process saved with its items.
public struct SavedRecords: Sendable {
    /// Each shard's `flush_all` version and prefix flushes; nil if not all flushes were recorded.
    private var bounds: [(minVersion: Version, prefixes: FlushedPrefixes)?] = []
    private var highest = Version.lowest
    /// The cluster-wide flushes, as recorded by the shard that was furthest behind.
    private var cluster: (known: UInt64, flushes: [PrefixFlush])?

    /// Reads the records that follow the header at `head`, for a file with these segments.
    public init(head: UInt, segments: [SavedSegment]) {
        let header = LastingHeader(at: head)
        highest = Version(value: segments.map(\.info.maxVersion).max() ?? 0)
        for shard in 0..<header.shape.shardCount {
            guard let record = LastingRecord(at: head + UInt(LastingShape.record(of: shard))) else {
                preconditionFailure("the shard's record has a null address")
            }
            highest = max(highest, record.latestVersion, record.minVersion)
            guard let flushes = record.flushes else {
                bounds.append(nil)
                continue
            }
            var prefixes = FlushedPrefixes(secret: header.secret)
            for entry in flushes { prefixes.add(entry.flush, below: entry.minVersion) }
            highest = max(highest, prefixes.newest)
            bounds.append((record.minVersion, prefixes))
            if record.knownFlush < cluster?.known ?? .max {
                cluster = (record.knownFlush, flushes.map(\.flush).filter { $0.number != 0 })
            }
        }
    }

    /// True if some shard's items are unusable because its flushes are unknown.
    public var lacksFlushes: Bool { bounds.contains { $0 == nil } }

    /// Initializes the records of `shardCount` new shards, in zeroed memory that starts at `head`.
    public func write(to head: UInt, shardCount: Int) {
        // Keep the cluster-wide flushes, which are needed to check items that arrive from other
        // nodes. They invalidate no local item.
        let flushes = (cluster?.flushes ?? []).map {
            FlushedPrefixes.Entry(flush: $0, minVersion: .lowest)
        }
        for shard in 0..<shardCount {
            let record = LastingRecord(at: head + UInt(LastingShape.record(of: shard)))
            record?.latestVersion = highest
            record?.replaceFlushes(by: flushes)
            record?.knownFlush = cluster?.known ?? 0
        }
    }

    /// Returns true if an item of an old shard was flushed, or may have been.
    fileprivate func isFlushed(_ item: ItemLayout, shard: Int) -> Bool {
        guard let (minVersion, prefixes) = bounds[shard] else { return true }
        return item.version < minVersion || prefixes.covers(item.key, item.version)
    }
}

/// Copies the items of saved segments into new segments of the shards that now own their keys.
public struct SegmentRepacker {
    /// The memory that receives the items.
    public struct Target {
        let shape: LastingShape
        let shard: (KeyHash) -> Int
        let acquire: (_ count: Int, _ shard: Int) -> (slot: UInt32, start: UnsafeMutableRawPointer)?
        let deliver: (SavedSegment, _ slot: UInt32) -> Void

        /// Creates a target.
        ///
        /// - Parameters:
        ///   - shape: The new segment size and shard count.
        ///   - shard: Returns the new shard of a key.
        ///   - acquire: Acquires adjacent slots for a shard, or returns nil if memory is full.
        ///   - deliver: Passes a finished segment to its shard.
        public init(
            shape: LastingShape, shard: @escaping (KeyHash) -> Int,
            acquire: @escaping (Int, Int) -> (slot: UInt32, start: UnsafeMutableRawPointer)?,
            deliver: @escaping (SavedSegment, UInt32) -> Void
        ) {
            (self.shape, self.shard, self.acquire, self.deliver) = (shape, shard, acquire, deliver)
        }
    }

    /// A new segment that is being filled.
    private struct Filling {
        let slot: UInt32
        let start: UnsafeMutableRawPointer
        var info = SegmentInfo()

        mutating func append(_ item: ItemLayout, bytes: Int) {
            (start + Int(info.usedBytes)).copyMemory(from: item.address, byteCount: bytes)
            info.usedBytes += UInt32(bytes)
            info.liveBytes += bytes
            info.liveItems += 1
            info.maxVersion = max(info.maxVersion, item.version.value)
        }
    }

    /// The number of TTL classes that share a segment, so that few segments are left partly filled.
    private static let classesPerGroup = 16
    /// The number of TTL groups, including one for items that never expire and one for references.
    private static let groupCount = TTLClass.count / classesPerGroup + 2

    private let records: SavedRecords
    private let target: Target
    /// The unfinished segment of each shard and TTL group.
    private var open: [Filling?]
    /// The prefixes that decide which items are copied, and whether those have one of them.
    private var choice: (prefixes: Reserve, areCovered: Bool)?

    /// Creates a repacker for the segments of the shards that wrote `records`.
    public init(_ records: SavedRecords, to target: Target) {
        (self.records, self.target) = (records, target)
        open = Array(repeating: nil, count: target.shape.shardCount * Self.groupCount)
    }

    /// Returns the most segments that the items of `count` segments can take.
    public static func segmentLimit(for count: Int, in shape: LastingShape) -> Int {
        // A segment is at least half full when the next item does not fit.
        2 * count + shape.shardCount * groupCount
    }

    /// Copies only the items that have one of the prefixes from now on, or only the others.
    public mutating func choose(_ prefixes: [[UInt8]], covered areCovered: Bool) {
        var reserve = Reserve()
        _ = reserve.adopt(prefixes)
        choice = (reserve, areCovered)
    }

    /// Copies the valid items of a segment whose bytes are at `start`.
    ///
    /// - Returns: False if memory is full.
    public mutating func add(
        _ segment: SavedSegment, at start: UnsafeMutableRawPointer, now: Instant
    ) -> Bool {
        var (offset, rest) = (0, Int(segment.info.liveItems))
        let (prefixes, areCovered) = choice ?? (Reserve(), false)
        while rest > 0 {
            let item = ItemLayout(start + offset)
            guard let bytes = item.bytes(within: segment.usedBytes - offset) else { break }
            offset += bytes
            guard item.isLive, item.version.value <= segment.info.maxVersion else { continue }
            rest -= 1
            guard prefixes.covers(item) == areCovered else { continue }
            if item.expiry.hasPassed(at: now) || records.isFlushed(item, shard: segment.shard) {
                continue
            }
            guard add(item, bytes: bytes, from: segment.info) else { return false }
        }
        return true
    }

    /// Delivers the partly filled segments.
    public mutating func finish() {
        for place in open.indices {
            if let filling = open[place].take() { deliver(filling) }
        }
    }

    private mutating func add(_ item: ItemLayout, bytes: Int, from source: SegmentInfo) -> Bool {
        let shard = target.shard(KeyHash(of: item.key.bytes))
        let geometry = target.shape.geometry
        guard bytes <= geometry.packedLimit else {
            guard var run = begin(geometry.slots(for: bytes), shard, like: source) else {
                return false
            }
            run.append(item, bytes: bytes)
            deliver(run)
            return true
        }
        let group =
            source.holdsReferences
            ? Self.groupCount - 1
            : (Int(source.ttlClass) + Self.classesPerGroup - 1) / Self.classesPerGroup
        let place = shard * Self.groupCount + group
        if let filling = open[place], Int(filling.info.usedBytes) + bytes > geometry.segmentBytes {
            deliver(filling)
            open[place] = nil
        }
        if open[place] == nil { open[place] = begin(geometry.segmentSlots, shard, like: source) }
        open[place]?.append(item, bytes: bytes)
        return open[place] != nil
    }

    private func begin(_ slotCount: Int, _ shard: Int, like source: SegmentInfo) -> Filling? {
        guard let (slot, start) = target.acquire(slotCount, shard) else { return nil }
        var filling = Filling(slot: slot, start: start)
        filling.info.state = .sealed
        filling.info.runCount = UInt32(slotCount)
        filling.info.owner = UInt16(shard)
        (filling.info.ttlClass, filling.info.isMain) = (source.ttlClass, source.isMain)
        return filling
    }

    private func deliver(_ filling: Filling) {
        target.deliver(SavedSegment(filling.info, target.shape.geometry), filling.slot)
    }
}
