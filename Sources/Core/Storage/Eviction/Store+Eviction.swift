// Eviction: new items are filtered first, and main segments are merged by reads per byte.
//
// Evicting a segment of new items copies those that were read to main segments and drops the rest
// (S3-FIFO: Yang et al., SOSP 2023). Evicting a main segment copies its most-read items to the end
// of the queue and halves their frequency (Segcache: Yang et al., NSDI 2021, section 4.4). A run is
// requeued instead of copied, and so is a main segment of larger items that mostly survive. An
// item stored again soon after its eviction finds its ghost in the index, and starts with one read.
//
// The next segment is the one with the highest age, weighted by ``EvictionBalance``. Each round
// ranks ("weighs") one segment's items and drops about a quarter of the segment or more. Only a few
// rounds in a row may requeue instead, so no put waits for long.
public import Primitives

extension Store {
    /// Evicts the least valuable items of one segment; false if there is nothing to evict.
    mutating func evict(at now: Instant) -> Bool {
        guard !reserve.isSpent else { return false }
        let hasSpared = spareUnread()
        if !hasSpared && dropUnread() { return true }
        let hasManyReferences = queues.referenceSlots * 2 > counts.slots
        if hasManyReferences && !hasProtectedReferences && evictReferences(at: now) { return true }
        // Skip pinned segments, inspecting each only once.
        let end = nextSequence
        while let slot = nextToWeigh(before: end) {
            if info(slot).pointee.pins > 0 {
                requeue(slot)
                continue
            }
            let protected = protectedItems(in: slot, at: now)
            if protected.bytes > (info(slot).pointee.isRun ? 0 : survivorBytes) {
                keepProtected(protected, in: slot, at: now)
            } else if info(slot).pointee.isRun {
                weighRun(slot, at: now)
            } else {
                weigh(slot, protected, at: now)
            }
            return true
        }
        return sealForEviction() || dropArrival() || hasSpared
    }

    /// The bytes of a segment that may survive its eviction.
    private var survivorBytes: Int { configuration.segmentBytes / 4 * 3 }

    /// Requeues a segment whose protected items are too many to copy, and evicts its unread others.
    private mutating func keepProtected(
        _ protected: ProtectedItems, in slot: UInt32, at now: Instant
    ) {
        let known = info(slot).pointee
        if known.liveItems > protected.count {
            // This walk costs about as much as an eviction, and a put waits for four of those.
            reserve.allowance -= configuration.segmentBytes
            walk(slot) { store, item in
                let frequency = Index.frequency(item.word)
                if !store.isServed(item.layout, at: now) {
                    store.end(item)
                } else if frequency > 0 || store.reserve.protects(item.layout) {
                    return Index.setFrequency(item.word, frequency / 2)
                } else {
                    store.drop(item, isMain: known.isMain, at: now)
                }
                store.discard(item)
            }
        }
        requeueAsMain(slot)
    }

    /// Returns the next segment to evict, considering only sequence numbers below `end`.
    private func nextToWeigh(before end: UInt64) -> UInt32? {
        var (best, highest) = (UInt32?.none, -Double.infinity)
        let meanBytes =
            (counts.liveBytes - min(counts.liveBytes, queues.referenceSlots << slotShift))
            / max(1, index.itemCount - flash.references)
        queues.forEachHead { slot in
            let known = info(slot).pointee
            guard known.sequence < end, !known.holdsReferences else { return }
            let urgency = balance.urgency(
                age: Int(end - known.sequence), isMain: known.isMain,
                itemBytes: known.meanBytes, meanBytes: meanBytes, memoryBytes: heldBytes)
            if urgency > highest { (best, highest) = (slot, urgency) }
        }
        return best
    }

    /// Moves a segment to the end of its queue.
    private mutating func requeue(_ slot: UInt32) {
        dequeue(slot)
        enqueue(slot)
    }

    /// Closes and queues the fullest open segment, so that there is something to evict.
    private mutating func sealForEviction() -> Bool {
        var best: Int?
        for entry in 0..<Self.openLimit where open[entry].slot != 0 {
            let known = info(open[entry].slot).pointee
            guard known.pins == 0 else { continue }
            if let best, info(open[best].slot).pointee.usedBytes >= known.usedBytes { continue }
            best = entry
        }
        if let best {
            seal(best)
            return true
        }
        return sealTarget()
    }

    /// The maximum number of large items that eviction may skip in a row while a put is waiting.
    private static let spareLimitInARow = 16

