// Reuses the segments of a previous process, whether it stopped cleanly or was killed.
//
// A killed process leaves its memory as it was between two instructions, with at most one change in
// progress per shard. The order of a store's writes makes that recoverable:
//
// - A removed, replaced or evicted item is marked dead before the change is acknowledged.
// - An item is appended before it is counted in its segment's info, and recovery takes only as many
//   live items as were counted. The bytes after them may be a partial item, or an old item in a
//   reused segment.
// - A new value is written before its version is recorded in the info, so an item with a higher
//   version than its segment is a torn write.
//
// The compiler cannot reorder these writes, because it cannot prove that the addresses differ.
//
// The index is rebuilt one segment at a time while the shard serves. Keys that change meanwhile are
// recorded, because any item found for them later is stale.
public import Primitives

/// The segments of a previous process that a store has not loaded yet.
struct Reopening {
    /// The segments, coldest first; they are loaded from the end.
    var slots: ArraySlice<UInt32>
    /// Keys that were changed since the process began.
    var changed: ChangedSinceStart
    /// The sequence number of the last loaded segment.
    ///
    /// It decreases, so that the colder segments, which load later, are evicted first.
    var sequence = Self.firstSequence
    /// True while more segments are being read from disk.
    var awaitsMore = false
    /// True until all segments that may have reserved items are loaded.
    var awaitsReserved = true
    /// An upper bound on the versions of the previous process.
    var bound = Version.lowest
    /// True if the remaining segments must not be used, and are only freed.
    var isDiscarding = false

    /// The starting value of `sequence`; segments sealed by this process get higher numbers.
    static let firstSequence: UInt64 = 1 << 50

    init(_ slots: [UInt32], shareBytes: Int) {
        self.slots = slots[...]
        changed = ChangedSinceStart(shareBytes: shareBytes)
    }

    /// True if nothing is left to load.
    var isOver: Bool { slots.isEmpty && !awaitsMore }
}

/// The segments that the previous process left for one shard.
public struct InheritedSegments: Sendable {
    /// The first slot of each segment.
    var slots: [UInt32] = []
    /// The highest item version recorded in the segments' metadata.
    var highest: UInt64 = 0
    /// The number of live items in the segments.
    var liveItems = 0
    /// True if more segments will arrive from disk.
    var awaitsMore = false
    /// True if the previous process has not left all its reserved items.
    var isPartial = false
    /// The number of items discarded because the previous process ended before loading them.
    public fileprivate(set) var discardedItems = 0
}

extension SegmentPool {
    /// Takes over the segments left by the previous process.
    ///
    /// Segments that it had not loaded itself, because it was killed soon after starting, are
    /// discarded: their keys may have changed since. Free slots are scheduled for release
    /// (``takeDropped()``), or left for ``releaseSurplus()`` if there are many.
    ///
    /// - Parameters:
    /// - infos: The address of the info table.
    /// - slotEnd: One past the highest slot ever used.
    /// - Returns: Each shard's segments, for ``Store/reopen(_:)``.
    public mutating func reopen(infos: UInt, slotEnd: Int) -> [InheritedSegments] {
        var remains = Array(repeating: InheritedSegments(), count: shardCount)
        guard let start = UnsafeMutableRawPointer(bitPattern: infos) else { return remains }
        // Slots beyond the current range may be in use if the memory limit was once higher.
        extend(to: slotEnd - 1)
        for first in stride(from: 0, to: slotEnd, by: geometry.slotsPerInfo) {
            let address = start + geometry.infoBytes(slotEnd: first)
            let isWhole = SegmentInfo.isValid(address)
            let info = address.assumingMemoryBound(to: SegmentInfo.self)
            guard isWhole, Int(info.pointee.owner) < shardCount else {
                info.pointee = SegmentInfo()
                continue
            }
            let owner = Int(info.pointee.owner)
            remains[owner].highest = max(remains[owner].highest, info.pointee.maxVersion)
            let slot = first + Int(info.pointee.lead)
            guard slot >= usedEnd, info.pointee.lead < geometry.slotsPerInfo,
                info.pointee.hasRemains(geometry, slotLimit: slotEnd - slot)
            else {
                if info.pointee.isUnread && info.pointee.state != .free {
                    remains[owner].discardedItems += Int(info.pointee.liveItems)
                }
                info.pointee = SegmentInfo()
                continue
            }
            info.pointee.isUnread = true
            adopt(slot..<slot + Int(info.pointee.runCount), shard: owner)
            remains[owner].slots.append(UInt32(slot))
            remains[owner].liveItems += Int(info.pointee.liveItems)
        }
        endAdoption()
        return remains
    }
}

