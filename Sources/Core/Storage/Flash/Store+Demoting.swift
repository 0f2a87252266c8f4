// Moves evicted values to flash, and keeps references to them.
//
// A reference is an item like any other, so memory alone says what exists: versions, expiry,
// flushes and restarts need no disk, and a deleted item cannot come back from it. References have
// segments of their own, which eviction leaves alone while they take at most half of the store.
public import Primitives

/// A store's part of the flash tier.
struct FlashTier {
    /// The node's log; nil if it has none, which makes all references lost.
    var device: (any FlashDevice)?
    /// The number of items in the segments for references.
    var references = 0
    /// The number of values that have returned to memory.
    var promotions: UInt64 = 0
    /// The positions of the values that are being read without a reply that waits for them.
    var loading: Set<UInt64> = []
    /// True once the store has taken its first spare segments.
    var hasHadSpares = false
    /// True while the store looks for room for a value that can also stay on flash.
    var isPromoting = false
    /// The times at which scans first and last found the device stalled.
    var stall: (began: Instant, seen: Instant)?
    /// The oldest segment of references, and the offset up to which it has no live item.
    var swept: (slot: UInt32, offset: Int) = (0, 0)
    /// The number of the device's last sweep that the store has begun, and its progress.
    var lastSweep = 0
    var progress: FlashSweepProgress?
    /// The time from which the last sweep's counts are old.
    var recountAt = Instant.distantPast

    /// The number of spare segments that one round of eviction may need.
    var spares: Int { device == nil ? 1 : 2 }

    /// Returns true if an item is a reference whose value the log no longer has.
    @inline(__always)
    func hasLost(_ layout: ItemLayout) -> Bool { layout.isReference && !hasValue(of: layout) }

    @inline(never)
    private func hasValue(of layout: ItemLayout) -> Bool {
        layout.place.map { device?.log.contains($0) == true } ?? false
    }
}

extension Store {
    /// The size up to which a reference with added bytes joins the others.
    private static let referenceLimit = 1 << 10

    /// The log that takes evicted values; set it before the store is used.
    public var flashDevice: (any FlashDevice)? {
        get { flash.device }
        set { flash.device = newValue }
    }

    /// The number of items whose values are on flash.
    public var referenceCount: Int { max(0, flash.references) }

    /// The number of values that have returned from flash to memory.
    public var promotionCount: UInt64 { flash.promotions }

    /// Replaces an item by a reference, unless its value cannot go to flash.
    ///
    /// The caller must then mark the item as dead. `known` is a place that has the value already.
    /// `least` replaces the device's lower limit on the value's size.
    mutating func demote(_ item: WalkedItem, to known: FlashPlace? = nil, least: Int? = nil) -> Bool
    {
        guard let device = flash.device else { return false }
        let old = item.layout
        let value = UnsafeRawBufferPointer(start: old.valueStart, count: old.valueCount)
        let sizes = device.valueBytes
        let isSuitable =
            old.isReference
            ? old.bytes <= Self.referenceLimit
            : ((least ?? sizes.lowerBound)...sizes.upperBound).contains(value.count)
                && !Self.mayBeCounter(value)
        guard isSuitable, !reserve.protects(old) else { return false }
        var shape = ItemShape(
            keyCount: old.keyCount, valueCount: old.isReference ? value.count : 0,
            attributes: old.attributes, hasRoomForEnd: old.options.contains(.expiry))
        shape.options.insert(.place)
        let kept = known.flatMap { device.log.contains($0) ? $0 : nil }
        guard let slot = target(for: shape.bytes, ttlClass: TTLClass.references, isMain: false),
            let place = old.isReference
                ? old.place : kept ?? Self.write(value, old.place, to: device)
        else { return false }
        let position = ItemPosition(slot: slot, offset: Int(info(slot).pointee.usedBytes))
        layout(at: position).write(shape, like: old, place, isResident: false)
        if old.isReference { layout(at: position).writeValue([value]) }
        countAppended(layout(at: position), in: slot)
        snapshots.end(item.mixed)
        Index.setPosition(item.word, position)
        Index.setFrequency(item.word, 0)
        return true
    }