    /// Evicts the item of a run, or requeues the run as a main segment if the item was read.
    private mutating func weighRun(_ slot: UInt32, at now: Instant) {
        let known = info(slot).pointee
        walk(slot) { store, item in
            let frequency = Index.frequency(item.word)
            guard store.isServed(item.layout, at: now) else {
                store.end(item)
                return store.bury(item.layout, at: item.position)
            }
            store.recordPass(known, read: min(1, frequency))
            if frequency > 0 && store.balance.spared < Self.spareLimitInARow {
                Index.setFrequency(item.word, known.isMain ? frequency / 2 : 0)
                return store.spare(slot)
            }
            store.balance.spared = 0
            store.counts.merges &+= 1
            store.balance.recordEvictions(
                1, bytes: known.liveBytes, isMain: known.isMain, memoryBytes: store.heldBytes)
            store.drop(item, isMain: known.isMain, at: now)
            store.bury(item.layout, at: item.position)
        }
    }

    /// Copies a segment's best items to a main segment, drops the others and frees it.
    ///
    /// New items that survive start again from zero reads, because reads that follow a write
    /// closely say little about later ones.
    private mutating func weigh(_ slot: UInt32, _ protected: ProtectedItems, at now: Instant) {
        counts.merges &+= 1
        // Protected items stay whether they are read or not, so only the others are ranked.
        var known = info(slot).pointee
        known.liveItems -= UInt32(protected.count)
        known.liveBytes -= protected.bytes
        let ranking = ItemRanking(
            meanBytes: known.meanBytes, sizeWeight: balance.sizeWeight, pass: counts.merges)
        var choice = MergeChoice(
            histogram(of: slot, ranking, at: now), budget: survivorBytes - protected.bytes)
        // Do not recycle new items, because those that are read only once would displace unread
        // ones.
        let isRecyclable = known.isMain && known.meanBytes >= Self.recycledItemBytes
        if isRecyclable && choice.isFull && balance.spared < Self.recyclingsInARow {
            return recycle(slot)
        }
        balance.spared = 0
        if protected.count > 0 { borrowSpares() }
        var (read, dropped, droppedBytes) = (0, 0, 0)
        walk(slot) { store, item in
            let (frequency, bytes) = (Index.frequency(item.word), item.layout.bytes)
            let isProtected = store.reserve.protects(item.layout)
            if !isProtected { read &+= min(1, frequency) }
            let rank = ranking.rank(frequency, bytes: bytes, hash: item.mixed)
            if !store.isServed(item.layout, at: now) {
                store.end(item)
            } else if isProtected || choice.keeps(rank: rank, bytes: bytes),
                let target = store.target(for: bytes, ttlClass: Int(known.ttlClass), isMain: true)
            {
                return store.move(item, to: target, frequency: known.isMain ? frequency / 2 : 0)
            } else {
                (dropped, droppedBytes) = (dropped &+ 1, droppedBytes &+ bytes)
                store.drop(item, isMain: known.isMain, at: now)
            }
            store.discard(item)
        }
        recordPass(known, read: read)
        balance.recordEvictions(
            dropped, bytes: droppedBytes, isMain: known.isMain, memoryBytes: heldBytes)
        assert(info(slot).pointee.liveItems == 0, "an evicted segment still has live items")
        freeSegment(slot)
    }

    /// The mean item size from which copying a segment costs more than visiting its index entries.
    private static let recycledItemBytes = 512
    /// The maximum number of segments that eviction may recycle in a row while a put is waiting.
    static let recyclingsInARow = 4

    /// Halves the read counts of a main segment's items, and leaves all of them in place.
    private mutating func recycle(_ slot: UInt32) {
        let known = info(slot).pointee
        var read = 0
        walk(slot) { _, item in
            let frequency = Index.frequency(item.word)
            read &+= min(1, frequency)
            Index.setFrequency(item.word, frequency / 2)
        }
        recordPass(known, read: read)
        spare(slot)
    }

    /// Skips a segment or run whose items were read.
    private mutating func spare(_ slot: UInt32) {
        balance.spared += 1
        requeueAsMain(slot)
    }

    /// Moves a segment or run to the end of its main queue.
    private mutating func requeueAsMain(_ slot: UInt32) {
        dequeue(slot)
        info(slot).pointee.isMain = true
        enqueue(slot)
    }

    /// Reports how many items of a main segment were read; new items count while main is tiny.
    private mutating func recordPass(_ known: SegmentInfo, read: Int) {
        guard known.isMain || queues.mainSlots * 16 < counts.slots else { return }
        balance.recordPass(
            read: read, of: Int(known.liveItems), bytes: known.liveBytes, memoryBytes: heldBytes)
    }

