// Finds room for new items, and frees the space of old ones.
internal import Primitives

extension Store {
    /// The maximum number of empty segments kept for eviction and compaction to copy items into.
    static let spareLimit = 8

    /// Allocates like `allocate(_:_:at:)`, but ensures that `item` is not moved or evicted.
    mutating func allocate(
        _ bytes: Int, _ expiry: Expiry, keeping item: Item, at now: Instant
    ) throws(StoreError) -> ItemPosition {
        let slot = Index.position(item.word).slot
        info(slot).pointee.pins += 1
        defer { info(slot).pointee.pins -= 1 }
        return try allocate(bytes, expiry, at: now)
    }

    /// Allocates `bytes` in the open segment of the expiry's TTL class.
    mutating func allocate(
        _ bytes: Int, _ expiry: Expiry, at now: Instant
    ) throws(StoreError) -> ItemPosition {
        guard bytes <= itemSizeLimit else { throw .tooLarge(bytes: bytes, limit: itemSizeLimit) }
        if usedBytes >= compaction.nextStep { stepCompaction() }
        let wanted = TTLClass.of(expiry, nowTick: Expiry.ticks(at: now))
        if let position = reuse(bytes, ttlClass: wanted) ?? append(bytes, ttlClass: wanted) {
            return position
        }
        if bytes > configuration.segmentBytes {
            return try allocateRun(bytes, ttlClass: wanted, at: now)
        }
        let ttlClass = openClass(for: wanted)
        var entry = openIndex(of: ttlClass)
        if let known = entry, !hasRoom(open[known].slot, for: bytes) {
            seal(known)
            entry = nil
        }
        if entry == nil {
            guard let slot = takeSegment(at: now) else {
                counts.outOfMemory &+= 1
                throw .outOfMemory
            }
            entry = openSegment(slot, ttlClass: wanted)
        }
        guard let entry else { throw .outOfMemory }
        latestOpen = entry
        return take(bytes, of: open[entry].slot)
    }

    /// Allocates from the most recently used open segment, if its class matches and it has room.
    @inline(__always)
    private mutating func append(_ bytes: Int, ttlClass: Int) -> ItemPosition? {
        let known = open[latestOpen]
        guard known.slot != 0 && Int(known.ttlClass) == ttlClass && hasRoom(known.slot, for: bytes)
        else { return nil }
        return take(bytes, of: known.slot)
    }

    @inline(__always)
    private mutating func take(_ bytes: Int, of slot: UInt32) -> ItemPosition {
        let info = info(slot)
        let offset = info.pointee.usedBytes
        info.pointee.usedBytes = offset &+ UInt32(truncatingIfNeeded: bytes)
        usedBytes &+= bytes
        return ItemPosition(slot: slot, offset: Int(offset))
    }

    private func hasRoom(_ slot: UInt32, for bytes: Int) -> Bool {
        Int(info(slot).pointee.usedBytes) &+ bytes <= configuration.segmentBytes
    }

    // MARK: Open segments

    @inline(__always)
    private func openIndex(of ttlClass: Int) -> Int? {
        for entry in 0..<Self.openLimit
        where open[entry].slot != 0 && Int(open[entry].ttlClass) == ttlClass {
            return entry
        }
        return nil
    }

    /// Returns the TTL class whose open segment should receive an item of class `wanted`.
    ///
    /// That is `wanted` itself, unless it has no open segment and no more can be opened. Then it is
    /// the next shorter open class, or the shortest. An item that never expires goes to the longest
    /// class, because it stops its segment from expiring.
    func openClass(for wanted: Int) -> Int {
        var shorter = 0
        var shortest = TTLClass.count
        var longest = 0
        for entry in 0..<Self.openLimit {
            guard open[entry].slot != 0 else { return wanted }
            let known = Int(open[entry].ttlClass)
            if known == wanted { return wanted }
            guard known > 0 else { continue }
            if known < wanted && known > shorter { shorter = known }
            shortest = min(shortest, known)
            longest = max(longest, known)
        }
        if wanted == 0 { return longest }
        return shorter > 0 ? shorter : shortest
    }

