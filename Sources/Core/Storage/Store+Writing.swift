// Storing, changing and removing items.
internal import CIntrinsics
public import Primitives

extension Store {
    /// Stores a value under a key, replacing any existing item.
    ///
    /// A value with the same size and fields overwrites the old one in place, unless that is being
    /// sent.
    ///
    /// - Throws: ``StoreError``; any old item is then unchanged, or was evicted in the attempt.
    @discardableResult
    public mutating func put(
        _ key: RawSpan, hash: KeyHash, value: RawSpan, attributes: ItemAttributes, at now: Instant
    ) throws(StoreError) -> Item {
        // Without eviction, reserve the expiry field, so that `touch` never needs more memory.
        let shape = ItemShape(
            keyCount: key.byteCount, valueCount: value.byteCount, attributes: attributes,
            hasRoomForEnd: !configuration.evicts)
        let mixed = mixed(hash)
        let second = Self.second(now)
        let old = key.withUnsafeBytes { locate($0, mixed) }
        if let old, canOverwrite(old, with: shape, attributes, at: now) {
            let slot = Index.position(old.word).slot
            snapshots.end(mixed)
            old.layout.writeHeader(shape, attributes, second: second)
            Self.copy(value, to: old.layout.valueStart)
            note(attributes, in: slot)
            counts.totalItems &+= 1
            noteUse(old)
            return old
        }
        let before = moves
        let position = try allocate(shape.bytes, attributes.expiry, at: now)
        let fresh = layout(at: position)
        fresh.writeHeader(shape, attributes, second: second)
        Self.copy(key, to: fresh.keyStart)
        Self.copy(value, to: fresh.valueStart)
        let known = before == moves ? old : key.withUnsafeBytes { locate($0, mixed) }
        return link(position, fresh, shape.bytes, replacing: known, mixed, attributes)
    }

    /// Appends or prepends to a value, and replaces its attributes.
    ///
    /// - Throws: ``StoreError``; the old item is then unchanged.
    @discardableResult
    public mutating func extend(
        _ item: Item, _ key: RawSpan, hash: KeyHash, with addition: RawSpan, atFront: Bool,
        attributes: ItemAttributes, at now: Instant
    ) throws(StoreError) -> Item {
        if let parts = item.layout.flashValue {
            return try addition.withUnsafeBytes { bytes throws(StoreError) in
                try extend(
                    item, parts, hash: hash, with: bytes, atFront: atFront, attributes: attributes,
                    at: now)
            }
        }
        let oldCount = item.layout.valueCount
        let shape = ItemShape(
            keyCount: key.byteCount, valueCount: oldCount + addition.byteCount,
            attributes: attributes, hasRoomForEnd: !configuration.evicts)
        let position = try allocate(shape.bytes, attributes.expiry, keeping: item, at: now)
        let fresh = layout(at: position)
        fresh.writeHeader(shape, attributes, second: Self.second(now))
        Self.copy(key, to: fresh.keyStart)
        let start = fresh.valueStart
        (start + (atFront ? addition.byteCount : 0)).copyMemory(
            from: item.layout.valueStart, byteCount: oldCount)
        Self.copy(addition, to: start + (atFront ? 0 : oldCount))
        return link(position, fresh, shape.bytes, replacing: item, mixed(hash), attributes)
    }

    /// Changes an item's attributes, keeping its value and access state.
    ///
    /// - Throws: ``StoreError`` if a field must be added and memory is full; the item is then
    ///   unchanged.
    @discardableResult
    public mutating func setAttributes(
        _ item: Item, _ key: RawSpan, hash: KeyHash, to attributes: ItemAttributes, at now: Instant
    ) throws(StoreError) -> Item {
        let old = item.layout
        var shape = ItemShape(
            keyCount: old.keyCount, valueCount: old.valueCount, attributes: attributes,
            hasRoomForEnd: old.options.contains(.expiry))
        shape.options.formUnion(old.options.intersection(.place))
        let fetched = old.wasFetched
        let access = old.accessSecond
        if shape.options == old.options {
            endSnapshot(of: hash)
            old.writeHeader(shape, attributes, second: access)
            if fetched { old.noteRead(second: access) }
            note(attributes, in: Index.position(item.word).slot)
            return item
        }
        let position = try allocate(shape.bytes, attributes.expiry, keeping: item, at: now)
        let fresh = layout(at: position)
        fresh.writeHeader(shape, attributes, second: access)
        if fetched { fresh.noteRead(second: access) }
        fresh.keyStart.copyMemory(from: old.keyStart, byteCount: old.keyCount + old.valueCount)
        if let place = old.place { fresh.write(place, isResident: !old.isReference) }
        counts.totalItems &-= 1  // `link` counts the item as newly stored, but it is not.
        return link(position, fresh, shape.bytes, replacing: item, mixed(hash), attributes)
    }

