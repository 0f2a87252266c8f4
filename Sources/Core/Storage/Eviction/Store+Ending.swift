// Reclaims the memory of expired and flushed items in the background.
public import Primitives

extension Store {
    /// Does a bounded amount of housekeeping.
    ///
    /// One call frees part of an expired or flushed segment, removes some items under flushed
    /// prefixes, counts values on flash, shrinks the index, or returns memory to an overcommitted
    /// pool. A sweep inspects a few segments per call, to find expired ones that are queued behind
    /// a longer-lived segment.
    ///
    /// - Returns: True if more work may be ready now.
    public mutating func maintain(at now: Instant) -> Bool {
        record?.latestVersion = latestVersion
        noteSnapshotReads(at: now)
        let isTending = tendReserve(at: now)
        if stepReopening(at: now) { return true }
        sealEnded(at: now)
        if let slot = endedHead(at: now) ?? sweep(at: now) {
            freeEnded(slot, bytes: Self.endingBytes)
            return true
        }
        if sweepLostReferences(at: now) || clearSampled(at: now) { return true }
        // Do not sweep while loading, because items may still arrive from disk.
        let isSweeping = reopening == nil && sweepFlushed(at: now)
        let isCounting = reopening == nil && stepFlashSweep(at: now)
        let isOvercommitted = source.isOvercommitted()
        if isOvercommitted { isShortOfMemory = true }
        let isShrinking = shrinkIndex()
        return isOvercommitted && configuration.evicts && releaseSomething(at: now) || isSweeping
            || isCounting || isShrinking || isTending
    }

    /// Gives back some buckets of an oversized index if items need the memory; false if it did not.
    private mutating func shrinkIndex() -> Bool {
        chargeIndex()
        isShortOfMemory = isShortOfMemory && index.wantsToShrink
        // Shrinking moves items to earlier buckets, which a scan or a sweep may have passed.
        guard isShortOfMemory, flushSweep.bucket == nil, reserve.recount == nil,
            isKnownUniquelyReferenced(&scanHold)
        else { return false }
        for _ in 0..<Self.shrinkLimit where index.wantsToShrink {
            guard index.shrink() else { return false }
        }
        return true
    }

    /// The number of buckets that one call of ``maintain(at:)`` gives back, in about 30 µs.
    private static let shrinkLimit = 256

    /// Closes open segments that have ended or are no longer being filled, so they can be freed.
    mutating func sealEnded(at now: Instant) {
        for entry in 0..<Self.openLimit where isFinished(open[entry].slot, at: now) { seal(entry) }
        for entry in 0..<Self.targetLimit where isFinished(targets[entry].slot, at: now) {
            sealTarget(entry)
        }
    }

    private func isFinished(_ slot: UInt32, at now: Instant) -> Bool {
        guard slot != 0, info(slot).pointee.pins == 0 else { return false }
        let known = info(slot).pointee
        // The whole memory was written while the segment was open. But references to large values
        // fill theirs that slowly.
        let isIdle =
            counts.merges > 0 && nextSequence - known.sequence > heldBytes
            && !(known.holdsReferences && flash.device != nil)
        return isIdle || known.usedBytes > 0 && hasEnded(known, at: now)
    }

    private func hasEnded(_ info: SegmentInfo, at now: Instant) -> Bool {
        if info.maxVersion < minVersion.value { return true }
        return !info.hasImmortal && Expiry(tick: info.maxExpiryTick).hasPassed(at: now)
    }

    /// Frees one fully expired or flushed segment at the head of a queue; false if there is none.
    mutating func freeEndedSegment(at now: Instant) -> Bool {
        guard let slot = endedHead(at: now) else { return false }
        freeEnded(slot, bytes: .max)
        return true
    }

    private func endedHead(at now: Instant) -> UInt32? {
        var ended: UInt32 = 0
        queues.forEachHead { slot in
            let known = info(slot).pointee
            if ended == 0 && known.pins == 0 && hasEnded(known, at: now) { ended = slot }
        }
        return ended != 0 ? ended : nil
    }

    /// The bytes of a segment whose items one call of ``maintain(at:)`` removes.
    static let endingBytes = 16 << 10