extension SegmentInfo {
    /// Returns true if the segment holds items that a new process can reuse.
    func hasRemains(_ geometry: SegmentGeometry, slotLimit: Int) -> Bool {
        state != .free && liveItems > 0 && !isUnread && runCount >= geometry.slotsPerInfo
            && runCount <= slotLimit && Int(usedBytes) <= Int(runCount) * geometry.slotBytes
    }

    /// Returns true if the bytes at `address` are a valid `SegmentInfo`.
    static func isValid(_ address: UnsafeMutableRawPointer) -> Bool {
        func byte(_ offset: Int?) -> UInt8 {
            address.load(fromByteOffset: offset ?? 0, as: UInt8.self)
        }
        return byte(MemoryLayout.offset(of: \Self.state)) <= SegmentState.sealed.rawValue
            && byte(MemoryLayout.offset(of: \Self.ttlClass)) < TTLClass.count
            && byte(MemoryLayout.offset(of: \Self.hasImmortal)) <= 1
            && byte(MemoryLayout.offset(of: \Self.isMain)) <= 1
            && byte(MemoryLayout.offset(of: \Self.isUnread)) <= 1
    }
}

extension Store {
    /// The gap left above the last recorded version, which can be a tenth of a second out of date.
    private static let versionMargin: UInt64 = 1 << 20

    /// True while the previous process's items are loading, so key changes must be recorded.
    public var isReopening: Bool { reopening != nil }

    /// The state of the previous process's reserved items.
    public var loading: ItemLoading {
        reopening?.awaitsReserved == true ? .running : reserve.lacksItems ? .partial : .complete
    }

    /// Takes over the previous process's segments, which ``maintain(at:)`` then loads, hottest
    /// first.
    ///
    /// Afterwards, ``latestVersion`` is higher than all versions of that process.
    public mutating func reopen(_ remains: InheritedSegments) {
        guard let record else { return }
        let flushes = record.flushes
        let lowest = record.minVersion
        var highest = max(remains.highest, record.latestVersion.value, lowest.value)
        for entry in flushes ?? [] {
            highest = max(highest, entry.minVersion.value)
            flushed.add(entry.flush, below: entry.minVersion)
        }
        latestVersion = Version(value: highest + Self.versionMargin)
        record.latestVersion = latestVersion
        minVersion = lowest
        nextSequence = Reopening.firstSequence
        for slot in remains.slots { counts.slots += Int(info(slot).pointee.runCount) }
        let ranked = remains.slots.map { (slot: $0, heat: heat(of: $0)) }
        let hasItems = !remains.slots.isEmpty || remains.awaitsMore
        reopening = Reopening(
            ranked.sorted { $0.heat < $1.heat }.map(\.slot),
            shareBytes: hasItems ? configuration.shareBytes : 0)
        reopening?.awaitsMore = remains.awaitsMore
        reopening?.bound = latestVersion
        reserve.lacksItems = remains.isPartial || remains.discardedItems > 0
        if flushes == nil {
            // Reset the flush number, so that the shard fetches the cluster-wide flushes again. It
            // needs them to check items from other nodes.
            record.knownFlush = 0
            dropAllUnread(.tooManyFlushes)
            record.replaceFlushes(by: [])
        }
    }

    /// Records that a key may have changed, which makes the previous process's item stale.
    @inline(__always)
    public mutating func noteChange(_ key: RawSpan, _ hash: KeyHash) {
        if reopening != nil { noteChangeWhileReopening(key, hash) }
    }

