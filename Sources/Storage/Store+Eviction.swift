// Eviction: fresh segments are filtered first, and main segments are merged by decayed frequency.
//
// New items are on probation in fresh segments, which may hold a tenth of the memory when it is
// full. Evicting a fresh segment copies the items that were read to main segments and drops the
// rest (S3-FIFO: Yang et al., SOSP 2023). Evicting a main segment copies its most-read items to the
// end of the queue and halves their frequency (Segcache: Yang et al., NSDI 2021, section 4.4). An
// item stored again soon after its eviction finds its ghost in the index, and passes probation.
//
// Each round ranks ("weighs") one segment's items and drops at least half of the segment, so no put
// waits for more than a few rounds. The constants were tuned with `kiln-micro hit-ratio`.
internal import Primitives

extension Store {
    /// Segments of new items are evicted first while they exceed 1 / `freshShare` of the slots.
    private static let freshShare = 10

    /// Evicts the least valuable items of one segment; false if there is nothing to evict.
    mutating func evict(at now: Instant) -> Bool {
        if dropUnread() { return true }
        // Skip pinned segments, inspecting each only once. If all segments of new items are pinned,
        // evict from the main queues instead.
        let end = nextSequence
        for _ in 0...counts.slots {
            guard let slot = nextToWeigh(before: end) else { break }
            let known = info(slot).pointee
            if known.pins > 0 {
                requeue(slot)
                continue
            }
            // An item larger than half a segment is never copied: it either stays or is evicted.
            let isSingle = known.liveItems == 1 && known.liveBytes > configuration.segmentBytes / 2
            if known.runCount > 1 || isSingle {
                weighSingle(slot, at: now)
            } else {
                weigh(slot, at: now)
            }
            return true
        }
        return sealForEviction() || dropArrival()
    }

    /// Returns the next segment to evict, considering only sequence numbers below `end`.
    ///
    /// It is the oldest segment of new items if those exceed their share of memory, and otherwise
    /// the oldest segment of the main queues.
    private func nextToWeigh(before end: UInt64) -> UInt32? {
        let fresh = oldest(in: 0..<TTLClass.count, before: end)
        let isCrowded = (counts.slots - mainSlots) * Self.freshShare > counts.slots
        if isCrowded, let fresh { return fresh }
        return oldest(in: TTLClass.count..<TTLClass.count * 2, before: end) ?? fresh
    }

    private func oldest(in range: Range<Int>, before end: UInt64) -> UInt32? {
        var best: UInt32?
        var lowest = end
        for queue in range where queues[queue].head != 0 {
            let sequence = info(queues[queue].head).pointee.sequence
            if sequence < lowest {
                lowest = sequence
                best = queues[queue].head
            }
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
            guard known.pins == 0 && known.usedBytes > 0 else { continue }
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

    /// Evicts the single large item of a segment, unless the item was read recently.
    ///
    /// An item that stays has its read count halved.
    private mutating func weighSingle(_ slot: UInt32, at now: Instant) {
        dequeue(slot)
        let info = info(slot)
        info.pointee.isMain = true
        enqueue(slot)
        walk(slot) { store, item in
            let frequency = Index.frequency(item.word)
            if !store.isServed(item.layout, at: now) {
                store.end(item)
            } else if frequency > 0 && store.spared < Self.spareLimitInARow {
                Index.setFrequency(item.word, frequency / 2)
                store.spared += 1
                return
            } else {
                store.spared = 0
                store.evicted(item.layout, frequency: frequency, at: now)
                store.index.bury(item.word, at: store.counts.merges)
            }
            store.bury(item.layout, at: item.position)
        }
    }

    // MARK: Ranking items

    /// Copies a segment's most read items to a main segment, drops the others and frees it.
    private mutating func weigh(_ slot: UInt32, at now: Instant) {
        counts.merges &+= 1
        let ttlClass = Int(info(slot).pointee.ttlClass)
        var choice = MergeChoice(
            histogram(of: slot, at: now), budget: configuration.segmentBytes / 2)
        walk(slot) { store, item in
            let frequency = Index.frequency(item.word)
            let bytes = item.layout.bytes
            if !store.isServed(item.layout, at: now) {
                store.end(item)
            } else if choice.keeps(frequency, bytes: bytes),
                let target = store.target(for: bytes, ttlClass: ttlClass, isMain: true)
            {
                store.move(item, to: target, frequency: frequency / 2)
                return
            } else {
                store.evicted(item.layout, frequency: frequency, at: now)
                store.index.bury(item.word, at: store.counts.merges)
            }
            store.discard(item)
        }
        assert(info(slot).pointee.liveItems == 0, "an evicted segment still has live items")
        freeSegment(slot)
    }

    /// Returns the total size of a segment's valid items for each eviction rank.
    ///
    /// If there are many items, only every fourth is sampled.
    private mutating func histogram(of slot: UInt32, at now: Instant) -> MergeChoice.Histogram {
        var bytes = MergeChoice.Histogram(repeating: 0)
        let stride = info(slot).pointee.liveItems > 400 ? 4 : 1
        walk(slot, every: stride) { store, item in
            guard store.isServed(item.layout, at: now) else { return }
            let count = item.layout.bytes
            bytes[MergeChoice.rank(Index.frequency(item.word), bytes: count)] += count * stride
        }
        return bytes
    }

    /// Counts an eviction, and logs it if a client is watching.
    ///
    /// `now` is nil for an eviction from a full index chain; `evictedSeconds` then stays unchanged.
    mutating func evicted(_ layout: ItemLayout, frequency: Int, at now: Instant? = nil) {
        counts.evictions &+= 1
        if layout.expiry != .never { counts.evictedNonzero &+= 1 }
        if let now { counts.evictedSeconds = Self.second(now) &- layout.accessSecond }
        if !layout.wasFetched { counts.evictedUnfetched &+= 1 }
        if frequency > 0 { counts.evictedActive &+= 1 }
        evictedKeys.offer(layout.key)
        evictionLog?.append(layout)
    }

    /// Removes an expired or flushed item from the index, and counts it as reclaimed.
    mutating func end(_ item: WalkedItem) {
        counts.reclaimed &+= 1
        if !item.layout.wasFetched { counts.expiredUnfetched &+= 1 }
        index.end(item.word, item.mixed, isFlushed: isFlushed(item.layout))
    }
}