    /// Returns a value's place in the log, to which it is written unless it is there already.
    ///
    /// A value that was read back is written again if its place is about to be overwritten.
    private static func write(
        _ value: UnsafeRawBufferPointer, _ known: FlashPlace?, to device: any FlashDevice
    ) -> FlashPlace? {
        if let known, device.log.isRecent(known) { return known }
        guard let position = device.append(value) else {
            return known.flatMap { device.log.contains($0) ? $0 : nil }
        }
        return FlashPlace(
            position: position, count: value.count,
            checksum: known?.checksum ?? FlashPlace.checksum(of: value))
    }

    /// Returns true if a value may be a number with padding, which `incr` must find in memory.
    private static func mayBeCounter(_ value: UnsafeRawBufferPointer) -> Bool {
        let text = value.drop { $0 <= UInt8(ascii: " ") }
        let sign = text.prefix(1).count { $0 == UInt8(ascii: "+") || $0 == UInt8(ascii: "-") }
        let digits = text.dropFirst(sign).prefix(20).prefix { $0 &- UInt8(ascii: "0") < 10 }
        return !digits.isEmpty && value[digits.endIndex...].allSatisfy { $0 <= UInt8(ascii: " ") }
    }

    /// Moves a key's value to flash as eviction would, whatever its size; this is for tests.
    @discardableResult
    public mutating func demote(_ key: RawSpan, hash: KeyHash, at now: Instant) -> Bool {
        demote(key, hash: hash, to: nil, least: 1, at: now)
    }

    @discardableResult
    mutating func demote(
        _ key: RawSpan, hash: KeyHash, to known: FlashPlace?, least: Int? = nil, at now: Instant
    ) -> Bool {
        keepFlashSpares(at: now)
        guard let item = find(key, hash: hash, at: now, notBefore: .lowest), !item.isOnFlash else {
            return false
        }
        let position = Index.position(item.word)
        let walked = WalkedItem(
            layout: item.layout, position: position, word: item.word, mixed: mixed(hash))
        guard demote(walked, to: known, least: least) else { return false }
        bury(item.layout, at: position)
        return true
    }

    // MARK: Removing references

    /// The oldest segment of references, unless it is pinned.
    var oldestReferences: UInt32? {
        let slot = queues.ends[TTLClass.references].head
        return slot != 0 && info(slot).pointee.pins == 0 ? slot : nil
    }

    /// Evicts the oldest segment of references; false if there is none.
    mutating func evictReferences(at now: Instant) -> Bool {
        guard let slot = oldestReferences else { return false }
        walk(slot) { store, item in store.evict(item, at: now) }
        freeSegment(slot)
        return true
    }

    /// Removes some of the oldest references if the log has passed them; false if it has not.
    mutating func sweepLostReferences(at now: Instant) -> Bool {
        guard let slot = oldestReferences else { return false }
        var offset = flash.swept.slot == slot ? flash.swept.offset : 0
        let used = Int(info(slot).pointee.usedBytes)
        let end = min(used, offset + Self.endingBytes)
        while offset < end, case let next = layout(at: ItemPosition(slot: slot, offset: offset)),
            !next.isLive || !isServed(next, at: now)
        {
            offset = walk(slot, from: offset, through: 1) { store, item in
                store.evict(item, at: now)
            }
        }
        flash.swept = (slot, offset)
        freeIfEmpty(slot)
        return offset >= end
    }

    private mutating func evict(_ item: WalkedItem, at now: Instant) {
        if isFlushed(item.layout) || item.layout.expiry.hasPassed(at: now) {
            end(item)
        } else {
            evicted(item.layout, frequency: Index.frequency(item.word), at: now)
            index.remove(item.word)
        }
        discard(item)
    }
}
