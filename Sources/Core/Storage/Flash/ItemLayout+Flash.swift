// Items with a place on flash. Their last optional field has 16 bytes:
//
//   0  UInt64  position (61 bits), high bits of the length (3 bits)
//   8  UInt64  low bits of the length (21 bits), 1 if the value is in memory too (1 bit),
//              checksum (42 bits)
//
// Release 0.3.0 reads all of the first word as the position, so it treats a value of 2 MiB or more
// as lost.
//
// An item whose value is only on flash is a *reference*. In place of the value it has nothing, or
// what clients have added since: the number of prepended bytes (UInt32), those bytes, and then the
// appended ones.

/// The value of a reference, in the order of its parts.
public struct FlashValue {
    /// The size of the number of prepended bytes.
    static let countBytes = 4

    /// The bytes before and after those on flash; valid as long as the item.
    public let front, back: UnsafeRawBufferPointer
    /// The part that is on flash.
    public let place: FlashPlace

    /// The size of the whole value.
    var count: Int { front.count + place.count + back.count }
}

extension ItemLayout {
    static let placeBytes = 16
    private static let positionBits: UInt64 = 61
    private static let lowCountBits: UInt64 = 21
    private static let residentBit: UInt64 = 1 << 21

    private var placeWord: UInt64 { (keyStart - 8).loadUnaligned(as: UInt64.self) }

    /// True if the value is not in memory.
    var isReference: Bool {
        @inline(__always) get { options.contains(.place) && placeWord & Self.residentBit == 0 }
    }

    /// The place to which the value was written, if any.
    var place: FlashPlace? {
        guard options.contains(.place) else { return nil }
        let first = (keyStart - Self.placeBytes).loadUnaligned(as: UInt64.self)
        let highCount = (first >> Self.positionBits) << Self.lowCountBits
        return FlashPlace(
            position: first & (1 << Self.positionBits - 1),
            count: Int(highCount | placeWord & (Self.residentBit - 1)),
            checksum: placeWord >> (64 - FlashPlace.checksumBits))
    }

    /// The value of a reference; nil for any other item.
    var flashValue: FlashValue? {
        guard isReference, let place else { return nil }
        let stored = UnsafeRawBufferPointer(start: valueStart, count: valueCount)
        let added = stored.dropFirst(FlashValue.countBytes)
        let front = added.isEmpty ? 0 : Int(stored.loadUnaligned(as: UInt32.self))
        return FlashValue(
            front: .init(rebasing: added.prefix(front)),
            back: .init(rebasing: added.dropFirst(front)), place: place)
    }

    /// The size of the value as clients see it.
    var wholeValueCount: Int {
        @inline(__always) get { options.contains(.place) ? countWithPlace : valueCount }
    }

    private var countWithPlace: Int { @inline(never) get { flashValue?.count ?? valueCount } }

    /// Writes an item with the key, attributes and access state of `old`, but not its value.
    func write(_ shape: ItemShape, like old: ItemLayout, _ place: FlashPlace, isResident: Bool) {
        writeHeader(shape, old.attributes, second: old.accessSecond)
        if old.wasFetched { noteRead(second: old.accessSecond) }
        keyStart.copyMemory(from: old.keyStart, byteCount: old.keyCount)
        if shape.options.contains(.place) { write(place, isResident: isResident) }
    }

    func write(_ place: FlashPlace, isResident: Bool) {
        let count = UInt64(place.count)
        let first = place.position | (count >> Self.lowCountBits) << Self.positionBits
        let word = count & (Self.residentBit - 1) | place.checksum << (64 - FlashPlace.checksumBits)
        (keyStart - Self.placeBytes).storeBytes(of: first, as: UInt64.self)
        (keyStart - 8).storeBytes(of: word | (isResident ? Self.residentBit : 0), as: UInt64.self)
    }

    /// Writes these parts one after another, from `offset` in the value.
    func writeValue(_ parts: [UnsafeRawBufferPointer], from offset: Int = 0) {
        var end = valueStart + offset
        for part in parts {
            Store.copy(part.bytes, to: end)
            end += part.count
        }
    }
}

extension Item {
    /// True if the value is on flash, so that it must be read before it can be used.
    public var isOnFlash: Bool { layout.isReference }

    /// The value's parts, if it is on flash.
    public var flashValue: FlashValue? { layout.flashValue }
}
