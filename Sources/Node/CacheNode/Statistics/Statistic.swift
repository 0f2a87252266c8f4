// The declaration of a statistic. StatisticTable.swift has all of them.
internal import DataPlane
internal import Storage

/// The statistics of one shard, or of several, each of which is one 64-bit word.
struct ShardStatistics: Sendable {
    var commands = ShardCounters()
    var store = StoreStatistics()
    var reserve = ReserveStatistics()
    var fills = FillLeases.Statistics()
    /// Events dropped because a shard's event log was full.
    var eventsDropped: UInt64 = 0
    /// The number of buckets in the hash index.
    var indexBuckets = 0
    /// Items that were kept and reused after this node regained ownership of their keys.
    var keptItems: UInt64 = 0

    /// Returns the word at a byte offset.
    func word(at offset: Int) -> UInt64 {
        withUnsafeBytes(of: self) { $0.load(fromByteOffset: offset, as: UInt64.self) }
    }

    /// Adds the statistics of other shards.
    mutating func add(_ other: ShardStatistics) { merge(other) { $0.combining($1, $2) } }

    /// Replaces each word with a function of its kind, its value, and its value in `other`.
    mutating func merge(
        _ other: ShardStatistics, by combine: (Statistic.Kind, UInt64, UInt64) -> UInt64
    ) {
        withUnsafeMutableBytes(of: &self) { own in
            withUnsafeBytes(of: other) { others in
                for (offset, kind) in Statistic.shardWords {
                    let word = combine(
                        kind, own.load(fromByteOffset: offset, as: UInt64.self),
                        others.load(fromByteOffset: offset, as: UInt64.self))
                    own.storeBytes(of: word, toByteOffset: offset, as: UInt64.self)
                }
            }
        }
    }
}

extension ShardStatistics {
    init(of shard: inout ShardInstance) {
        self.init(
            commands: shard.counters, store: shard.store.statistics,
            reserve: shard.store.reserveStatistics, fills: shard.fills.statistics,
            eventsDropped: shard.events.dropped, indexBuckets: shard.store.bucketCount,
            keptItems: shard.keptItems)
    }
}

/// A number that event loops or shards keep, and the names under which it is shown.
struct Statistic: Sendable {
    /// The place where a statistic is counted.
    enum Source: Hashable, Sendable {
        case loop(LoopCounter)
        /// The word at this offset of ``ShardStatistics``.
        case shardWord(offset: Int)

        /// Returns the source for a field of ``ShardStatistics``.
        static func shard<Word: FixedWidthInteger>(_ field: KeyPath<ShardStatistics, Word>) -> Self
        {
            guard Word.bitWidth == 64, let offset = MemoryLayout<ShardStatistics>.offset(of: field)
            else { preconditionFailure("a statistic must be a stored 64-bit word") }
            return .shardWord(offset: offset)
        }
    }

    /// The way in which a statistic changes.
    enum Kind: Sendable {
        /// A sum that only rises, and that `stats reset` restarts from zero.
        case counter
        /// A sum that describes the present.
        case gauge
        /// The highest value of any loop or shard; `stats reset` restarts those of the loops.
        case maximum

        /// Returns the value of two loops or shards together.
        func combining(_ one: UInt64, _ other: UInt64) -> UInt64 {
            self == .maximum ? max(one, other) : one &+ other
        }
    }

    /// A Prometheus metric, which several statistics may share under different labels.
    struct Export: Sendable {
        let name: String
        let help: String
        var labels: [(name: String, value: String)] = []

        static func metric(_ name: String, _ help: String) -> Export {
            Export(name: name, help: help)
        }

        /// Returns one of this metric's series.
        func series(_ labels: KeyValuePairs<String, String>) -> Export {
            Export(name: name, help: help, labels: labels.map { ($0.key, $0.value) })
        }
    }

    let source: Source
    let kind: Kind
    /// The name in `stats`.
    let name: String?
    /// The name in `stats cluster`, without its prefix.
    let clusterName: String?
    /// True if the source counts nanoseconds, which are shown as microseconds.
    let isNanoseconds: Bool
    let export: Export?

    init(
        _ source: Source, _ kind: Kind, stats name: String? = nil,
        cluster clusterName: String? = nil,
        isNanoseconds: Bool = false, _ export: Export? = nil
    ) {
        self.source = source
        self.kind = kind
        self.name = name
        self.clusterName = clusterName
        self.isNanoseconds = isNanoseconds
        self.export = export
    }

    /// The statistics of the event loops.
    static let loopCounters: [(counter: LoopCounter, kind: Kind)] = table.compactMap {
        if case .loop(let counter) = $0.source { (counter, $0.kind) } else { nil }
    }

    /// The statistics of the shards.
    static let shardWords: [(offset: Int, kind: Kind)] = table.compactMap {
        if case .shardWord(let offset) = $0.source { (offset, $0.kind) } else { nil }
    }
}