    private mutating func noteChangeWhileReopening(_ key: RawSpan, _ hash: KeyHash) {
        let isReserved = key.withUnsafeBytes { reserve.covers(key: $0) }
        reopening?.changed.insert(hash, isReserved: isReserved)
        guard reopening?.changed.isFull == true else { return }
        // Loading is now worthwhile only for the reserved items.
        let sparesReserved =
            reserve.isInUse && loading == .running && reopening?.changed.isExact == true
        if !sparesReserved { dropAllUnread(.tooManyChanges) }
    }

    // MARK: Ranking segments

    /// The number of items sampled to estimate how hot a segment is.
    private static let sampledItems = 16

    /// Ranks a segment by the share of its first items that were read, then by recency.
    public func heat(of slot: UInt32) -> UInt64 {
        let known = info(slot).pointee
        var (offset, sampled, fetched) = (0, 0, 0)
        while sampled < Self.sampledItems {
            let layout = layout(at: ItemPosition(slot: slot, offset: offset))
            guard let bytes = layout.bytes(within: Int(known.usedBytes) - offset) else { break }
            if layout.isLive && layout.wasFetched { fetched += 1 }
            (offset, sampled) = (offset + bytes, sampled + 1)
        }
        return UInt64(fetched * Self.sampledItems / max(1, sampled)) << 58 | known.maxVersion >> 6
    }

    // MARK: Loading items

    /// Loads the next segment, or a few runs; false if none is ready.
    ///
    /// With `isStopping`, the segment is only preserved for the next process, which is much faster.
    /// The store must not serve or be maintained after that.
    public mutating func stepReopening(at now: Instant, isStopping: Bool = false) -> Bool {
        let (geometry, before) = (configuration.geometry, index.itemCount)
        for step in 0..<geometry.segmentSlots / geometry.slotsPerInfo {
            guard loadNext(at: now, isStopping: isStopping) else { return step > 0 }
            // A run adds one index entry, which takes far less time than a segment of small items.
            if index.itemCount - before > step + 1 { break }
        }
        return true
    }

    private mutating func loadNext(at now: Instant, isStopping: Bool) -> Bool {
        guard reopening != nil else { return false }
        if reopening?.slots.isEmpty == true, reopening?.awaitsMore == true {
            return takeArrival(at: now, isStopping: isStopping)
        }
        if let slot = reopening?.slots.popLast() {
            if reopening?.isDiscarding == true {
                drop(slot)
            } else if isStopping {
                keep(slot, at: now)
            } else {
                read(slot, at: now)
            }
        }
        if reopening?.isOver == true { reopening = nil }
        return true
    }

    /// Preserves a segment for the next process without indexing it, marking stale items as dead.
    func keep(_ slot: UInt32, at now: Instant) {
        let left = info(slot).pointee
        if reopening?.changed.isEmpty == false {
            var (offset, rest, kept) = (0, Int(left.liveItems), UInt32(0))
            while rest > 0 {
                let layout = layout(at: ItemPosition(slot: slot, offset: offset))
                guard let bytes = layout.bytes(within: Int(left.usedBytes) - offset) else { break }
                if survives(layout, in: left, &rest, at: now) { kept += 1 }
                offset += bytes
            }
            info(slot).pointee.liveItems = kept
        }
        info(slot).pointee.isUnread = false
    }

