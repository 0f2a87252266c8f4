// Exact counts for the few most frequent keys.

/// The most frequent keys of a stream, found by Space-Saving (Metwally, Agrawal and El Abbadi, ICDT
/// 2005) with an admission threshold.
///
/// In plain Space-Saving, every new key replaces the least frequent one, so a stream of one-off
/// keys would flush the list and each key would have to be copied. To avoid that, the caller passes
/// a key to ``admit(_:key:count:)`` only after a count-min sketch has seen it often. The key then
/// enters a full list only if its count exceeds the lowest one in the list.
///
/// All memory is allocated in `init`. A lookup probes a hash table that is at most a quarter full.
public struct TopKeys: ~Copyable, Sendable {
    /// One of the most frequent keys, with its counts.
    struct Entry: Sendable {
        var hash: UInt64 = 0
        var keyCount = 0
        /// The key's counts in the current sub-window.
        var counts = KeyCounts()
        /// A decaying count: half of the previous score plus the last sub-window's operations.
        var score = 0.0
        /// The time when the key entered the list, in nanoseconds on the node's clock.
        var firstSeen: Int64 = 0

        /// The entry's weight; a full list replaces the entry with the lowest weight.
        var weight: Double { score + counts.operations }
    }

    /// The maximum length of a key, as in the protocol.
    public static let keyBytes = 250
    /// The allowed capacities of a list.
    public static let capacityRange = 1...4096

    private(set) var entries: [Entry]
    private(set) var count = 0
    private var keys: [UInt8]
    /// An open-addressing hash table in which each slot holds an entry's index plus one, or 0 if
    /// empty.
    private var table: [UInt16]

    /// Creates a list of at most `capacity` keys.
    public init(capacity: Int) throws(HotKeysError) {
        guard Self.capacityRange.contains(capacity) else { throw .capacityOutOfRange(capacity) }
        self.init(validCapacity: capacity)
    }

    /// Creates a list with a capacity known to be valid.
    init(validCapacity capacity: Int) {
        precondition(Self.capacityRange.contains(capacity), "invalid list capacity \(capacity)")
        entries = Array(repeating: Entry(), count: capacity)
        keys = Array(repeating: 0, count: capacity * Self.keyBytes)
        var slots = 8
        while slots < capacity * 4 { slots *= 2 }
        table = Array(repeating: 0, count: slots)
    }

    /// The total size in bytes of the keys, the entries and the hash table.
    public var byteCount: Int {
        keys.count + entries.count * MemoryLayout<Entry>.stride + table.count * 2
    }

    /// Returns the index of the key with `hash`, or nil if the key is not listed.
    ///
    /// Keys are identified by their 64-bit hash. In a list of 4,096 keys, the chance of a collision
    /// is 1 in 10^12.
    func index(of hash: UInt64) -> Int? {
        let mask = table.count - 1
        var slot = Int(truncatingIfNeeded: hash &>> 20) & mask
        while table[slot] != 0 {
            let index = Int(table[slot]) - 1
            if entries[index].hash == hash { return index }
            slot = (slot + 1) & mask
        }
        return nil
    }

    /// Adds a sample to the counts of the entry at `index`.
    mutating func record(_ sample: KeySample, at index: Int) {
        entries[index].counts.add(sample)
    }

    /// Adds a key that the sketch has seen `count` times in this sub-window.
    ///
    /// Returns false if the list is full of more frequent keys.
    ///
    /// - Complexity: O(n) if the list is full.
    mutating func admit(
        _ sample: KeySample, key: RawSpan, count estimate: Double, at now: Int64
    ) -> Bool {
        guard key.byteCount <= Self.keyBytes else { return false }
        let index: Int
        if count < entries.count {
            index = count
            count += 1
        } else {
            let lightest = indexOfLightest()
            guard entries[lightest].weight < estimate else { return false }
            removeFromTable(lightest)
            index = lightest
        }
        var entry = Entry()
        entry.hash = sample.hash
        entry.keyCount = key.byteCount
        entry.firstSeen = now
        entry.counts.add(sample, count: estimate)
        // Earlier occurrences were counted only by the sketch, which may overestimate.
        entry.counts.error = max(0, estimate - 1)
        entries[index] = entry
        let start = index * Self.keyBytes
        for offset in 0..<key.byteCount {
            keys[start + offset] = key.unsafeLoad(fromByteOffset: offset, as: UInt8.self)
        }
        insertIntoTable(index)
        return true
    }

    /// The bytes of the key at `index`.
    func key(at index: Int) -> [UInt8] {
        let start = index * Self.keyBytes
        return Array(keys[start..<start + entries[index].keyCount])
    }

    /// Ends a sub-window: halves the scores, resets the counts, and drops entries whose score is
    /// below `leastScore`.
    mutating func endSubWindow() {
        var index = 0
        while index < count {
            entries[index].score = entries[index].score / 2 + entries[index].counts.operations
            entries[index].counts = KeyCounts()
            if entries[index].score < Self.leastScore {
                remove(index)
            } else {
                index += 1
            }
        }
    }

    /// The score below which an entry is dropped, which happens after a few sub-windows without
    /// samples.
    private static let leastScore = 0.5

    private func indexOfLightest() -> Int {
        var lightest = 0
        for index in 1..<max(count, 1) where entries[index].weight < entries[lightest].weight {
            lightest = index
        }
        return lightest
    }

    /// Removes the entry at `index` and moves the last entry into its place.
    private mutating func remove(_ index: Int) {
        removeFromTable(index)
        let last = count - 1
        count = last
        guard index != last else { return }
        removeFromTable(last)
        entries[index] = entries[last]
        for offset in 0..<entries[last].keyCount {
            keys[index * Self.keyBytes + offset] = keys[last * Self.keyBytes + offset]
        }
        insertIntoTable(index)
    }

    private mutating func insertIntoTable(_ index: Int) {
        let mask = table.count - 1
        var slot = Int(truncatingIfNeeded: entries[index].hash &>> 20) & mask
        while table[slot] != 0 { slot = (slot + 1) & mask }
        table[slot] = UInt16(index + 1)
    }

    /// Deletes without tombstones by shifting later entries of the probe sequence back (Knuth,
    /// TAOCP volume 3, section 6.4, algorithm R).
    private mutating func removeFromTable(_ index: Int) {
        let mask = table.count - 1
        var hole = Int(truncatingIfNeeded: entries[index].hash &>> 20) & mask
        while Int(table[hole]) != index + 1 { hole = (hole + 1) & mask }
        var slot = hole
        while true {
            table[hole] = 0
            repeat {
                slot = (slot + 1) & mask
                if table[slot] == 0 { return }
                let home = Int(truncatingIfNeeded: entries[Int(table[slot]) - 1].hash &>> 20) & mask
                let isBetween =
                    hole <= slot ? hole < home && home <= slot : hole < home || home <= slot
                if !isBetween { break }
            } while true
            table[hole] = table[slot]
            hole = slot
        }
    }
}