    /// Removes an item.
    public mutating func remove(_ item: Item) {
        let position = Index.position(item.word)
        endSnapshot(of: item.layout)
        index.remove(item.word)
        bury(item.layout, at: position)
    }

    // MARK: Steps

    /// Adds a newly written item to the index, replacing the key's old item if there is one.
    mutating func link(
        _ position: ItemPosition, _ fresh: ItemLayout, _ bytes: Int, replacing old: Item?,
        _ mixed: UInt64, _ attributes: ItemAttributes
    ) -> Item {
        snapshots.end(mixed)
        let info = info(position.slot)
        info.pointee.liveBytes &+= bytes
        info.pointee.liveItems &+= 1
        counts.liveBytes &+= bytes
        counts.totalItems &+= 1
        countReserved(fresh, sign: 1)
        if let old {
            let oldPosition = Index.position(old.word)
            Index.setPosition(old.word, position)
            bury(old.layout, at: oldPosition)
            // From this point on, the new item survives a crash.
            note(attributes, in: position.slot)
            return Item(layout: fresh, word: old.word)
        }
        note(attributes, in: position.slot)
        let word = insert(mixed, position)
        guard index.wantsToGrow else { return Item(layout: fresh, word: word) }
        grow()
        // Look the entry up again, because growing the index may have moved it.
        return Item(layout: fresh, word: index.find(mixed, at: position) ?? word)
    }

    /// Adds an index word, first evicting the least-read item if the bucket chain is full.
    private mutating func insert(
        _ mixed: UInt64, _ position: ItemPosition
    ) -> UnsafeMutablePointer<UInt64> {
        while true {
            if let word = index.insert(mixed, position, at: balance.clock) { return word }
            guard let victim = index.coldest(mixed) else {
                preconditionFailure("a full index bucket chain has no item to evict")
            }
            counts.chainEvictions &+= 1
            evicted(layout(at: Index.position(victim)), frequency: Index.frequency(victim))
            let victimPosition = Index.position(victim)
            index.remove(victim)
            bury(layout(at: victimPosition), at: victimPosition)
        }
    }

    /// Splits up to two buckets if the index is too full, and prefetches the next split's keys.
    private mutating func grow() {
        for _ in 0..<2 where index.wantsToGrow {
            let segments = segments
            let shift = slotShift
            let secret = configuration.secret
            index.grow { position in
                let layout = ItemLayout(segments + (Int(position.slot) << shift + position.offset))
                return KeyHash(of: layout.key.bytes).mixed(with: secret)
            }
        }
        index.forEachInNextSplit { kiln_prefetch(layout(at: $0).address) }
        chargeIndex()
    }

    /// Counts the index's size against the memory limit, in batches rather than per bucket.
    mutating func chargeIndex() {
        let growth = index.bytes - index.chargedBytes
        guard abs(growth) >= Self.indexChargeBytes else { return }
        index.publishGeometry()
        source.charge(growth)
        index.chargedBytes += growth
    }

    /// The number of bytes by which the index's size changes before that is reported to the pool.
    private static let indexChargeBytes = 64 << 10

    @inline(__always)
    private func canOverwrite(
        _ old: Item, with shape: ItemShape, _ attributes: ItemAttributes, at now: Instant
    ) -> Bool {
        guard old.layout.options == shape.options && old.layout.valueCount == shape.valueCount
        else {
            return false
        }
        let info = info(Index.position(old.word).slot)
        guard info.pointee.pins == 0 || shape.valueCount < Self.pinnableBytes else { return false }
        // In persistent memory, recovery detects a torn overwrite only if its version is higher
        // than all others in the segment.
        if record != nil && attributes.version.value <= info.pointee.maxVersion { return false }
        guard attributes.expiry.tick != 0 else { return true }
        let wanted = TTLClass.of(attributes.expiry, nowTick: Expiry.ticks(at: now))
        let known = Int(info.pointee.ttlClass)
        return known == wanted || !info.pointee.isRun && known == openClass(for: wanted)
    }

    @inline(__always)
    func note(_ attributes: ItemAttributes, in slot: UInt32) {
        note(version: attributes.version, expiry: attributes.expiry, in: slot)
    }

    /// Raises a segment's maximum version and expiry to cover an item.
    @inline(__always)
    func note(version: Version, expiry: Expiry, in slot: UInt32) {
        let info = info(slot)
        if version.value > info.pointee.maxVersion { info.pointee.maxVersion = version.value }
        if expiry.tick == 0 {
            info.pointee.hasImmortal = true
        } else if expiry.tick > info.pointee.maxExpiryTick {
            info.pointee.maxExpiryTick = expiry.tick
        }
    }

    @inline(__always)
    static func copy(_ bytes: RawSpan, to destination: UnsafeMutableRawPointer) {
        bytes.withUnsafeBytes { source in
            guard let start = source.baseAddress else { return }
            destination.copyMemory(from: start, byteCount: source.count)
        }
    }
}
