// Compaction reclaims the space of replaced and removed items by copying the live items elsewhere.
//
// It runs in small steps, proportional to the bytes stored, so no put waits for a whole segment. A
// partly compacted segment behaves like any other: its first items are dead, and the rest can still
// be read, removed or evicted.
internal import Primitives

/// The progress of compaction.
struct Compaction {
    /// The segment that is being compacted; 0 for none.
    var slot: UInt32 = 0
    /// The number of bytes of the segment processed so far.
    var offset = 0
    /// The value of the store's `usedBytes` at which the next compaction step runs.
    var nextStep = 0
    /// The segment at which the search of a large store continues; 0 for the first.
    var searchSlot: UInt32 = 0
}

extension Store {
    /// The number of bytes stored between two compaction steps.
    static let stepBytes = 8 << 10
    /// The maximum number of newly stored bytes that one compaction step accounts for.
    ///
    /// The work caused by a larger value is spread over several steps.
    private static let stepLimit = 32 << 10
    /// The number of bytes compacted for each byte stored.
    ///
    /// This rate keeps up with overwrites, because segments with the most dead bytes go first.
    private static let stepFactor = 4

    /// The bytes of replaced and removed items.
    private var deadBytes: Int { usedBytes - counts.liveBytes - counts.pendingBytes }

    /// Returns true if replaced and removed items take more than 1 / `share` of the used bytes.
    private func wantsCompaction(share: Int = 8) -> Bool {
        // Start earlier if eviction is off, because only compaction can then free memory.
        let least = configuration.segmentBytes * (configuration.evicts ? 4 : 1)
        return deadBytes * share > usedBytes && deadBytes > least
    }

    /// Runs one compaction step, if any segment is worth compacting.
    mutating func stepCompaction() {
        guard compaction.slot != 0 || wantsCompaction() else {
            compaction.nextStep = usedBytes + Self.stepBytes
            return
        }
        let stored = usedBytes - compaction.nextStep + Self.stepBytes
        let paid = min(stored, Self.stepLimit)
        // Compaction needs a spare segment to copy items into.
        keepSpare()
        let hasFound = compact(paid * Self.stepFactor)
        let owed = min(stored - paid, configuration.segmentBytes)
        // Pause longer after finding nothing, because searching many segments is slow.
        let pause = hasFound ? Self.stepBytes - owed : configuration.segmentBytes
        compaction.nextStep = usedBytes + pause
    }

    /// Compacts the segments with the most dead bytes, without dropping any live item.
    ///
    /// - Parameters:
    /// - bytes: The maximum number of bytes to process. If no spare segment is left, the current
    ///   segment is finished even if that exceeds the limit.
    /// - spares: The number of spare segments at which to stop.
    /// - Returns: True if there was a segment worth compacting and space to copy it to.
    @discardableResult
    mutating func compact(_ bytes: Int, untilSpares spares: Int = .max) -> Bool {
        moves &+= 1
        // Work harder if the alternative is to refuse a write.
        let share = spares != .max && !configuration.evicts ? 16 : 8
        var rest = bytes
        while rest > 0 && spareSlots.count < spares {
            if compaction.slot == 0 {
                // Segments with fewer dead bytes than a sixteenth are not worth copying.
                guard wantsCompaction(share: share),
                    let slot = mostDead(above: configuration.segmentBytes / 16)
                else { return false }
                counts.compactions &+= 1
                (compaction.slot, compaction.offset) = (slot, 0)
            }
            let slot = compaction.slot
            guard info(slot).pointee.pins == 0 else {
                compaction.slot = 0
                continue
            }
            guard !spareSlots.isEmpty || hasTarget(for: slot) else { return false }
            rest -= rewrite(slot, rest)
            // No spare segment is left, so finish now, before other items fill the target segment.
            if spareSlots.isEmpty && compaction.slot == slot { rest -= rewrite(slot, .max) }
        }
        return true
    }

    /// The maximum number of segments that are copied for one write that would be refused.
    private static let squeezeLimit = 16

    /// Compacts until a destination segment has room for `bytes`, and gives that segment up.
    ///
    /// This is the last resort of a store that may not evict. It reclaims dead bytes that add up
    /// to less than a segment, or are spread too thinly to be worth copying otherwise.
    ///
    /// - Returns: A segment in which the caller appends new items; nil if there is no such room.
    mutating func squeeze(for bytes: Int) -> UInt32? {
        for round in 0...Self.squeezeLimit {
            for entry in 0..<Self.targetLimit {
                let slot = targets[entry].slot
                guard slot != 0, hasRoom(slot, for: bytes) else { continue }
                targets[entry] = OpenSegment()
                info(slot).pointee.isMain = false
                return slot
            }
            guard round < Self.squeezeLimit, !spareSlots.isEmpty, deadBytes >= bytes,
                let slot = mostDead(above: bytes / Self.squeezeLimit)
            else { return nil }
            counts.compactions &+= 1
            if compaction.slot != slot { (compaction.slot, compaction.offset) = (slot, 0) }
            _ = rewrite(slot, .max)
        }
        return nil
    }

    /// Moves items out of a segment, frees it once empty, and returns the bytes processed.
    private mutating func rewrite(_ slot: UInt32, _ bytes: Int) -> Int {
        let known = info(slot).pointee
        let start = compaction.offset
        let offset = walk(slot, from: start, through: bytes) { store, item in
            let target = store.target(
                for: item.layout.bytes, ttlClass: Int(known.ttlClass), isMain: known.isMain)
            guard let target else { preconditionFailure("compaction has no free segment") }
            store.move(item, to: target, frequency: Index.frequency(item.word))
        }
        compaction.offset = offset
        if info(slot).pointee.liveItems == 0 { freeSegment(slot) }
        return max(1, offset - start)
    }

    /// The maximum number of segments that one search inspects, in about 50 µs.
    private static let searchLimit = 512

    /// Returns one of the next segments that has more dead bytes than `least` and the average.
    private mutating func sampleDead(above least: Int) -> UInt32? {
        let average = deadBytes / (usedBytes / configuration.segmentBytes + 1)
        var (best, most) = (UInt32?.none, max(least, average * 7 / 8))
        var slot = compaction.searchSlot != 0 ? compaction.searchSlot : queues.segment(after: 0)
        for _ in 0..<Self.searchLimit where slot != 0 {
            let known = info(slot).pointee
            let dead = known.isRun ? 0 : Int(known.usedBytes) - known.liveBytes
            if dead > most && known.pins == 0 { (most, best) = (dead, slot) }
            slot = queues.segment(after: known.isRun ? queues.ends[known.queue].tail : slot)
        }
        // Dead bytes gather in segments of a similar age, so stay while there are some here.
        if best == nil { compaction.searchSlot = slot }
        return best
    }

    /// Returns the unpinned segment with the most dead bytes, if it has more than `least`.
    ///
    /// A large store searches only part of its segments, so that no write waits for all of them.
    private mutating func mostDead(above least: Int) -> UInt32? {
        if heldBytes > Self.searchLimit * configuration.segmentBytes {
            return sampleDead(above: least)
        }
        var (best, most) = (UInt32?.none, least)
        queues.forEachHead { head in
            var slot = info(head).pointee.isRun ? 0 : head
            while slot != 0 {
                let known = info(slot)
                let dead = Int(known.pointee.usedBytes) - known.pointee.liveBytes
                if dead > most && known.pointee.pins == 0 { (most, best) = (dead, slot) }
                slot = known.pointee.next
            }
        }
        return best
    }
}
