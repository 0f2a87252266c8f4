// Going on with the segments of a process that has ended, however it did.
//
// A killed process leaves its memory as it was between two instructions, and each shard was in the
// middle of one change at most. What a store writes, and in which order, makes that enough:
//
// - An item that is removed, replaced or evicted is marked as dead before anybody is told.
// - An item is appended first, then counted in its segment's info: of a segment so many live items
//   are taken as it counted. What lies behind them may be half an item, or an old one of a segment
//   that is used again.
// - A new value is written first, then its version is noted in the info: an item with a higher
//   version than its segment was torn.
//
// The compiler keeps these orders, as it can't know that the places differ.
//
// The index is made anew, a segment at a time, while the shard serves. Keys that are changed
// meanwhile are noted: what is found of them later is old.
public import Primitives

/// The segments of a former process that a store has yet to look through.
struct Reopening {
    /// The coldest first, the next one last.
    var slots: [UInt32]
    /// Keys that were changed since the process began.
    var changed = KeyFilter()
    /// The next segment's number in the queue, before those that were queued earlier.
    var sequence = Self.firstSequence
    /// True while more are read back from a disk.
    var awaitsMore = false
    /// No item of the former process has a higher version.
    var bound = Version.lowest

    /// Segments that are queued as usual have higher numbers.
    static let firstSequence: UInt64 = 1 << 40

    init(_ slots: [UInt32]) { self.slots = slots }

    /// True if nothing is left to look through.
    var isOver: Bool { slots.isEmpty && !awaitsMore }
}

/// The segments that a former process has left to one shard.
public struct Remains: Sendable {
    /// The first slots of its segments.
    var slots: [UInt32] = []
    /// The highest version that its infos tell of.
    var highest: UInt64 = 0
    /// True if further ones come from a disk.
    var awaitsMore = false
    /// The number of items discarded because the previous process ended before loading them.
    public fileprivate(set) var discardedItems = 0
}

extension SegmentPool {
    /// Takes over the segments that a former process has left.
    ///
    /// Those that it had not looked through itself, as it was killed soon after its start, are let
    /// go: keys may have been changed since. What lies in free slots is dropped
    /// (``takeDropped()``).
    ///
    /// - Parameters:
    ///   - infos: Where the infos of the segments begin.
    ///   - slotEnd: The end of the slots that were ever in use.
    /// - Returns: What each shard gets, for ``Store/reopen(_:)``.
    public mutating func reopen(infos: UInt, slotEnd: Int) -> [Remains] {
        var remains = Array(repeating: Remains(), count: shardCount)
        guard let start = UnsafeMutableRawPointer(bitPattern: infos) else { return remains }
        // The memory limit may have been higher for a while.
        extend(to: slotEnd - 1)
        var slot = 1
        while slot < slotEnd {
            let address = start + slot * StoreMemory.infoBytes
            slot += 1
            let isWhole = SegmentInfo.isValid(address)
            let info = address.assumingMemoryBound(to: SegmentInfo.self)
            guard isWhole, Int(info.pointee.owner) < shardCount else {
                info.pointee = SegmentInfo()
                continue
            }
            let owner = Int(info.pointee.owner)
            remains[owner].highest = max(remains[owner].highest, info.pointee.maxVersion)
            let count = Int(info.pointee.runCount)
            guard info.pointee.hasRemains(segmentBytes, slotLimit: slotEnd - slot + 1) else {
                if info.pointee.isUnread && info.pointee.state != .free {
                    remains[owner].discardedItems += Int(info.pointee.liveItems)
                }
                info.pointee = SegmentInfo()
                continue
            }
            info.pointee.isUnread = true
            adopt(slot - 1..<slot - 1 + count, shard: owner)
            remains[owner].slots.append(UInt32(slot - 1))
            slot += count - 1
        }
        dropFree()
        return remains
    }
}

extension SegmentInfo {
    /// Tells whether a former process has left items in the segment that another one can go on
    /// with.
    func hasRemains(_ segmentBytes: Int, slotLimit: Int) -> Bool {
        state != .free && liveItems > 0 && !isUnread && (1...slotLimit).contains(Int(runCount))
            && Int(usedBytes) <= Int(runCount) * segmentBytes
    }

    /// Tells whether bytes can be read as an info at all.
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
    /// Versions that may have been given and left no trace: the last ones are noted ten times a
    /// second.
    private static let versionMargin: UInt64 = 1 << 20

    /// True while items of a former process are being found: changes of keys have to be noted.
    public var isReopening: Bool { reopening != nil }

    /// Takes over what a former process has left; ``maintain(at:)`` finds the items, the most used
    /// segments first.
    ///
    /// ``latestVersion`` is higher than all versions of that process afterwards.
    public mutating func reopen(_ remains: Remains) {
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
        reopening = Reopening(ranked.sorted { $0.heat < $1.heat }.map(\.slot))
        reopening?.awaitsMore = remains.awaitsMore
        reopening?.bound = latestVersion
        if flushes == nil {
            // Those that the cluster remembers have to be learnt anew, for what others send.
            record.knownFlush = 0
            dropAllUnread(.tooManyFlushes)
            record.replaceFlushes(by: [])
        }
    }

    /// Notes that a key may have changed: an item that a former process has left is old.
    @inline(__always)
    public mutating func noteChange(_ hash: KeyHash) {
        if reopening != nil { noteChangeWhileReopening(hash) }
    }

