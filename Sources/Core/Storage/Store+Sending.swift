// Zero-copy sending and receiving of values, directly from and into segments.
public import Primitives

extension Store {
    /// Keeps an item's bytes in place, unchanged, until ``unpin(_:)``.
    ///
    /// - Precondition: The value has at least ``pinnableBytes``, because shorter values may be
    ///   overwritten even in a pinned segment.
    public mutating func pin(_ item: Item) -> PinnedValue {
        precondition(
            item.layout.valueCount >= Self.pinnableBytes, "a value is too short to be pinned")
        let slot = Index.position(item.word).slot
        info(slot).pointee.pins += 1
        let layout = item.layout
        return PinnedValue(
            bytes: UnsafeRawBufferPointer(start: layout.valueStart, count: layout.valueCount),
            token: PinToken(slot: slot))
    }

    /// Releases one ``pin(_:)``.
    public mutating func unpin(_ token: PinToken) {
        let info = info(token.slot)
        precondition(info.pointee.pins > 0, "segment \(token.slot) is not pinned")
        info.pointee.pins -= 1
        freeIfEmpty(token.slot)
    }

    /// The memory limit for values still being received: half the store, but at least one item.
    private var pendingLimit: Int {
        max(itemSizeLimit, max(heldBytes, configuration.shareBytes) / 2)
    }

    /// Returns true if a client's value of this size should be received into a buffer instead.
    ///
    /// That begins at half of the limit, because the buffers take memory from the store, too.
    public func prefersBuffer(forBytes bytes: Int) -> Bool {
        counts.pendingBytes > 0 && counts.pendingBytes + bytes > pendingLimit / 2
    }

    /// Reserves space for an incoming value, until ``commit`` or ``abort(_:)``.
    ///
    /// - Throws: ``StoreError``, including when values still being received use too much memory.
    public mutating func reserve(
        _ key: RawSpan, valueCount: Int, attributes: ItemAttributes, at now: Instant
    ) throws(StoreError) -> Reservation {
        let shape = ItemShape(
            keyCount: key.byteCount, valueCount: valueCount, attributes: attributes,
            hasRoomForEnd: !configuration.evicts)
        guard counts.pendingBytes == 0 || counts.pendingBytes + shape.bytes <= pendingLimit else {
            counts.outOfMemory &+= 1
            throw .outOfMemory
        }
        let position = try allocate(shape.bytes, attributes.expiry, at: now)
        let fresh = layout(at: position)
        fresh.writeHeader(shape, attributes, second: Self.second(now), extra: .pending)
        Self.copy(key, to: fresh.keyStart)
        info(position.slot).pointee.pins += 1
        counts.pendingBytes += shape.bytes
        return Reservation(
            destination: UnsafeMutableRawBufferPointer(start: fresh.valueStart, count: valueCount),
            layout: fresh, shape: shape, slot: position.slot)
    }

    /// Stores a fully received value as the key's item.
    ///
    /// - Precondition: `attributes` need the same optional fields as those of the reservation.
    @discardableResult
    public mutating func commit(
        _ reservation: Reservation, _ key: RawSpan, hash: KeyHash, attributes: ItemAttributes,
        at now: Instant
    ) -> Item {
        let shape = reservation.shape
        precondition(
            ItemShape(
                keyCount: shape.keyCount, valueCount: shape.valueCount, attributes: attributes,
                hasRoomForEnd: !configuration.evicts) == shape,
            "the item needs different header fields than were reserved for it")
        counts.pendingBytes -= shape.bytes
        let layout = reservation.layout
        layout.writeHeader(shape, attributes, second: Self.second(now))
        let offset = layout.address - (segments + Int(reservation.slot) << slotShift)
        let position = ItemPosition(slot: reservation.slot, offset: offset)
        let mixed = mixed(hash)
        let old = key.withUnsafeBytes { locate($0, mixed) }
        let item = link(position, layout, shape.bytes, replacing: old, mixed, attributes)
        info(reservation.slot).pointee.pins -= 1
        return item
    }

    /// Releases a reservation's space.
    public mutating func abort(_ reservation: Reservation) {
        counts.pendingBytes -= reservation.shape.bytes
        reservation.layout.options.insert(.dead)
        info(reservation.slot).pointee.pins -= 1
        freeIfEmpty(reservation.slot)
    }
}