    mutating func read(_ slot: UInt32, at now: Instant) {
        let info = info(slot)
        let left = info.pointee
        reset(slot, ttlClass: Int(left.ttlClass), state: .open, runCount: Int(left.runCount))
        info.pointee.isUnread = true
        info.pointee.isMain = left.isMain
        info.pointee.maxVersion = left.maxVersion
        var (offset, rest) = (0, Int(left.liveItems))
        var isOver = false
        let isPacked = left.runCount == configuration.geometry.segmentSlots
        while !isOver && rest > 0 {
            var batch = WalkBatch()
            while batch.count < WalkBatch.limit && rest > 0 {
                let layout = layout(at: ItemPosition(slot: slot, offset: offset))
                guard isPacked || offset == 0,
                    let bytes = layout.bytes(within: Int(left.usedBytes) - offset)
                else {
                    isOver = true
                    break
                }
                if survives(layout, in: left, &rest, at: now) {
                    let mixed = mixedHash(of: layout)
                    index.prefetch(mixed)
                    batch.items[batch.count] = (offset, mixed)
                    batch.count += 1
                }
                offset += bytes
            }
            for entry in 0..<batch.count {
                let item = batch.items[entry]
                indexLoadedItem(ItemPosition(slot: slot, offset: item.offset), item.mixed)
            }
        }
        info.pointee.usedBytes = UInt32(offset)
        usedBytes &+= offset
        compaction.nextStep &+= offset
        guard info.pointee.liveItems > 0 else { return freeSegment(slot) }
        let isSingle =
            info.pointee.liveItems == 1
            && info.pointee.liveBytes > configuration.geometry.packedLimit
        if !isPacked || isSingle {
            info.pointee.sizeClass = SegmentInfo.sizeClass(offset, configuration.geometry)
        }
        info.pointee.isUnread = false
        enqueueFirst(slot)
    }

    /// Checks an item of the previous process, and marks it dead if it is no longer valid.
    ///
    /// - Parameters:
    /// - layout: The item.
    /// - left: The segment's info as that process left it.
    /// - rest: The number of the segment's counted items not yet visited.
    /// - now: The current time.
    /// - Returns: True if the item is valid.
    private func survives(
        _ layout: ItemLayout, in left: SegmentInfo, _ rest: inout Int, at now: Instant
    ) -> Bool {
        if layout.options.contains(.dead) { return false }
        if layout.isLive && layout.version.value <= left.maxVersion {
            rest -= 1
            let isChanged =
                reopening?.changed.contains(
                    KeyHash(of: layout.key.bytes), isReserved: reserve.covers(layout)) ?? false
            if isServed(layout, at: now) && !isChanged { return true }
        }
        layout.options.insert(.dead)
        return false
    }

    /// Adds a valid item to the index.
    private mutating func indexLoadedItem(_ position: ItemPosition, _ mixed: UInt64) {
        let layout = layout(at: position)
        let known = locate(layout.key, mixed)
        // If the process was killed while moving or replacing an item, its key appears twice.
        if let known, known.layout.version >= layout.version {
            layout.options.insert(.dead)
            return
        }
        let item = link(
            position, layout, layout.bytes, replacing: known, mixed, layout.attributes)
        counts.totalItems &-= 1  // The previous process already counted this item.
        if info(position.slot).pointee.holdsReferences { flash.references += 1 }
        if layout.wasFetched { noteUse(item) }
    }

    /// Queues a segment for eviction ahead of those loaded earlier, which are hotter.
    private mutating func enqueueFirst(_ slot: UInt32) {
        let info = info(slot)
        let bytes = UInt64(info.pointee.runCount) << slotShift
        reopening?.sequence -= bytes
        info.pointee.state = .sealed
        info.pointee.sequence = reopening?.sequence ?? 0
        queues.insert(slot, isOldest: true)
    }

    // MARK: Making room

    /// Discards the coldest segment that is not loaded yet; false if there is none.
    mutating func dropUnread() -> Bool {
        guard let slot = reopening?.slots.popFirst() else { return false }
        drop(slot)
        if reopening?.isOver == true { reopening = nil }
        return true
    }

    /// Gives up the items that are not loaded yet; the steps of loading then free their segments.
    private mutating func dropAllUnread(_ reason: LoadingLoss) {
        guard reopening?.isDiscarding == false else { return }
        if reopening?.isOver == false {
            source.reportLoss(reason)
            if loading == .running { reserve.lacksItems = true }
        }
        if reopening?.awaitsMore == true { source.refuseArrivals() }
        reopening?.awaitsMore = false
        reopening?.isDiscarding = true
    }

    mutating func drop(_ slot: UInt32) {
        let info = info(slot)
        counts.evictions &+= UInt64(info.pointee.liveItems)
        // While the reserve protects, no segment with one of its items is dropped.
        if loading == .running, !reserve.isProtecting { reserve.lacksItems = true }
        reset(slot, ttlClass: 0, state: .open, runCount: Int(info.pointee.runCount))
        freeSegment(slot)
    }
}
