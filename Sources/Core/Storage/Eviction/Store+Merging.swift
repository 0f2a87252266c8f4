// Copies the items that survive eviction or compaction into target segments.
internal import Primitives

extension Store {
    /// The maximum number of open segments that eviction and compaction copy items into.
    static let targetLimit = 8

    /// Returns a segment to copy `bytes` of surviving items into; nil if no spare is left.
    ///
    /// Such segments stay open between passes, so that they are not left half empty. A pass opens
    /// at most one, because one segment's surviving items always fit in an empty segment.
    mutating func target(for bytes: Int, ttlClass: Int, isMain: Bool) -> UInt32? {
        let entry = targetEntry(ttlClass, isMain)
        if let entry {
            let slot = targets[entry].slot
            if Int(info(slot).pointee.usedBytes) + bytes <= configuration.segmentBytes {
                return slot
            }
            sealTarget(entry)
        }
        guard let slot = spareSlots.popLast() else { return nil }
        // A previous process may have left no entry for references.
        if (0..<Self.targetLimit).allSatisfy({ targets[$0].slot != 0 }) { sealTarget(0) }
        reset(slot, ttlClass: ttlClass, state: .open)
        info(slot).pointee.isMain = isMain
        for entry in 0..<Self.targetLimit where targets[entry].slot == 0 {
            targets[entry] = OpenSegment(slot: slot, ttlClass: UInt8(ttlClass), isMain: isMain)
            return slot
        }
        preconditionFailure("cannot open a segment to copy items into: too many are open")
    }

    /// Returns true if a segment's live items all fit into the open segment they would move to.
    func hasTarget(for slot: UInt32) -> Bool {
        let known = info(slot).pointee
        guard let entry = targetEntry(Int(known.ttlClass), known.isMain) else { return false }
        let used = Int(info(targets[entry].slot).pointee.usedBytes)
        return used + known.liveBytes <= configuration.segmentBytes
    }

    /// Returns the index in `targets` for a TTL class, or for the nearest class if it is full.
    private func targetEntry(_ ttlClass: Int, _ isMain: Bool) -> Int? {
        var best: Int?
        var shortest = Int.max
        var count = 0
        for entry in 0..<Self.targetLimit {
            let known = targets[entry]
            // References share their segment with no other items.
            guard known.slot != 0,
                (known.ttlClass == TTLClass.references) == (ttlClass == TTLClass.references)
            else { continue }
            count += 1
            let isMixed = (known.ttlClass == 0) != (ttlClass == 0)
            let distance =
                abs(Int(known.ttlClass) - ttlClass) + (isMixed ? 1 << 10 : 0)
                + (known.isMain == isMain ? 0 : 1 << 20)
            if distance == 0 { return entry }
            if distance < shortest {
                shortest = distance
                best = entry
            }
        }
        return count >= min(Self.targetLimit - 1, max(3, openShare / 2)) ? best : nil
    }

    /// Closes a destination segment and queues it for eviction, or frees it if it is empty.
    mutating func sealTarget(_ entry: Int) {
        let slot = targets[entry].slot
        targets[entry] = OpenSegment()
        let known = info(slot).pointee
        if known.liveItems > 0 || known.pins > 0 { enqueue(slot) } else { freeSegment(slot) }
    }

    /// Closes the fullest unpinned destination segment of values; false if there is none.
    mutating func sealTarget() -> Bool {
        var best: Int?
        for entry in 0..<Self.targetLimit where targets[entry].slot != 0 {
            let known = info(targets[entry].slot).pointee
            guard known.pins == 0, !known.holdsReferences else { continue }
            if let best, info(targets[best].slot).pointee.usedBytes >= known.usedBytes { continue }
            best = entry
        }
        guard let best else { return false }
        sealTarget(best)
        return true
    }

    /// Copies an item to the segment `target` and updates its index entry.
    mutating func move(_ item: WalkedItem, to target: UInt32, frequency: Int) {
        let bytes = item.layout.bytes
        let position = ItemPosition(slot: target, offset: Int(info(target).pointee.usedBytes))
        let fresh = layout(at: position)
        fresh.address.copyMemory(from: item.layout.address, byteCount: bytes)
        countAppended(fresh, in: target)
        counts.copiedBytes &+= UInt64(bytes)
        discard(item)
        Index.setPosition(item.word, position)
        Index.setFrequency(item.word, frequency)
    }

    /// Counts an item that was written at the end of the segment `target`.
    @inline(__always)
    mutating func countAppended(_ fresh: ItemLayout, in target: UInt32) {
        let (bytes, info) = (fresh.bytes, info(target))
        note(version: fresh.version, expiry: fresh.expiry, in: target)
        info.pointee.usedBytes += UInt32(bytes)
        info.pointee.liveBytes += bytes
        info.pointee.liveItems += 1
        usedBytes &+= bytes
        counts.liveBytes &+= bytes
        countReserved(fresh, sign: 1)
        if info.pointee.holdsReferences { flash.references &+= 1 }
    }

    /// Marks a dropped or moved item as dead, but does not free its segment.
    mutating func discard(_ item: WalkedItem) {
        let bytes = item.layout.bytes
        item.layout.options.insert(.dead)
        let source = info(item.position.slot)
        source.pointee.liveBytes &-= bytes
        source.pointee.liveItems &-= 1
        if source.pointee.holdsReferences { flash.references &-= 1 }
        counts.liveBytes &-= bytes
        countReserved(item.layout, sign: -1)
    }
}