    /// Returns the total size of a segment's valid items for each rank, from about 100 samples.
    private mutating func histogram(
        of slot: UInt32, _ ranking: ItemRanking, at now: Instant
    ) -> MergeChoice.Histogram {
        var bytes = MergeChoice.Histogram(repeating: 0)
        let stride = max(1, Int(info(slot).pointee.liveItems) / 64)
        walk(slot, every: stride) { store, item in
            guard store.isServed(item.layout, at: now), !store.reserve.protects(item.layout) else {
                return
            }
            let count = item.layout.bytes
            let rank = ranking.rank(Index.frequency(item.word), bytes: count, hash: item.mixed)
            bytes[rank] += count * stride
        }
        return bytes
    }

    /// Moves an item's value to flash, or else removes the item from the index.
    @inline(__always)
    private mutating func drop(_ item: WalkedItem, isMain: Bool, at now: Instant) {
        if flash.device != nil && demote(item) { return }
        evicted(item.layout, frequency: Index.frequency(item.word), at: now)
        index.bury(item.word, isMain: isMain, at: balance.clock)
    }

    /// Counts an eviction, ends the item's snapshot, and logs it if a client is watching.
    ///
    /// `now` is nil for an eviction from a full index chain; `evictedSeconds` then stays unchanged.
    mutating func evicted(_ layout: ItemLayout, frequency: Int, at now: Instant? = nil) {
        endSnapshot(of: layout)
        counts.evictions &+= 1
        if layout.expiry != .never { counts.evictedNonzero &+= 1 }
        if let now { counts.evictedSeconds = UInt64(Self.second(now) &- layout.accessSecond) }
        if !layout.wasFetched { counts.evictedUnfetched &+= 1 }
        if frequency > 0 { counts.evictedActive &+= 1 }
        if reserve.isInUse && reserve.covers(layout) { reserve.counts.evictions &+= 1 }
        evictedKeys.offer(layout.key)
        evictionLog?.append(layout)
    }

    /// Removes an expired or flushed item from the index, and counts it as reclaimed.
    mutating func end(_ item: WalkedItem) {
        // A loop that read its clock before the expiry would otherwise still serve its copy.
        snapshots.end(item.mixed)
        counts.reclaimed &+= 1
        if !item.layout.wasFetched { counts.expiredUnfetched &+= 1 }
        index.end(item.word, item.mixed, isFlushed: isFlushed(item.layout))
    }
}

// MARK: Age

// Statistics that cannot be derived from the counters.

extension Store {
    /// True if storing one more new key makes the index grow.
    public var nextInsertGrowsIndex: Bool { index.nextInsertGrows }

    /// A counter that rises whenever a write has to open a segment or move items to make room.
    public var roomCount: UInt64 { moves }

    /// Returns the idle seconds of the first live item in the oldest sealed segment; 0 if none.
    ///
    /// This approximates memcached's `age`, the idle time of the last item in an LRU queue.
    public func oldestSeconds(at now: Instant) -> Int {
        var oldest: UInt32 = 0
        var lowest = UInt64.max
        queues.forEachHead { slot in
            guard info(slot).pointee.sequence < lowest else { return }
            (lowest, oldest) = (info(slot).pointee.sequence, slot)
        }
        guard oldest != 0 else { return 0 }
        let end = Int(info(oldest).pointee.usedBytes)
        var offset = 0
        while offset < end {
            let layout = layout(at: ItemPosition(slot: oldest, offset: offset))
            if layout.isLive { return Int(Self.second(now) &- layout.accessSecond) }
            offset += layout.bytes
        }
        return 0
    }
}

extension Index {
    var nextInsertGrows: Bool {
        (itemCount &+ 1) &* 2 > bucketCount &* Self.doubledLoad
    }
}

// MARK: Protection

// Protects items that are read on other nodes, and so look unused here, from eviction.

extension Store {
    /// The bytes evicted so far, as a multiple of the store's memory.
    public var turnover: Double {
        Double(balance.clock.fresh + balance.clock.main) / Double(GhostClock.ticksPerMemory)
    }

    /// Marks the item with this hash as used, as ``noteUse(_:)`` does, without loading the item.
    ///
    /// Rarely, this marks another item instead, whose hash shares some bits.
    public mutating func noteUse(of hash: KeyHash) {
        guard let word = index.find(mixed(hash), where: { _ in true }) else { return }
        if Index.frequency(word) == 0 { Index.setFrequency(word, 1) }
    }
}
