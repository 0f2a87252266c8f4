// The flushed prefixes, each with its bound: the lowest version that is still valid under it.
//
// A key is looked up by binary search over the prefix lengths in use (Waldvogel, Varghese, Turner
// and Plattner, "Scalable High Speed IP Routing Lookups", SIGCOMM 1997). If the table contains the
// key's first bytes, a longer prefix may match; otherwise only a shorter one can. Each prefix has
// markers at the shorter lengths that the search visits on its way. With all 250 lengths in use, a
// lookup takes 8 steps.
//
// Each slot holds the newest bound of all flushes that match its bytes, so the last slot found
// decides, and overlapping flushes neither hide nor undo each other. A later flush of a shorter
// prefix replaces all the flushes that it covers.
internal import CIntrinsics
internal import Primitives

/// A store's table of prefix flushes.
struct FlushedPrefixes: Sendable {
    /// The combined effect of all flushes that match some key prefix.
    fileprivate struct Bound {
        /// The lowest version that is still valid.
        var minVersion = Version.lowest
        /// The highest sequence number of the matching flushes.
        var number: UInt64 = 0

        mutating func rise(to other: Bound) {
            minVersion = max(minVersion, other.minVersion)
            number = max(number, other.number)
        }
    }

    private struct Slot {
        /// The hash of the slot's prefix; 0 if the slot is free.
        var hash: UInt64 = 0
        var bound = Bound()
        /// The index in ``flushes`` of a flush whose prefix starts with this slot's prefix.
        ///
        /// An exact match is preferred.
        var place: Int32 = 0
        /// The length of the slot's prefix.
        var length: Int32 = 0
    }

    /// A flush, and the lowest version in this store that survives it.
    struct Entry: Equatable, Sendable {
        var flush: PrefixFlush
        var minVersion: Version

        fileprivate var bound: Bound { Bound(minVersion: minVersion, number: flush.number) }
    }

    /// All flushes, unordered.
    private(set) var flushes: [Entry] = []
    /// The hash table, whose size is a power of two and which is at most half full.
    private var slots: [Slot] = []
    private var usedSlots = 0
    /// The prefix lengths in use, in ascending order.
    private var lengths: [Int] = []
    /// The lowest version that no prefix flush affects.
    private(set) var newest = Version.lowest
    /// The highest flush number seen.
    private(set) var latest: UInt64 = 0

    private static let leastSlots = 16

    /// Mixed into all hashes, so that clients cannot choose colliding prefixes.
    private let secret: UInt64

    /// An empty table.
    init(secret: UInt64) { self.secret = secret }

    var count: Int { flushes.count }

    func contains(_ prefix: [UInt8]) -> Bool { place(of: prefix) != nil }

    // MARK: Lookup

    /// Returns true if an item with this key and version was flushed.
    @inline(never)
    func covers(_ key: UnsafeRawBufferPointer, _ version: Version) -> Bool {
        version < bound(under: key).minVersion
    }

    /// Returns true if a flush numbered above `number` matches this key.
    func covers(_ key: UnsafeRawBufferPointer, after number: UInt64) -> Bool {
        latest > number && bound(under: key).number > number
    }

    /// Returns the maximum number of probes per key for this many prefix lengths.
    static func steps(_ lengths: Int) -> Int { Int.bitWidth - lengths.leadingZeroBitCount }

    /// Returns the combined effect of all flushes that match a key.
    private func bound(under key: UnsafeRawBufferPointer) -> Bound {
        var (low, high, found) = (0, lengths.count, Bound())
        while low < high {
            let middle = (low &+ high) / 2
            let length = lengths[middle]
            if length <= key.count,
                let slot = slot(of: UnsafeRawBufferPointer(rebasing: key[..<length]))
            {
                found = slots[slot].bound
                low = middle &+ 1
            } else {
                high = middle
            }
        }
        return found
    }

    private func hash(_ bytes: UnsafeRawBufferPointer) -> UInt64 {
        max(1, KeyHash(of: bytes.bytes).mixed(with: secret))
    }

    private func slot(of bytes: UnsafeRawBufferPointer) -> Int? {
        let (hash, mask) = (hash(bytes), slots.count &- 1)
        var place = Int(truncatingIfNeeded: hash) & mask
        while slots[place].hash != 0 {
            if slots[place].hash == hash && Int(slots[place].length) == bytes.count
                && flushes[Int(slots[place].place)].flush.prefix.begins(with: bytes)
            {
                return place
            }
            place = (place &+ 1) & mask
        }
        return nil
    }

    /// Returns the index of the flush of exactly this prefix.
    private func place(of prefix: [UInt8]) -> Int? {
        guard !slots.isEmpty, let slot = prefix.withUnsafeBytes({ slot(of: $0) }) else {
            return nil
        }
        let place = Int(slots[slot].place)
        return flushes[place].flush.prefix.count == prefix.count ? place : nil
    }

    // MARK: Updates

