// Reclaims the memory of expired and flushed items in the background.
public import Primitives

extension Store {
    /// Does a bounded amount of housekeeping.
    ///
    /// One call frees a fully expired or flushed segment, removes some items under flushed
    /// prefixes, or returns memory to an overcommitted pool. A sweep inspects a few segments per
    /// call, to find expired ones that are queued behind a pinned or longer-lived segment.
    ///
    /// - Returns: True if more work may be ready now.
    public mutating func maintain(at now: Instant) -> Bool {
        record?.latestVersion = latestVersion
        if stepReopening(at: now) { return true }
        sealEnded(at: now)
        if freeEndedSegment(at: now) || sweep(at: now) { return true }
        // Do not sweep while loading, because flushed items may still arrive from disk.
        let isSweeping = reopening == nil && sweepFlushed(at: now)
        if source.isOvercommitted() {
            return configuration.evicts && releaseSomething(at: now) || isSweeping
        }
        return isSweeping
    }

    /// Closes open segments whose items have all expired or been flushed, so they can be freed.
    private mutating func sealEnded(at now: Instant) {
        for entry in 0..<Self.openLimit where open[entry].slot != 0 {
            let known = info(open[entry].slot).pointee
            if known.usedBytes > 0 && known.pins == 0 && hasEnded(known, at: now) { seal(entry) }
        }
        for entry in 0..<Self.targetLimit where targets[entry].slot != 0 {
            let known = info(targets[entry].slot).pointee
            if known.usedBytes > 0 && known.pins == 0 && hasEnded(known, at: now) {
                sealTarget(entry)
            }
        }
    }

    private func hasEnded(_ info: SegmentInfo, at now: Instant) -> Bool {
        if info.maxVersion < minVersion.value { return true }
        return !info.hasImmortal && Expiry(tick: info.maxExpiryTick).hasPassed(at: now)
    }

    /// Frees one fully expired or flushed segment at the head of a queue; false if there is none.
    mutating func freeEndedSegment(at now: Instant) -> Bool {
        for queue in queues.indices where queues[queue].head != 0 {
            let slot = queues[queue].head
            guard info(slot).pointee.pins == 0 && hasEnded(info(slot).pointee, at: now) else {
                continue
            }
            freeEnded(slot)
            return true
        }
        return false
    }

    private mutating func freeEnded(_ slot: UInt32) {
        walk(slot) { store, item in
            store.end(item)
        }
        info(slot).pointee.liveItems = 0
        counts.segmentsExpired &+= 1
        freeSegment(slot)
    }

    // MARK: The sweep

    /// The number of segments that one call of ``maintain(at:)`` inspects.
    static let sweepLimit = 64

    /// Continues the search for fully expired or flushed segments; true if it freed one.
    private mutating func sweep(at now: Instant) -> Bool {
        var looked = 0
        var queuesLooked = 0
        while looked < Self.sweepLimit && queuesLooked <= queues.count {
            if sweepSlot == 0 {
                sweepQueue = (sweepQueue + 1) % queues.count
                sweepSlot = queues[sweepQueue].head
                queuesLooked += 1
                continue
            }
            let slot = sweepSlot
            sweepSlot = info(slot).pointee.next
            looked += 1
            if info(slot).pointee.pins == 0 && hasEnded(info(slot).pointee, at: now) {
                freeEnded(slot)
                return true
            }
        }
        return false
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
        var (looked, queuesLooked, cleared) = (0, 0, 0)
        while looked < Clearing.limit && queuesLooked <= queues.count {
            guard clearing.slot != 0 else {
                clearing.queue = (clearing.queue + 1) % queues.count
                clearing.slot = queues[clearing.queue].head
                queuesLooked += 1
                continue
            }
            let slot = clearing.slot
            clearing.slot = info(slot).pointee.next
            looked += 1
            guard info(slot).pointee.pins == 0 else { continue }
            walk(slot) { store, item in
                guard !store.isServed(item.layout, at: now) else { return }
                store.end(item)
                store.discard(item)
                cleared += 1
            }
            freeIfEmpty(slot)
        }
        return cleared > 0
    }
}

/// The progress of a store's search for expired items.
struct Clearing {
    /// The number of segments that one put may search while its client waits.
    static let limit = 16
    /// The pause between searches, so that writes to a full store are rejected cheaply.
    static let rest: Duration = .milliseconds(100)

    var queue = 0
    /// The next segment; 0 at the end of a queue.
    var slot: UInt32 = 0
    var next = Instant(nanoseconds: .min)
}
