// Keeps the hot keys of the last few minutes, so that a short burst can still be seen afterwards.
public import Primitives

/// One list of top keys for each second of the last 15 minutes, in bounded memory.
public struct HotKeyHistory: Sendable {
    /// The top keys of one second.
    public struct Second: Equatable, Sendable {
        /// The end of the second, in nanoseconds on the node's clock.
        public var end: Int64
        /// Total operations per second.
        public var operations: Double
        /// Total bytes per second.
        public var bytes: Double
        /// The top keys, sorted by decreasing operation rate.
        public var keys: [HotKeyWindow.Key]
    }

    /// The number of seconds kept: 15 minutes.
    public static let seconds = 900
    /// The number of keys kept for each second.
    ///
    /// The full history takes 3 MB if the keys stay the same, because their bytes are shared. It
    /// takes 11 MB if every second has 32 new keys of 250 bytes.
    public static let keysPerSecond = 32

    private var ring: [Second] = []
    private var next = 0

    /// Creates an empty history.
    public init() {}

    /// Adds one second's top keys, dropping the oldest second if the history is full.
    public mutating func append(_ summary: HotKeyWindow.Summary) {
        var keys = Array(summary.keys.prefix(Self.keysPerSecond))
        if let last = newest {
            for index in keys.indices {
                // If the key was also listed in the previous second, share its storage.
                let known = last.keys.first { $0.hash == keys[index].hash }
                if let known { keys[index].key = known.key }
            }
        }
        let second = Second(
            end: summary.end, operations: summary.total.operations, bytes: summary.total.bytes,
            keys: keys)
        if ring.count < Self.seconds {
            ring.append(second)
        } else {
            ring[next] = second
        }
        next = (next + 1) % Self.seconds
    }

    private var newest: Second? {
        ring.isEmpty ? nil : ring[(next + ring.count - 1) % ring.count]
    }

    /// The stored seconds, in no particular order.
    var kept: [Second] { ring }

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
            for key in second.keys {
                if let place = places[key.hash] {
                    summary.keys[place].rates.add(key.rates)
                    summary.keys[place].firstSeen = min(
                        summary.keys[place].firstSeen, key.firstSeen)
                } else {
                    places[key.hash] = summary.keys.count
                    summary.keys.append(key)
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