    private mutating func openSegment(_ slot: UInt32, ttlClass: Int) -> Int {
        reset(slot, ttlClass: ttlClass, state: .open)
        for entry in 0..<Self.openLimit where open[entry].slot == 0 {
            open[entry] = OpenSegment(slot: slot, ttlClass: UInt8(ttlClass))
            return entry
        }
        preconditionFailure("cannot open a segment: the limit of open segments is reached")
    }

    func reset(_ slot: UInt32, ttlClass: Int, state: SegmentState, runCount: Int = 1) {
        var fresh = SegmentInfo()
        fresh.ttlClass = UInt8(ttlClass)
        fresh.state = state
        fresh.runCount = UInt32(runCount)
        fresh.owner = UInt16(truncatingIfNeeded: configuration.shard)
        info(slot).pointee = fresh
    }

    /// Closes an open segment for appending and queues it.
    mutating func seal(_ entry: Int) {
        let slot = open[entry].slot
        open[entry] = OpenSegment()
        guard info(slot).pointee.liveItems > 0 || info(slot).pointee.pins > 0 else {
            freeSegment(slot)
            return
        }
        enqueue(slot)
    }

    mutating func enqueue(_ slot: UInt32) {
        let info = info(slot)
        info.pointee.state = .sealed
        info.pointee.sequence = nextSequence
        nextSequence += 1
        queues[info.pointee.queue].append(slot, infos)
        if info.pointee.isMain { mainSlots += Int(info.pointee.runCount) }
    }

    /// Takes a sealed segment out of its queue.
    mutating func dequeue(_ slot: UInt32) {
        let info = info(slot)
        if sweepSlot == slot { sweepSlot = info.pointee.next }
        if clearing.slot == slot { clearing.slot = info.pointee.next }
        queues[info.pointee.queue].remove(slot, infos)
        if info.pointee.isMain { mainSlots -= Int(info.pointee.runCount) }
    }

    // MARK: Runs

    /// Allocates adjacent slots for an item that is larger than a segment.
    private mutating func allocateRun(
        _ bytes: Int, ttlClass: Int, at now: Instant
    ) throws(StoreError) -> ItemPosition {
        let count = (bytes + configuration.segmentBytes - 1) >> segmentShift
        moves &+= 1
        while true {
            if let slot = source.acquire(count) {
                counts.slots += count
                reset(slot, ttlClass: ttlClass, state: .sealed, runCount: count)
                info(slot).pointee.usedBytes = UInt32(bytes)
                usedBytes &+= bytes
                enqueue(slot)
                return ItemPosition(slot: slot, offset: 0)
            }
            // Each iteration releases a slot, so the loop terminates.
            guard releaseSomething(at: now) else {
                counts.outOfMemory &+= 1
                throw .outOfMemory
            }
        }
    }

    /// Releases at least one slot to the pool; false if nothing can be freed.
    ///
    /// One spare segment is kept as long as possible, because eviction copies items into it.
    mutating func releaseSomething(at now: Instant) -> Bool {
        let before = counts.slots
        compactForSpare()
        for _ in 0..<Self.evictionTries {
            if spareSlots.count > 1, let slot = spareSlots.popLast() {
                give(slot, count: 1)
                return true
            }
            guard freeEndedSegment(at: now) || (configuration.evicts && evict(at: now)) else {
                break
            }
            if counts.slots < before { return true }
        }
        guard let slot = lastSpare() else { return false }
        give(slot, count: 1)
        return true
    }

    // MARK: Acquiring and releasing segments

