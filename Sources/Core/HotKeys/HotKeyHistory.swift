// Keeps the hot keys of the last few minutes, so that a short burst can still be seen afterwards.
public import Primitives

/// One list of top keys for each second of the last 15 minutes, in at most 5.4 MB.
public struct HotKeyHistory: Sendable {
    /// One key's rates in one second, at single precision.
    private struct Entry {
        let hash: UInt64
        let firstSeen: Int64
        let clients: UInt64
        let reads, writes, hits, lockFreeHits, misses, bytes, error: Float
        /// The place of the key's bytes in ``Second/names``.
        let name: Range<UInt16>

        init(_ key: HotKeyWindow.Key, name: Range<UInt16>) {
            (hash, firstSeen, clients) = (key.hash, key.firstSeen, key.rates.clients)
            (reads, writes) = (Float(key.rates.reads), Float(key.rates.writes))
            (hits, misses) = (Float(key.rates.hits), Float(key.rates.misses))
            (bytes, error) = (Float(key.rates.bytes), Float(key.rates.error))
            lockFreeHits = Float(key.rates.lockFreeHits)
            self.name = name
        }

        var rates: KeyCounts {
            var rates = KeyCounts()
            (rates.reads, rates.writes) = (Double(reads), Double(writes))
            (rates.hits, rates.misses) = (Double(hits), Double(misses))
            (rates.bytes, rates.error, rates.clients) = (Double(bytes), Double(error), clients)
            rates.lockFreeHits = Double(lockFreeHits)
            return rates
        }
    }

    /// The top keys of one second.
    private struct Second {
        /// The end of the second, in nanoseconds on the node's clock.
        let end: Int64
        /// Total operations and bytes per second.
        let operations, bytes: Double
        /// The top keys, sorted by decreasing operation rate.
        var entries: [Entry] = []
        /// The bytes of these keys, one after the other.
        var names: [UInt8] = []
    }

    /// The number of seconds kept: 15 minutes.
    public static let seconds = 900
    /// The number of keys kept for each second.
    public static let keysPerSecond = 32
    /// The most bytes of key names kept for each second, which is enough for 16 of the longest.
    static let nameBytesPerSecond = 4_096

    private var ring: [Second] = []
    private var next = 0

    /// Creates an empty history.
    public init() {}

    /// Adds one second's top keys, dropping the oldest second if the history is full.
    public mutating func append(_ summary: HotKeyWindow.Summary) {
        var (count, nameBytes) = (0, 0)
        for key in summary.keys.prefix(Self.keysPerSecond) {
            guard nameBytes + key.key.count <= Self.nameBytesPerSecond else { break }
            (count, nameBytes) = (count + 1, nameBytes + key.key.count)
        }
        var second = Second(
            end: summary.end, operations: summary.total.operations, bytes: summary.total.bytes)
        second.entries.reserveCapacity(count)
        second.names.reserveCapacity(nameBytes)
        for key in summary.keys.prefix(count) {
            let start = UInt16(second.names.count)
            second.names += key.key
            second.entries.append(Entry(key, name: start..<UInt16(second.names.count)))
        }
        if ring.count < Self.seconds {
            ring.append(second)
        } else {
            ring[next] = second
        }
        next = (next + 1) % Self.seconds
    }

    /// The bytes that the stored keys and their rates take.
    var storedBytes: Int {
        ring.reduce(0) { $0 + $1.entries.capacity * MemoryLayout<Entry>.stride + $1.names.capacity }
    }

    /// The number of seconds currently stored.
    public var count: Int { ring.count }

    /// Returns the mean rates over the last `nanoseconds` before `now`.
    ///
    /// A key counts as having no traffic in the seconds in which it was not listed.
    public func summary(of nanoseconds: Int64, before now: Instant) -> HotKeyWindow.Summary {
        let chosen = ring.filter { now.nanoseconds - $0.end < nanoseconds }
        var summary = HotKeyWindow.Summary()
        summary.end = now.nanoseconds
        summary.milliseconds = chosen.count * 1000
        guard !chosen.isEmpty else { return summary }
        let part = 1 / Double(chosen.count)
        // The totals do not distinguish reads from writes, so `reads` holds their sum.
        summary.total.reads = chosen.reduce(0) { $0 + $1.operations } * part
        summary.total.bytes = chosen.reduce(0) { $0 + $1.bytes } * part
        // There can be 28,800 entries, so sum them in a dictionary and sort only the distinct keys.
        var places: [UInt64: Int] = [:]
        for second in chosen {
            for entry in second.entries {
                if let place = places[entry.hash] {
                    summary.keys[place].rates.add(entry.rates)
                    summary.keys[place].firstSeen = min(
                        summary.keys[place].firstSeen, entry.firstSeen)
                } else {
                    places[entry.hash] = summary.keys.count
                    let name = second.names[Int(entry.name.lowerBound)..<Int(entry.name.upperBound)]
                    summary.keys.append(
                        HotKeyWindow.Key(
                            hash: entry.hash, key: Array(name), rates: entry.rates, share: 0,
                            byteShare: 0, firstSeen: entry.firstSeen))
                }
            }
        }
        for index in summary.keys.indices {
            summary.keys[index].rates = summary.keys[index].rates.scaled(by: part)
            summary.keys[index].share = min(
                1, summary.keys[index].rates.operations / max(summary.total.operations, 1e-9))
            summary.keys[index].byteShare = min(
                1, summary.keys[index].rates.bytes / max(summary.total.bytes, 1e-9))
        }
        summary.keys.sort {
            $0.rates.operations != $1.rates.operations
                ? $0.rates.operations > $1.rates.operations : $0.hash < $1.hash
        }
        return summary
    }
}