    private mutating func noteChangeWhileReopening(_ hash: KeyHash) {
        reopening?.changed.insert(hash)
        // Nearly half of what is found would be taken for changed.
        if reopening?.changed.isFull == true { dropAllUnread(.tooManyChanges) }
    }

    // MARK: Which segments are worth most

    /// Items of a segment that tell how much it was used.
    private static let sampledItems = 16

    /// Ranks a segment: by its first items that were read, then by its age.
    public func heat(of slot: UInt32) -> UInt64 {
        let known = info(slot).pointee
        var (offset, fetched) = (0, UInt64(0))
        for _ in 0..<Self.sampledItems {
            let layout = layout(at: ItemPosition(slot: slot, offset: offset))
            guard let bytes = layout.bytes(within: Int(known.usedBytes) - offset) else { break }
            if layout.isLive && layout.wasFetched { fetched += 1 }
            offset += bytes
        }
        return fetched << 58 | known.maxVersion >> 6
    }

    // MARK: Finding the items

    /// Loads the next segment, and returns false if none is ready.
    ///
    /// With `isStopping`, the segment is only preserved for the next process, which is much faster.
    /// The store must not serve or be maintained after that.
    public mutating func stepReopening(at now: Instant, isStopping: Bool = false) -> Bool {
        guard reopening != nil else { return false }
        if reopening?.slots.isEmpty == true, reopening?.awaitsMore == true {
            return takeArrival(at: now, isStopping: isStopping)
        }
        if let slot = reopening?.slots.popLast() {
            if isStopping { keep(slot, at: now) } else { read(slot, at: now) }
        }
        if reopening?.isOver == true { reopening = nil }
        return true
    }

    /// Makes an unread segment valid for the next process by marking its stale items as dead.
    func keep(_ slot: UInt32, at now: Instant) {
        let left = info(slot).pointee
        if reopening?.changed.count != 0 {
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
        while !isOver && rest > 0 {
            var batch = WalkBatch()
            while batch.count < WalkBatch.limit && rest > 0 {
                let layout = layout(at: ItemPosition(slot: slot, offset: offset))
                guard let bytes = layout.bytes(within: Int(left.usedBytes) - offset) else {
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
                take(ItemPosition(slot: slot, offset: item.offset), item.mixed)
            }
        }
        info.pointee.usedBytes = UInt32(offset)
        usedBytes &+= offset
        compaction.nextStep &+= offset
        guard info.pointee.liveItems > 0 else { return freeSegment(slot) }
        info.pointee.isUnread = false
        enqueueFirst(slot)
    }

    /// Tells whether a former process's item still counts; one that does not is marked as dead.
    ///
    /// - Parameters:
    ///   - layout: The item.
    ///   - left: Its segment, as the process has left it.
    ///   - rest: Items that the segment counted and that were not met yet.
    ///   - now: The time.
    /// - Returns: Whether it does.
    private func survives(
        _ layout: ItemLayout, in left: SegmentInfo, _ rest: inout Int, at now: Instant
    ) -> Bool {
        if layout.options.contains(.dead) { return false }
        if layout.isLive && layout.version.value <= left.maxVersion {
            rest -= 1
            let isChanged = reopening?.changed.contains(KeyHash(of: layout.key.bytes)) ?? false
            if isServed(layout, at: now) && !isChanged { return true }
        }
        layout.options.insert(.dead)
        return false
    }

    /// Enters an item that counts.
    private mutating func take(_ position: ItemPosition, _ mixed: UInt64) {
        let layout = layout(at: position)
        let known = locate(layout.key, mixed)
        // It was being moved, or replaced, when the process was killed.
        if let known, known.layout.version >= layout.version {
            layout.options.insert(.dead)
            return
        }
        let item = link(
            position, layout, layout.bytes, replacing: known, mixed, layout.attributes)
        counts.totalItems &-= 1  // It was counted by the process that stored it.
        if layout.wasFetched { noteUse(item) }
    }

    /// Queues a segment before those that were found earlier: they are worth more.
    private mutating func enqueueFirst(_ slot: UInt32) {
        reopening?.sequence -= 1
        let info = info(slot)
        info.pointee.state = .sealed
        info.pointee.sequence = reopening?.sequence ?? 0
        queues[info.pointee.queue].prepend(slot, infos)
        if info.pointee.isMain { mainSlots += Int(info.pointee.runCount) }
    }

    // MARK: Making room

    /// Lets the coldest segment go that nobody has looked through; false where there is none.
    mutating func dropUnread() -> Bool {
        guard let slot = reopening?.slots.first else { return false }
        reopening?.slots.removeFirst()
        drop(slot)
        if reopening?.isOver == true { reopening = nil }
        return true
    }

    private mutating func dropAllUnread(_ reason: LoadingLoss) {
        if reopening?.isOver == false { source.reportLoss(reason) }
        for slot in reopening?.slots ?? [] { drop(slot) }
        if reopening?.awaitsMore == true { source.refuseArrivals() }
        reopening = nil
    }

    mutating func drop(_ slot: UInt32) {
        let info = info(slot)
        counts.evictions &+= UInt64(info.pointee.liveItems)
        reset(slot, ttlClass: 0, state: .open, runCount: Int(info.pointee.runCount))
        freeSegment(slot)
    }
}