    /// Adds a flush of items older than `minVersion`, and drops the earlier flushes that it covers.
    ///
    /// - Precondition: No earlier flush had a higher bound.
    mutating func add(_ flush: PrefixFlush, below minVersion: Version) {
        if let longest = lengths.last, longest > flush.prefix.count {
            flush.prefix.withUnsafeBytes { prefix in
                removeAll { entry in
                    entry.flush.number <= flush.number && entry.flush.prefix.count > prefix.count
                        && entry.flush.prefix.begins(with: prefix)
                }
            }
        }
        newest = minVersion
        latest = max(latest, flush.number)
        let entry = Entry(flush: flush, minVersion: minVersion)
        if let known = place(of: flush.prefix) {
            flushes[known] = entry
        } else {
            flushes.append(entry)
            // Inserting a flush takes at most one slot for each step of the binary search.
            let steps = Self.steps(lengths.count)
            guard lengths.contains(flush.prefix.count), (usedSlots + steps) * 2 <= slots.count
            else { return arrange() }
            enter(flushes.count - 1)
        }
        raise(under: flush.prefix, to: entry.bound)
    }

    /// Removes the flushes that match a predicate.
    mutating func removeAll(where isMeant: (Entry) -> Bool) {
        let count = flushes.count
        flushes.removeAll(where: isMeant)
        if flushes.count < count { arrange() }
    }

    /// Rebuilds the hash table.
    private mutating func arrange() {
        lengths = Set(flushes.map(\.flush.prefix.count)).sorted()
        newest = flushes.map(\.minVersion).max() ?? .lowest
        let steps = Self.steps(lengths.count)
        var count = Self.leastSlots
        // Start with a small table, which usually suffices because related prefixes share slots.
        while count < flushes.count * 2 + steps * 2 { count *= 2 }
        repeat {
            slots = flushes.isEmpty ? [] : Array(repeating: Slot(), count: count)
            usedSlots = 0
            count *= 2
        } while !enterAll(steps)
    }

    /// Inserts all flushes, and returns false if the table is too small.
    ///
    /// Shorter prefixes are inserted first, so that longer ones inherit their bounds.
    private mutating func enterAll(_ steps: Int) -> Bool {
        let order = flushes.indices.sorted {
            flushes[$0].flush.prefix.count < flushes[$1].flush.prefix.count
        }
        for place in order {
            guard (usedSlots + steps) * 2 <= slots.count else { return false }
            enter(place)
        }
        return true
    }

    /// Inserts a flush, plus a marker at each shorter length that the binary search probes.
    private mutating func enter(_ place: Int) {
        let entry = flushes[place]
        var (low, high) = (0, lengths.count)
        while low < high {
            let middle = (low + high) / 2
            let length = lengths[middle]
            guard length <= entry.flush.prefix.count else {
                high = middle
                continue
            }
            entry.flush.prefix.withUnsafeBytes { prefix in
                put(UnsafeRawBufferPointer(rebasing: prefix[..<length]), place, entry)
            }
            low = middle + 1
            if length == entry.flush.prefix.count { return }
        }
    }

    private mutating func put(
        _ bytes: UnsafeRawBufferPointer, _ place: Int, _ entry: Entry
    ) {
        let isWhole = bytes.count == entry.flush.prefix.count
        if let known = slot(of: bytes) {
            guard isWhole else { return }
            slots[known].place = Int32(place)
            slots[known].bound.rise(to: entry.bound)
            return
        }
        var bound = bound(under: bytes)
        if isWhole { bound.rise(to: entry.bound) }
        let (hash, mask) = (hash(bytes), slots.count - 1)
        var free = Int(truncatingIfNeeded: hash) & mask
        while slots[free].hash != 0 { free = (free + 1) & mask }
        slots[free] = Slot(
            hash: hash, bound: bound, place: Int32(place), length: Int32(bytes.count))
        usedSlots += 1
    }

    /// Applies a flush to the slot of its prefix and to the slots of longer prefixes under it.
    ///
    /// Such longer prefixes exist only after a local flush, which has no sequence number and so
    /// does not replace cluster-wide flushes.
    private mutating func raise(under prefix: [UInt8], to bound: Bound) {
        prefix.withUnsafeBytes { prefix in
            if let slot = slot(of: prefix) { slots[slot].bound.rise(to: bound) }
            guard bound.number < latest, let longest = lengths.last, longest > prefix.count
            else { return }
            for entry in flushes
            where entry.flush.prefix.count > prefix.count && entry.flush.prefix.begins(with: prefix)
            {
                entry.flush.prefix.withUnsafeBytes { longer in
                    for length in lengths where length > prefix.count && length <= longer.count {
                        let part = UnsafeRawBufferPointer(rebasing: longer[..<length])
                        if let slot = slot(of: part) { slots[slot].bound.rise(to: bound) }
                    }
                }
            }
        }
    }
}

extension [UInt8] {
    @inline(__always)
    fileprivate func begins(with bytes: UnsafeRawBufferPointer) -> Bool {
        guard count >= bytes.count, let other = bytes.baseAddress else { return bytes.isEmpty }
        return withUnsafeBytes { own in
            own.baseAddress.map { kiln_equal($0, other, UInt(bytes.count)) != 0 } ?? bytes.isEmpty
        }
    }
}
