// A compact set of keys. A dictionary of byte arrays would take about three times the memory.
import Primitives

/// Assigns each key a small number, which stays the same until the key is removed.
///
/// A key takes its own bytes, 8 bytes for its position, and 11 to 22 bytes of index.
struct KeyTable: Sendable {
    private let secret: UInt64
    private var bytes: [UInt8] = []
    /// Each key's offset in ``bytes`` above its 8-bit length; 0 for an unused number.
    private var places: [UInt64] = []
    /// A linear-probing index: 32 bits of a key's hash above its number plus one; 0 if empty.
    private var slots = [UInt64](repeating: 0, count: 16)
    private var unused: [UInt32] = []

    /// Creates an empty table; `secret` keeps clients from choosing keys that collide.
    init(secret: UInt64, capacity: Int = 0) {
        self.secret = secret
        places.reserveCapacity(capacity)
        // Reserved pages cost no memory until they are written, and growing would copy them.
        bytes.reserveCapacity(capacity * 32)
    }

    /// The number of keys.
    var count: Int { places.count - unused.count }

    /// Returns true if `number` belongs to a key.
    func contains(_ number: Int) -> Bool { places[number] != 0 }

    func key(_ number: Int) -> ArraySlice<UInt8> {
        let start = Int(places[number] >> 8)
        return bytes[start..<start + Int(places[number] & 0xFF)]
    }

    func find(_ key: ArraySlice<UInt8>) -> Int? {
        let slot = slots[position(of: key, tag(of: key))]
        return slot == 0 ? nil : Self.number(in: slot)
    }

    /// Returns the number of `key`, and adds the key if it is new.
    mutating func insert(_ key: ArraySlice<UInt8>) -> Int {
        precondition((1...255).contains(key.count), "a key of \(key.count) bytes")
        if (count + 1) * 4 > slots.count * 3 { rebuildIndex(size: slots.count * 2) }
        let tag = tag(of: key)
        let position = position(of: key, tag)
        if slots[position] != 0 { return Self.number(in: slots[position]) }
        let number = unused.popLast().map { Int($0) } ?? places.count
        if number == places.count { places.append(0) }
        places[number] = UInt64(bytes.count) << 8 | UInt64(key.count)
        bytes.append(contentsOf: key)
        slots[position] = tag << 32 | UInt64(number + 1)
        return number
    }

    /// Removes the keys whose numbers satisfy `isObsolete`, and frees their bytes.
    mutating func removeAll(where isObsolete: (Int) -> Bool) {
        var kept: [UInt8] = []
        kept.reserveCapacity(bytes.count)
        for number in places.indices where contains(number) {
            guard !isObsolete(number) else {
                places[number] = 0
                unused.append(UInt32(number))
                continue
            }
            let key = key(number)
            places[number] = UInt64(kept.count) << 8 | UInt64(key.count)
            kept.append(contentsOf: key)
        }
        bytes = kept
        rebuildIndex(size: slots.count)
    }

    private static func number(in slot: UInt64) -> Int { Int(slot & 0xFFFF_FFFF) - 1 }

    private func tag(of key: ArraySlice<UInt8>) -> UInt64 {
        KeyHash(slice: key).mixed(with: secret) >> 32
    }

    /// Returns the slot that holds `key`, or the empty slot where it belongs.
    private func position(of key: ArraySlice<UInt8>, _ tag: UInt64) -> Int {
        let mask = slots.count - 1
        var position = Int(tag) & mask
        while case let slot = slots[position], slot != 0 {
            if slot >> 32 == tag, self.key(Self.number(in: slot)) == key { break }
            position = (position + 1) & mask
        }
        return position
    }

    private mutating func rebuildIndex(size: Int) {
        var rebuilt = [UInt64](repeating: 0, count: size)
        for slot in slots where slot != 0 && contains(Self.number(in: slot)) {
            var position = Int(slot >> 32) & (size - 1)
            while rebuilt[position] != 0 { position = (position + 1) & (size - 1) }
            rebuilt[position] = slot
        }
        slots = rebuilt
    }
}

extension KeyHash {
    init(slice key: ArraySlice<UInt8>) {
        self = key.withUnsafeBytes { KeyHash(of: $0.bytes) }
    }
}
