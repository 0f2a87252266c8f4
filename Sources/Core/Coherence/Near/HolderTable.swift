// The hash table under an owner's directory of holders: linear probing with backward-shift
// deletion (Knuth, TAOCP volume 3, section 6.4, algorithm R).
internal import Primitives

/// A set of numbered slots for each key, at 17 bytes an entry.
///
/// An entry covers one bank of 57 slots, so a key has several entries only if its slots are in
/// several banks.
struct HolderTable: Sendable {
    private struct Entry {
        var hash: UInt64 = 0
        /// The bank in the top seven bits and one bit for each of its slots; 0 in an empty entry.
        var slots: UInt64 = 0

        var bank: Int { Int(slots >> HolderTable.bankSlots) }
        var bits: UInt64 { slots & (1 << HolderTable.bankSlots - 1) }
    }

    private static let bankSlots = 57
    /// The number of slots in all 128 banks.
    static let slotLimit = 128 * bankSlots
    /// The memory of an entry, including its byte of the filter.
    static let entryBytes = MemoryLayout<Entry>.stride + 1
    /// The smallest capacity that is allocated, unless the limit is lower.
    private static let firstCapacity = 64

    private var entries: [Entry] = []
    /// Eight bits for each entry's position, which further bits of a key's hash choose from.
    ///
    /// More than nine in ten absent keys are recognized by one load, without probing.
    private var filter: [UInt8] = []
    private let capacityLimit: Int
    private let secret: UInt64
    /// The number of entries in use.
    private(set) var count = 0

    init(byteLimit: Int, secret: UInt64) {
        capacityLimit = byteLimit / Self.entryBytes
        self.secret = secret
    }

    var capacity: Int { entries.count }
    var byteCount: Int { entries.count * Self.entryBytes }
    /// True if no entry can be added; a quarter stays empty to keep probes short.
    var isFull: Bool { count >= capacityLimit * 3 / 4 }

    /// Returns a key's bit in the filter; the key's first position is an eighth of that.
    @inline(__always)
    private func bit(of hash: UInt64) -> Int {
        let mixed = KeyHash(value: hash).mixed(with: secret)
        let bits = UInt64(truncatingIfNeeded: filter.count &* 8)
        return Int(truncatingIfNeeded: mixed.multipliedFullWidth(by: bits).high)
    }

    private func next(_ position: Int) -> Int { position + 1 == entries.count ? 0 : position + 1 }

    // MARK: Lookups

    /// Returns false if the key certainly has no slots.
    @inline(__always)
    func mayContain(_ hash: UInt64) -> Bool {
        guard count > 0, case let bit = bit(of: hash) else { return false }
        return filter[bit &>> 3] & 1 &<< UInt8(truncatingIfNeeded: bit & 7) != 0
    }

    /// Returns the position of a key's entry for `bank`, or of its first entry if `bank` is nil.
    private func find(_ hash: UInt64, bank: Int? = nil) -> Int? {
        guard mayContain(hash) else { return nil }
        var position = bit(of: hash) >> 3
        while case let entry = entries[position], entry.slots != 0 {
            if entry.hash == hash, bank == nil || bank == entry.bank { return position }
            position = next(position)
        }
        return nil
    }

    func contains(_ hash: UInt64) -> Bool { find(hash) != nil }

    /// Returns true if any key matches `isMeant`.
    func contains(where isMeant: (KeyHash) -> Bool) -> Bool {
        entries.contains { $0.slots != 0 && isMeant(KeyHash(value: $0.hash)) }
    }

    /// Returns a key's slots.
    func slots(of hash: UInt64) -> [Int] {
        guard var position = find(hash) else { return [] }
        var slots: [Int] = []
        while case let entry = entries[position], entry.slots != 0 {
            var bits = entry.hash == hash ? entry.bits : 0
            while bits != 0 {
                slots.append(entry.bank * Self.bankSlots + bits.trailingZeroBitCount)
                bits &= bits - 1
            }
            position = next(position)
        }
        return slots
    }

