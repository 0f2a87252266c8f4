// Brings values back from flash, and changes references without waiting for their values.
public import Primitives

extension Store {
    mutating func requestValue(of item: Item) {
        guard let place = item.layout.place, !flash.loading.contains(place.position) else { return }
        let read = FlashRead(key: Array(item.layout.key), place, loop: configuration.shard)
        if flash.device?.read(read) == true { flash.loading.insert(place.position) }
    }

    mutating func lose(_ item: Item) {
        evicted(item.layout, frequency: Index.frequency(item.word))
        remove(item)
    }

    /// Stores a value that was read, or removes its item if the value is lost.
    ///
    /// Nothing happens unless the key still has a reference to that value. The item keeps its
    /// current attributes, so whatever has invalidated it in the meantime still does.
    public mutating func promote(_ result: FlashResult, hash: KeyHash, at now: Instant) {
        let (place, mixed) = (result.read.place, mixed(hash))
        if result.read.ticket == nil { flash.loading.remove(place.position) }
        guard let item = result.read.key.withUnsafeBytes({ locate($0, mixed) }),
            let parts = item.layout.flashValue, parts.place == place,
            result.value == nil || result.read.ticket == nil || isWorthMemory(item, parts)
        else { return }
        let (old, attributes) = (item.layout, item.layout.attributes)
        var shape = ItemShape(
            keyCount: old.keyCount, valueCount: parts.count, attributes: attributes,
            hasRoomForEnd: old.options.contains(.expiry))
        // An unchanged value keeps its place, so that its next eviction writes nothing.
        if parts.count == place.count && shape.bytes + ItemLayout.placeBytes <= itemSizeLimit {
            shape.options.insert(.place)
        }
        // Commands have ignored an item that the log has passed, so it may have been deleted since.
        guard let value = result.value, !flash.hasLost(old) else { return lose(item) }
        // If there is no room, a value that a client has read stays on flash. One that a scan needs
        // is removed, because the scan would wait for it forever, unless pins are in the way.
        flash.isPromoting = result.read.ticket != nil
        defer { flash.isPromoting = false }
        guard let position = try? allocate(shape.bytes, attributes.expiry, keeping: item, at: now)
        else { return flash.isPromoting || hasPinnedValues ? () : lose(item) }
        let fresh = layout(at: position)
        fresh.write(shape, like: old, place, isResident: true)
        value.withUnsafeBytes { fresh.writeValue([parts.front, $0, parts.back]) }
        // Its first read does not count, as for a new item. But `unload` needs the true count.
        if result.read.ticket != nil && !flash.loading.contains(place.position) {
            Index.setFrequency(item.word, max(0, Index.frequency(item.word) - 1))
        }
        counts.totalItems &-= 1
        flash.promotions &+= 1
        _ = link(position, fresh, shape.bytes, replacing: item, mixed, attributes)
    }

    /// Returns true if a value that a client has read should return to memory.
    ///
    /// Most are read only once. One that the log will soon pass returns, to be written again.
    private mutating func isWorthMemory(_ item: Item, _ parts: FlashValue) -> Bool {
        guard !source.isOvercommitted() else { return false }
        return Index.frequency(item.word) > 1 || parts.count > parts.place.count
            || flash.device?.log.isRecent(parts.place) == false
    }

    /// Appends or prepends to a value on flash, by keeping the addition in its reference.
    mutating func extend(
        _ item: Item, _ parts: FlashValue, hash: KeyHash, with addition: UnsafeRawBufferPointer,
        atFront: Bool, attributes: ItemAttributes, at now: Instant
    ) throws(StoreError) -> Item {
        let (key, count) = (item.layout.key, parts.count + addition.count)
        let bytes = ItemShape(keyCount: key.count, valueCount: count, attributes: attributes).bytes
        guard bytes <= itemSizeLimit else { throw .tooLarge(bytes: bytes, limit: itemSizeLimit) }
        var shape = ItemShape(
            keyCount: key.count, valueCount: FlashValue.countBytes + count - parts.place.count,
            attributes: attributes)
        shape.options.insert(.place)
        let position = try allocate(shape.bytes, attributes.expiry, keeping: item, at: now)
        let fresh = layout(at: position)
        fresh.writeHeader(shape, attributes, second: Self.second(now))
        fresh.write(parts.place, isResident: false)
        Self.copy(key.bytes, to: fresh.keyStart)
        let front = parts.front.count + (atFront ? addition.count : 0)
        fresh.valueStart.storeBytes(of: UInt32(front), as: UInt32.self)
        fresh.writeValue(
            atFront ? [addition, parts.front, parts.back] : [parts.front, parts.back, addition],
            from: FlashValue.countBytes)
        let linked = link(position, fresh, shape.bytes, replacing: item, mixed(hash), attributes)
        // Join the parts soon, because eviction cannot write the additions alone.
        requestValue(of: linked)
        return linked
    }
}