    /// Returns an empty segment, taken from the pool or freed by compaction or eviction.
    private mutating func takeSegment(at now: Instant) -> UInt32? {
        moves &+= 1
        keepSpare()
        if let slot = source.acquire(1) {
            counts.slots += 1
            return slot
        }
        compactForSpare()
        // Keep one spare segment, because eviction and compaction copy items into it.
        if spareSlots.count > 1 { return spareSlots.popLast() }
        for _ in 0..<Self.evictionTries {
            guard freeEndedSegment(at: now) || (configuration.evicts && evict(at: now)) else {
                break
            }
            if spareSlots.count > 1 { return spareSlots.popLast() }
            // Freeing a multi-slot segment returns its slots to the pool, so try the pool again.
            if let slot = source.acquire(1) {
                counts.slots += 1
                return slot
            }
        }
        if !configuration.evicts && clearEnded(at: now) {
            compactForSpare()
            if spareSlots.count > 1 {
                clearing.next = now
                return spareSlots.popLast()
            }
        }
        return lastSpare()
    }

    /// Takes the last spare segment; nil if eviction is disabled.
    ///
    /// Without eviction the spare must stay, or compaction could never reclaim removed items.
    private mutating func lastSpare() -> UInt32? {
        configuration.evicts ? spareSlots.popLast() : nil
    }

    /// Compacts until a segment is free, to avoid evicting live items while dead bytes remain.
    ///
    /// A put waits for this, so it handles only a few segments, or more if eviction is disabled.
    private mutating func compactForSpare() {
        let count = configuration.evicts ? 4 : 16
        compact(count * configuration.segmentBytes, needsSpare: true)
    }

    /// Acquires a spare segment to copy items into, unless the store already has one.
    mutating func keepSpare() {
        guard spareSlots.isEmpty, let slot = source.acquire(1) else { return }
        counts.slots += 1
        spareSlots.append(slot)
    }

    /// The maximum number of eviction rounds per allocation.
    ///
    /// Every round frees a segment, unless it finds only pinned segments or spares a large value.
    private static let evictionTries = 64

    /// Frees an unpinned segment whose items have already been removed from the index.
    mutating func freeSegment(_ slot: UInt32) {
        let info = info(slot)
        assert(info.pointee.pins == 0, "segment \(slot) still has \(info.pointee.pins) pins")
        if info.pointee.state == .sealed { dequeue(slot) }
        usedBytes &-= Int(info.pointee.usedBytes)
        counts.liveBytes &-= info.pointee.liveBytes
        info.pointee.state = .free
        if compaction.slot == slot { compaction.slot = 0 }
        compaction.nextStep = min(compaction.nextStep, usedBytes + Self.stepBytes)
        extents.removeAll(in: slot)
        let count = Int(info.pointee.runCount)
        if count == 1 && spareSlots.count < Self.spareLimit {
            spareSlots.append(slot)
        } else {
            give(slot, count: count)
        }
    }

    private mutating func give(_ slot: UInt32, count: Int) {
        counts.slots -= count
        source.release(slot, count)
    }

    /// Marks an item's bytes dead; a segment with nothing left in it is freed.
    mutating func bury(_ layout: ItemLayout, at position: ItemPosition) {
        let bytes = layout.bytes
        layout.options.insert(.dead)
        let info = info(position.slot)
        info.pointee.liveBytes &-= bytes
        info.pointee.liveItems &-= 1
        counts.liveBytes &-= bytes
        // Never reuse the space in persistent memory, where recovery needs stable item lengths.
        if bytes >= Self.pinnableBytes && info.pointee.runCount == 1 && record == nil {
            extents.push(Extent(position: position, bytes: bytes))
        }
        freeIfEmpty(position.slot)
    }

    /// Frees a segment that has no live items, unless a value in it is being sent or received.
    mutating func freeIfEmpty(_ slot: UInt32) {
        let info = info(slot)
        guard info.pointee.liveItems == 0 && info.pointee.pins == 0 else { return }
        switch info.pointee.state {
        case .sealed: freeSegment(slot)
        case .open:
            extents.removeAll(in: slot)
            usedBytes &-= Int(info.pointee.usedBytes)
            info.pointee.usedBytes = 0
            info.pointee.maxVersion = 0
            info.pointee.maxExpiryTick = 0
            info.pointee.hasImmortal = false
        case .free: break
        }
    }
}