    /// Returns the first key at or after the position of `hash`, which is as good as a random one.
    func key(after hash: UInt64) -> UInt64? {
        guard count > 0 else { return nil }
        var position = bit(of: hash) >> 3
        while entries[position].slots == 0 { position = next(position) }
        return entries[position].hash
    }

    // MARK: Changes

    /// Adds a slot to a key's set, or returns false if that needs an entry and the table is full.
    mutating func insert(_ slot: Int, for hash: UInt64) -> Bool {
        let (bank, bit) = slot.quotientAndRemainder(dividingBy: Self.bankSlots)
        if let position = find(hash, bank: bank) {
            entries[position].slots |= 1 << bit
            return true
        }
        guard !isFull else { return false }
        if count >= entries.count * 3 / 4 { grow() }
        add(Entry(hash: hash, slots: UInt64(bank) << Self.bankSlots | 1 << bit))
        return true
    }

    /// Removes a slot from a key's set.
    mutating func remove(_ slot: Int, for hash: UInt64) {
        let (bank, bit) = slot.quotientAndRemainder(dividingBy: Self.bankSlots)
        guard let position = find(hash, bank: bank) else { return }
        entries[position].slots &= ~(1 << bit)
        if entries[position].bits == 0 { remove(at: position) }
    }

    /// Removes a key with all its slots.
    mutating func remove(_ hash: UInt64) {
        while let position = find(hash) { remove(at: position) }
    }

    /// Frees the memory of an empty table.
    mutating func releaseIfEmpty() { if count == 0 { (entries, filter) = ([], []) } }

    /// Removes `slots` from the entries at `positions`, and calls `visit` with the remaining keys.
    mutating func sweep(_ positions: Range<Int>, removing slots: [Int], visit: (KeyHash) -> Void) {
        var masks = InlineArray<128, UInt64>(repeating: 0)
        for slot in slots { masks[slot / Self.bankSlots] |= 1 << (slot % Self.bankSlots) }
        for position in positions {
            // A removal may move another entry to this position.
            while entries[position].slots != 0 {
                entries[position].slots &= ~masks[entries[position].bank]
                guard entries[position].bits == 0 else {
                    visit(KeyHash(value: entries[position].hash))
                    break
                }
                remove(at: position)
            }
        }
    }

    private mutating func add(_ entry: Entry) {
        let bit = bit(of: entry.hash)
        var position = bit >> 3
        filter[position] |= 1 << (bit & 7)
        while entries[position].slots != 0 { position = next(position) }
        entries[position] = entry
        count += 1
    }

    private mutating func remove(at position: Int) {
        let home = bit(of: entries[position].hash) >> 3
        var (hole, later) = (position, next(position))
        while entries[later].slots != 0 {
            let first = bit(of: entries[later].hash) >> 3
            let staysReachable =
                hole < later ? hole < first && first <= later : hole < first || first <= later
            if !staysReachable {
                entries[hole] = entries[later]
                hole = later
            }
            later = next(later)
        }
        entries[hole] = Entry()
        count -= 1
        // Other keys may share the removed key's byte of the filter.
        filter[home] = 0
        later = home
        while entries[later].slots != 0 {
            let bit = bit(of: entries[later].hash)
            if bit >> 3 == home { filter[home] |= 1 << (bit & 7) }
            later = next(later)
        }
    }

    /// Doubles the capacity, in steps that end exactly at the limit.
    private mutating func grow() {
        var capacity = capacityLimit
        while capacity / 2 >= max(Self.firstCapacity, entries.count + 1) { capacity /= 2 }
        let previous = entries
        entries = Array(repeating: Entry(), count: capacity)
        filter = Array(repeating: 0, count: capacity)
        count = 0
        for entry in previous where entry.slots != 0 { add(entry) }
    }
}
