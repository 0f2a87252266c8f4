// The reserve: items under some prefixes are not evicted while they fit a share of the memory.
//
// No memory is set aside, and neither items nor segments are marked, so the prefixes can change at
// any time. Each store counts the bytes under them, and the pool compares the sum with the share.
// `ReserveRanking` chooses the protected items if that is exceeded. For those, or else for all:
//
// - Eviction copies these items like those that were read, or requeues a segment full of them.
// - Their values do not go to flash, whose log drops values by age. Those that are there return
//   if all items fit.
// - A write that meets too many such segments in a row exceeds the memory limit instead of
//   waiting, and later writes or maintenance give that memory back.
internal import Primitives

/// The protected items of one segment.
struct ProtectedItems {
    var (count, bytes) = (0, 0)
}

extension Store {
    /// The sizes and evictions of the reserved items.
    public var reserveStatistics: ReserveStatistics { reserve.counts }

    /// Reserves the keys with these prefixes, in place of the previous ones.
    ///
    /// The items that are stored already are protected at once, and counted by ``maintain(at:)``.
    ///
    /// - Precondition: No prefix is longer than a key.
    public mutating func setReservedPrefixes(_ prefixes: [[UInt8]]) {
        guard reserve.adopt(prefixes) else { return }
        (reserve.counts.bytes, reserve.counts.flashBytes, reserve.search) = (0, 0, nil)
        reserve.ranking.end()
        reopening?.changed.changePrefixes()
        let hasItems = reserve.isInUse && index.itemCount > 0
        reserve.recount = hasItems ? Reserve.Recount(mask: index.levelMask) : nil
        chargeReserve()
    }

    // MARK: Counting

    /// Counts an item that has become live, or dead if `sign` is -1.
    @inline(__always)
    mutating func countReserved(_ layout: ItemLayout, sign: Int) {
        if reserve.isInUse { countIfReserved(layout, sign: sign) }
    }

    @inline(never)
    private mutating func countIfReserved(_ layout: ItemLayout, sign: Int) {
        guard reserve.covers(layout) else { return }
        if let recount = reserve.recount, mixedHash(of: layout) & recount.mask >= recount.next {
            return
        }
        reserve.add(layout, sign: sign)
    }

    /// Tells the pool the size of the reserved items, and learns whether they are protected.
    mutating func chargeReserve() {
        reserve.fittingShare = source.chargeReserve(reserve.counts.bytes - reserve.chargedBytes)
        reserve.chargedBytes = reserve.counts.bytes
        if reserve.fittingShare >= 1 || reserve.fittingShare <= 0 { reserve.ranking.end() }
    }

    /// The index buckets that one call of ``maintain(at:)`` visits, about 350 items.
    static let reserveBuckets = 64

    /// Does a step of the reserve's housekeeping, and returns true if more work is ready.
    mutating func tendReserve(at now: Instant) -> Bool {
        guard reserve.isInUse else { return false }
        stepRecount()
        chargeReserve()
        return reserve.recount != nil || trimSecondCopies(at: now) || recallFromFlash(at: now)
    }

    private mutating func stepRecount() {
        guard var recount = reserve.recount else { return }
        var (visited, items) = (0, [ItemPosition]())
        while visited < Self.reserveBuckets && recount.next <= recount.mask {
            let buckets = stride(
                from: Int(recount.next), to: index.bucketCount, by: Int(recount.mask) + 1)
            for bucket in buckets {
                prefetch(bucket: bucket)
                index.forEach(bucket: bucket) { items.append(Index.position($0)) }
                visited += 1
            }
            recount.next += 1
        }
        for position in items where reserve.covers(layout(at: position)) {
            reserve.add(layout(at: position), sign: 1)
        }
        reserve.recount = recount.next <= recount.mask ? recount : nil
    }

    // MARK: Flash

    /// The number of values being read from flash at which the search waits.
    static let recallLimit = 256

    /// True if protected values are on flash, where they went while they were not protected.
    var hasProtectedReferences: Bool { reserve.protectsAll && reserve.counts.flashBytes > 0 }

    /// Starts to read some of these values, and returns true if the search can continue at once.
    private mutating func recallFromFlash(at now: Instant) -> Bool {
        guard hasProtectedReferences, reopening == nil, flash.device?.isStalled == false else {
            reserve.search = nil
            return false
        }
        guard now >= reserve.nextSearch, flash.loading.count < Self.recallLimit else {
            return false
        }
        var search = reserve.search ?? (ShardCursor(bucketsPerStep: Self.reserveBuckets), now)
        var references: [Item] = []
        visit(&search.cursor, at: now) { item in
            if item.isOnFlash { references.append(item) }
            return true
        }
        for item in references where reserve.covers(item.layout) { requestValue(of: item) }
        reserve.search = search.cursor.isFinished ? nil : search
        // Values that cannot be read must not keep the loop searching.
        if search.cursor.isFinished {
            reserve.nextSearch = now + max(.seconds(1), (now - search.beganAt) * 10)
        }
        return !search.cursor.isFinished
    }

    // MARK: Evicting

    /// The steps of an unfinished count or removal that precede each series of evictions.
    private static let stepsBeforeEvicting = 16

    /// Begins a series of evictions that is to free `count` slots.
    mutating func beginEvictions(for count: Int, at now: Instant) {
        guard reserve.isInUse else { return }
        reserve.allowance = Reserve.effort * max(count << slotShift, configuration.segmentBytes)
        // Maintenance may be a tick away, and uncounted items seem to fit, however many they are.
        for _ in 0..<Self.stepsBeforeEvicting { stepRecount() }
        chargeReserve()
        rankReserved(at: now)
        for _ in 0..<Self.stepsBeforeEvicting { trimSecondCopies(at: now) }
    }

    /// Finds the protected items of a segment that is to be evicted, and deducts the work.
    mutating func protectedItems(in slot: UInt32, at now: Instant) -> ProtectedItems {
        var found = ProtectedItems()
        guard reserve.isProtecting else { return found }
        let known = info(slot).pointee
        var offset = 0
        while offset < known.usedBytes {
            let layout = layout(at: ItemPosition(slot: slot, offset: offset))
            if layout.isLive && reserve.protects(layout) && isServed(layout, at: now) {
                found.count &+= 1
                found.bytes &+= layout.bytes
            }
            offset &+= layout.bytes
        }
        // A segment with no other items counts in full, so that a few cannot be copied forever.
        let isFruitless = found.bytes == known.liveBytes
        reserve.allowance -= isFruitless ? Int(known.runCount) << slotShift : found.bytes
        return found
    }

    /// Has the coldest segment that is not loaded yet loaded next, if it has a protected item.
    ///
    /// - Returns: True if it has one.
    mutating func spareUnread() -> Bool {
        guard reserve.isProtecting, reopening?.isDiscarding == false,
            let slot = reopening?.slots.first
        else { return false }
        let used = Int(info(slot).pointee.usedBytes)
        var offset = 0
        while case let layout = layout(at: ItemPosition(slot: slot, offset: offset)),
            let bytes = layout.bytes(within: used - offset)
        {
            if layout.isLive && reserve.covers(layout) {
                reopening?.slots.removeFirst()
                reopening?.slots.append(slot)
                reserve.allowance -= Int(info(slot).pointee.runCount) << slotShift
                return true
            }
            offset += bytes
        }
        return false
    }
}
