// Finds room for new items, and frees the space of old ones.
internal import Primitives

extension Store {
    /// The maximum number of empty segments kept for eviction and compaction to copy items into.
    static let spareLimit = 3

    /// Allocates like `allocate(_:_:at:)`, but ensures that `item` is not moved or evicted.
    mutating func allocate(
        _ bytes: Int, _ expiry: Expiry, keeping item: Item, at now: Instant
    ) throws(StoreError) -> ItemPosition {
        let slot = Index.position(item.word).slot
        info(slot).pointee.pins += 1
        defer { info(slot).pointee.pins -= 1 }
        return try allocate(bytes, expiry, at: now)
    }

    /// Allocates `bytes` in the open segment of the expiry's TTL class, or in a run of their own.
    mutating func allocate(
        _ bytes: Int, _ expiry: Expiry, at now: Instant
    ) throws(StoreError) -> ItemPosition {
        guard bytes <= itemSizeLimit else { throw .tooLarge(bytes: bytes, limit: itemSizeLimit) }
        if usedBytes >= compaction.nextStep { stepCompaction() }
        let wanted = TTLClass.of(expiry, nowTick: Expiry.ticks(at: now))
        if bytes > configuration.geometry.packedLimit {
            return try allocateRun(bytes, ttlClass: wanted, at: now)
        }
        if let position = append(bytes, ttlClass: wanted) { return position }
        let ttlClass = openClass(for: wanted)
        var entry = openIndex(of: ttlClass)
        if let known = entry, !hasRoom(open[known].slot, for: bytes) {
            seal(known)
            entry = nil
        }
        if entry == nil {
            keepSpare()
            if let slot = takeSlots(configuration.geometry.segmentSlots, at: now) {
                reset(slot, ttlClass: wanted, state: .open)
                entry = openSegment(slot, ttlClass: wanted)
            } else if !configuration.evicts, let slot = squeeze(for: bytes) {
                info(slot).pointee.ttlClass = UInt8(wanted)
                entry = openSegment(slot, ttlClass: wanted)
            }
        }
        guard let entry else { throw refusal() }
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

    /// Counts a write that found no room, and returns its error.
    private mutating func refusal() -> StoreError {
        if !flash.isPromoting { counts.outOfMemory &+= 1 }
        return .outOfMemory
    }

    func hasRoom(_ slot: UInt32, for bytes: Int) -> Bool {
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

    /// The number of segments that may be open for new items.
    ///
    /// They are half empty on average, so a small store opens only one in 32 of its segments.
    var openShare: Int {
        let segments = max(heldBytes, configuration.shareBytes) / configuration.segmentBytes
        return min(Self.openLimit, max(4, segments / 32))
    }

    /// Returns the TTL class whose open segment should receive an item of class `wanted`.
    ///
    /// That is `wanted` itself, unless it has no open segment and no more can be opened. Then it is
    /// the next longer open class, so that the item does not delay its segment's expiry, or else
    /// the longest.
    func openClass(for wanted: Int) -> Int {
        // Class 0 never expires, so subtracting 1 with overflow sorts it last.
        let order = UInt8(wanted) &- 1
        var (count, longest, longer) = (0, UInt8.min, UInt8?.none)
        for entry in 0..<Self.openLimit where open[entry].slot != 0 {
            let known = open[entry].ttlClass &- 1
            if known == order { return wanted }
            if known > order { longer = min(longer ?? .max, known) }
            (count, longest) = (count + 1, max(longest, known))
        }
        return count < openShare ? wanted : Int((longer ?? longest) &+ 1)
    }

    private mutating func openSegment(_ slot: UInt32, ttlClass: Int) -> Int {
        for entry in 0..<Self.openLimit where open[entry].slot == 0 {
            open[entry] = OpenSegment(slot: slot, ttlClass: UInt8(ttlClass))
            return entry
        }
        preconditionFailure("cannot open a segment: the limit of open segments is reached")
    }

    func reset(_ slot: UInt32, ttlClass: Int, state: SegmentState, runCount: Int? = nil) {
        var fresh = SegmentInfo()
        fresh.ttlClass = UInt8(ttlClass)
        fresh.state = state
        fresh.runCount = UInt32(runCount ?? configuration.geometry.segmentSlots)
        fresh.sequence = nextSequence
        fresh.owner = UInt16(truncatingIfNeeded: configuration.shard)
        infos.write(fresh, at: slot)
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
        queues.insert(slot)
    }

    /// Takes a sealed segment out of its queue.
    mutating func dequeue(_ slot: UInt32) {
        if clearing.ending.slot == slot { clearing.ending = (0, 0) }
        if flash.swept.slot == slot { flash.swept = (0, 0) }
        if clearing.sweepSlot == slot || clearing.slot == slot || compaction.searchSlot == slot {
            let following = queues.segment(after: slot)
            let next = following == slot ? 0 : following
            if clearing.sweepSlot == slot { clearing.sweepSlot = next }
            if clearing.slot == slot { clearing.slot = next }
            if compaction.searchSlot == slot { compaction.searchSlot = next }
        }
        queues.remove(slot)
    }

    // MARK: Acquiring and releasing slots

    /// Allocates a run of slots for one large item.
    private mutating func allocateRun(
        _ bytes: Int, ttlClass: Int, at now: Instant
    ) throws(StoreError) -> ItemPosition {
        let count = configuration.geometry.slots(for: bytes)
        guard let slot = takeSlots(count, at: now) else { throw refusal() }
        reset(slot, ttlClass: ttlClass, state: .sealed, runCount: count)
        info(slot).pointee.sizeClass = SegmentInfo.sizeClass(bytes, configuration.geometry)
        enqueue(slot)
        return take(bytes, of: slot)
    }

    /// Returns `count` adjacent slots, taken from the pool or freed by compaction or eviction.
    private mutating func takeSlots(_ count: Int, at now: Instant) -> UInt32? {
        moves &+= 1
        keepFlashSpares(at: now)
        guard let slot = request(count, .ifCheap) ?? makeRoom(count, at: now) else { return nil }
        nextSequence += UInt64(count << slotShift)
        return slot
    }

    /// Makes sure that eviction has a segment for references, even if it frees only runs.
    mutating func keepFlashSpares(at now: Instant) {
        guard flash.device != nil else { return }
        let count = configuration.geometry.segmentSlots
        for _ in 0..<flash.spares where spareSlots.count < flash.spares {
            guard let slot = request(count, .ifCheap) ?? makeRoom(count, at: now) else { return }
            spareSlots.append(slot)
        }
    }

    /// Exceeds the limit once for the spare segments, which a process that begins with full memory
    /// could otherwise get only by dropping values.
    private mutating func takeFirstFlashSpares() {
        flash.hasHadSpares = true
        borrowSpares()
    }

    /// Takes the spare segments that a round of eviction may need, even beyond the limit.
    mutating func borrowSpares() {
        let count = configuration.geometry.segmentSlots
        while spareSlots.count < flash.spares, let slot = request(count, .inExchange) {
            spareSlots.append(slot)
        }
    }

    private mutating func request(_ count: Int, _ request: SlotRequest) -> UInt32? {
        guard let slot = source.request(count, request) else { return nil }
        counts.slots += count
        return slot
    }

    /// The multiple of the wanted slots that a store frees before it has the pool move pages.
    private static let patience = 5

    /// Frees segments until `count` adjacent slots are available, and returns them.
    private mutating func makeRoom(_ count: Int, at now: Instant) -> UInt32? {
        isShortOfMemory = true
        let (before, isSegment) = (counts.slots, count == configuration.geometry.segmentSlots)
        if isSegment { sealEnded(at: now) }
        var asked = before
        beginEvictions(for: count, at: now)
        noteSnapshotReads(at: now)
        repeat {
            // Keep one spare segment, because eviction and compaction copy items into it. Keep one
            // more from a run, which would split what the next segment needs.
            if spareSlots.count > flash.spares + (isSegment ? 0 : 1),
                let slot = spareSlots.popLast()
            {
                if isSegment { return leavingRoom(slot, at: now) }
                give(slot, count: configuration.geometry.segmentSlots)
            }
            guard counts.slots < asked else { continue }
            asked = counts.slots
            let isPaid = before - counts.slots >= count * Self.patience
            if let slot = request(count, isPaid ? .inExchange : .ifCheap) {
                return leavingRoom(slot, at: now)
            }
        } while freeSomething(at: now)
        if reserve.isSpent { return borrow(count, at: now) }
        while true {
            let isPaid = before - counts.slots >= count
            if let slot = request(count, isPaid ? .inExchange : .withinLimit) { return slot }
            // The remaining values are pinned, which is no reason to lose those on flash.
            if flash.isPromoting || flash.references > 0 && hasPinnedValues { return nil }
            if spareSlots.count <= flash.spares && evictReferences(at: now) { continue }
            // Without eviction the last spare must stay, or compaction could never run again.
            guard spareSlots.count > (configuration.evicts ? 0 : 1),
                let spare = spareSlots.popLast()
            else { return nil }
            if isSegment { return spare }
            give(spare, count: configuration.geometry.segmentSlots)
        }
    }

    /// Returns slots for a write that has met too many reserved items, even beyond the limit.
    ///
    /// If the system has no more pages, it evicts those items too.
    private mutating func borrow(_ count: Int, at now: Instant) -> UInt32? {
        if let slot = request(count, .withinLimit) { return slot }
        guard !flash.isPromoting else { return nil }
        if let slot = request(count, .inExchange) { return slot }
        reserve.isWaived = true
        defer { reserve.isWaived = false }
        return makeRoom(count, at: now)
    }

    /// True if a segment that eviction would take next has a value that is being sent or received.
    var hasPinnedValues: Bool {
        var isPinned = false
        queues.forEachHead { slot in
            let known = info(slot).pointee
            if known.pins > 0 && !known.holdsReferences { isPinned = true }
        }
        return isPinned
    }

    /// Returns `slot`, after freeing memory for other shards if this one has more than its share.
    ///
    /// Otherwise the shares would drift apart, because a store frees more or less than it takes.
    /// It also repays what earlier writes have borrowed, so that those debts do not add up.
    private mutating func leavingRoom(_ slot: UInt32, at now: Instant) -> UInt32 {
        let owesMemory = source.exceedsShare() || reserve.isInUse && source.isOvercommitted()
        if configuration.evicts && owesMemory { _ = releaseSomething(at: now) }
        return slot
    }

    /// Releases at least one slot to the pool; false if nothing can be freed.
    ///
    /// One spare segment is kept as long as possible, because eviction copies items into it. A
    /// store with flash keeps its spares, without which eviction would drop values.
    mutating func releaseSomething(at now: Instant) -> Bool {
        let before = counts.slots
        beginEvictions(for: configuration.geometry.segmentSlots, at: now)
        noteSnapshotReads(at: now)
        while spareSlots.count <= flash.spares && freeSomething(at: now) {
            if counts.slots < before { return true }
        }
        guard flash.device == nil && !reserve.isSpent || spareSlots.count > flash.spares,
            let slot = spareSlots.popLast()
        else { return false }
        give(slot, count: configuration.geometry.segmentSlots)
        return true
    }

    /// Does one round of expiry, compaction or eviction; false if nothing is left to free.
    ///
    /// Repeated rounds end, because each one drops items or dead bytes, lowers a read count, or
    /// uses up some of the reserve's allowance.
    private mutating func freeSomething(at now: Instant) -> Bool {
        if flash.device != nil && !flash.hasHadSpares { takeFirstFlashSpares() }
        if freeEndedSegment(at: now) { return true }
        // A put waits for this, so compact only a few segments, or more if eviction is disabled.
        let bytes = (configuration.evicts ? 4 : 16) * configuration.segmentBytes
        let (before, spares) = (counts.slots, max(1, spareSlots.count))
        compact(bytes, untilSpares: spares + 1)
        if spareSlots.count > spares { return true }
        if configuration.evicts { return evict(at: now) }
        guard clearEnded(at: now) else { return false }
        compact(bytes, untilSpares: spares + 1)
        guard spareSlots.count > spares || counts.slots < before else { return false }
        clearing.next = now
        return true
    }

    /// Acquires a spare segment to copy items into, unless the store already has one.
    mutating func keepSpare() {
        let count = configuration.geometry.segmentSlots
        guard spareSlots.isEmpty,
            let slot = request(count, configuration.evicts ? .ifCheap : .withinLimit)
        else { return }
        spareSlots.append(slot)
    }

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
        let count = Int(info.pointee.runCount)
        if count == configuration.geometry.segmentSlots && spareSlots.count < Self.spareLimit {
            spareSlots.append(slot)
        } else {
            give(slot, count: count)
        }
    }

    mutating func give(_ slot: UInt32, count: Int) {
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
        if info.pointee.holdsReferences { flash.references &-= 1 }
        counts.liveBytes &-= bytes
        countReserved(layout, sign: -1)
        freeIfEmpty(position.slot)
    }

    /// Frees a segment that has no live items, unless a value in it is being sent or received.
    mutating func freeIfEmpty(_ slot: UInt32) {
        let info = info(slot)
        guard info.pointee.liveItems == 0 && info.pointee.pins == 0 else { return }
        switch info.pointee.state {
        case .sealed: freeSegment(slot)
        case .open:
            usedBytes &-= Int(info.pointee.usedBytes)
            info.pointee.usedBytes = 0
            info.pointee.maxVersion = 0
            info.pointee.maxExpiryTick = 0
            info.pointee.hasImmortal = false
        case .free: break
        }
    }
}