    /// Removes the items in the next `bytes` of an ended segment, and frees it after the last.
    private mutating func freeEnded(_ slot: UInt32, bytes: Int) {
        let start = clearing.ending.slot == slot ? clearing.ending.offset : 0
        let offset = walk(slot, from: start, through: bytes) { store, item in
            store.end(item)
            store.discard(item)
        }
        guard info(slot).pointee.liveItems == 0 else { return clearing.ending = (slot, offset) }
        counts.segmentsExpired &+= 1
        freeSegment(slot)
    }

    // MARK: The sweep

    /// The number of segments that one call of ``maintain(at:)`` inspects.
    static let sweepLimit = 64

    /// Continues the search for fully expired or flushed segments, and returns one if found.
    private mutating func sweep(at now: Instant) -> UInt32? {
        for _ in 0..<min(Self.sweepLimit, counts.slots) {
            let slot = clearing.sweepSlot != 0 ? clearing.sweepSlot : queues.segment(after: 0)
            guard slot != 0 else { break }
            // The sweep stays at an ended segment until that is freed.
            clearing.sweepSlot = slot
            if info(slot).pointee.pins == 0 && hasEnded(info(slot).pointee, at: now) { return slot }
            clearing.sweepSlot = queues.segment(after: slot)
        }
        return nil
    }

    // MARK: Expired items in live segments

    /// Removes expired items from the next few segments, so that compaction can reclaim the space.
    ///
    /// This is needed only if memory is full and eviction is off, as eviction drops such items too.
    ///
    /// - Returns: True if any item was removed. The next search is delayed unless room was made.
    mutating func clearEnded(at now: Instant) -> Bool {
        guard now >= clearing.next else { return false }
        clearing.next = now.advanced(by: Clearing.rest)
        var (looked, cleared) = (0, 0)
        while looked < Clearing.limit * configuration.geometry.segmentSlots {
            guard let slot = nextToClear() else { break }
            looked += Int(info(slot).pointee.runCount)
            if info(slot).pointee.pins == 0 { cleared += clear(slot, at: now) }
        }
        return cleared > 0
    }

    /// Samples a few segments of a nearly full store, and clears one with many expired items.
    ///
    /// Such segments arise when there are more TTL classes than open segments.
    private mutating func clearSampled(at now: Instant) -> Bool {
        guard heldBytes > configuration.shareBytes / 4 * 3 else { return false }
        for _ in 0..<Clearing.sampledSegments {
            guard let slot = nextToClear() else { break }
            let known = info(slot).pointee
            guard known.maxExpiryTick != 0 && known.pins == 0 else { continue }
            var (offset, sampled, expired) = (0, 0, 0)
            while offset < known.usedBytes && sampled < Clearing.sampledItems {
                let layout = layout(at: ItemPosition(slot: slot, offset: offset))
                if layout.isLive && layout.expiry.hasPassed(at: now) { expired += 1 }
                (offset, sampled) = (offset + layout.bytes, sampled + 1)
            }
            if expired * 8 >= sampled && clear(slot, at: now) > 0 { return true }
        }
        return false
    }

    private mutating func nextToClear() -> UInt32? {
        let slot = clearing.slot != 0 ? clearing.slot : queues.segment(after: 0)
        guard slot != 0 else { return nil }
        clearing.slot = queues.segment(after: slot)
        return slot
    }

    /// Removes a segment's expired and flushed items, and returns their number.
    private mutating func clear(_ slot: UInt32, at now: Instant) -> Int {
        let before = index.itemCount
        walk(slot) { store, item in
            guard !store.isServed(item.layout, at: now) else { return }
            store.end(item)
            store.discard(item)
        }
        freeIfEmpty(slot)
        return before - index.itemCount
    }
}

/// The progress of a store's search for expired items.
struct Clearing {
    /// The number of segments that one put may search while its client waits.
    static let limit = 16
    /// The number of segments that one round of maintenance samples, and of items in each.
    static let (sampledSegments, sampledItems) = (4, 16)
    /// The pause between searches, so that writes to a full store are rejected cheaply.
    static let rest: Duration = .milliseconds(100)

    /// The next segment that the sweep for wholly expired segments inspects.
    var sweepSlot: UInt32 = 0
    /// The next segment that is searched for expired items; 0 for the first.
    var slot: UInt32 = 0
    var next = Instant(nanoseconds: .min)
    /// The ended segment whose items have been removed up to an offset; slot 0 for none.
    var ending: (slot: UInt32, offset: Int) = (0, 0)
}
