// Prefix flushes, both on a standalone node and in a cluster, where the Raft log orders them.
//
// When a shard learns of a flush, it issues a new version and invalidates the matching items with
// lower versions. Versions from other nodes cannot be compared with that version, so data from
// another node carries the number of the newest flush that its sender knew of. No stored version is
// ever above the shard's own counter.
import Coherence
public import Primitives
import Storage

/// Tracks which prefix flushes a shard has applied, and which have had their items removed.
struct LearntFlushes {
    /// The maximum number of pending sweeps tracked; beyond this, the last two are merged.
    private static let limit = 64

    /// The number of the newest flush that the shard knows of.
    private(set) var newest: UInt64 = 0
    /// The number of the newest flush that other nodes may not know of yet.
    ///
    /// This is the newest flush that was still in the cluster's list when the shard learned of it.
    private(set) var latest: UInt64 = 0
    /// See ``ClusterFlushes/gaps``.
    var gaps: UInt64 = 0
    /// The flush number up to which all flushed items have been removed.
    private var swept: UInt64 = 0
    /// The flushes whose items are still being removed.
    ///
    /// Once all flushed items below `minVersion` are gone, the flushes up to `number` are complete.
    private var unswept: [(minVersion: Version, number: UInt64)] = []

    /// Starts with the flushes up to `known`, which the previous process had applied.
    init(upTo known: UInt64) { newest = known }

    mutating func add(_ news: ClusterFlushes, below minVersion: Version) {
        newest = news.newest
        latest = news.flushes.last?.number ?? latest
        if unswept.count >= Self.limit { unswept.removeLast() }
        unswept.append((minVersion, newest))
    }

    /// Returns the flush number up to which all flushed items have been removed.
    ///
    /// `minVersion` is the version below which the store has removed all flushed items, or nil if
    /// no flushed items remain.
    mutating func sweptNumber(below minVersion: Version?) -> UInt64 {
        guard let minVersion else {
            unswept.removeAll(keepingCapacity: true)
            swept = newest
            return swept
        }
        let done = unswept.prefix { $0.minVersion <= minVersion }
        swept = done.last?.number ?? swept
        unswept.removeFirst(done.count)
        return swept
    }
}

extension ShardInstance {
    /// Returns true if the store has capacity to record a flush of `prefix`.
    public mutating func hasRoom(forFlushOf prefix: [UInt8]) -> Bool {
        store.hasRoom(forFlushOf: prefix)
    }

    /// Invalidates every item stored so far whose key starts with `prefix`.
    ///
    /// - Precondition: ``hasRoom(forFlushOf:)`` is true.
    public mutating func flush(_ prefix: [UInt8]) {
        store.flush(prefix, below: mint())
        fills.misses.noteFlush(prefix)
    }

    /// Applies the cluster's prefix flushes, regardless of which routing table each event loop
    /// uses.
    ///
    /// - Parameter news: All flushes that the cluster remembers; those already applied are skipped.
    /// - Returns: True if other nodes may hold copies of the items just invalidated.
    public mutating func learn(_ news: ClusterFlushes) -> Bool {
        let isBehind = news.gaps > flushes.gaps
        guard isBehind || news.newest > flushes.newest || store.flushCount > 0,
            news.newest >= flushes.newest
        else { return false }
        let isNew = isBehind || news.newest > flushes.newest
        // All stored items have lower versions than this, and all future items will have higher
        // ones.
        let bound = isNew ? mint() : .lowest
        if isBehind {
            flushes.gaps = news.gaps
            store.flush([], below: bound)
            backups.sink.hasItemsOfAbsence = false
            fills.misses.noteFlush([])
        }
        let prefixes = news.flushes.filter { $0.number > flushes.newest }.map(\.prefix)
        for prefix in prefixes { fills.misses.noteFlush(prefix) }
        // During an incoming hand-off, also keep the flushes that the cluster no longer lists,
        // because incoming items may have to be checked against them.
        store.remember(
            news.flushes, after: flushes.newest, below: bound, keepsOthers: sink != nil)
        guard isNew else { return false }
        // A restarted node resumes from this number, so set it only after recording the flushes.
        store.lastingFlush = news.newest
        flushes.add(news, below: bound)
        guard rounds.isActive, store.hasUnsweptFlushes else { return false }
        return rounds.contains(isBehind ? [[]] : prefixes) { store.mayHaveFlushed($0) }
    }

    /// The number of the newest prefix flush that the shard knows of.
    public var knownFlush: UInt64 {
        mutating get { flushes.newest }
    }

    /// The prefix flush number up to which all flushed items have been removed.
    public var sweptFlush: UInt64 {
        mutating get {
            flushes.sweptNumber(below: store.hasUnsweptFlushes ? store.sweptVersion : nil)
        }
    }

    /// Gives an item from another node a new local version if necessary.
    ///
    /// With its original version, the item could be invalidated by a flush that preceded it, or
    /// could escape a future flush. Clients still see the item's original CAS.
    ///
    /// - Parameters:
    ///   - attributes: The item's attributes on the source.
    ///   - key: The item's key.
    ///   - hash: The key's hash.
    ///   - sink: The hand-off that delivers the item.
    /// - Returns: The attributes to store the item with, or nil if the item is invalid.
    mutating func adjusted(
        _ attributes: ItemAttributes, _ key: RawSpan, _ hash: KeyHash, _ sink: HandOffSink
    ) -> ItemAttributes? {
        let version = attributes.version
        if keepsVersion(version, of: key) { return attributes }
        // An item that was already invalid at the source must not become valid with a new version.
        guard version >= max(sink.minVersion(key, hash), store.minVersion) else { return nil }
        var adjusted = attributes
        guard version.writtenEpoch < min(sink.newestBound, epoch) else {
            adjusted.restamp(to: mint(), keepsCAS: true)
            return adjusted
        }
        adjusted.restamp(to: version.restamped(in: epoch), keepsCAS: true)
        return store.isFlushed(key, adjusted.version) ? nil : adjusted
    }

    /// Returns true if another node's item can be stored with its version, and raises the counter
    /// to it.
    mutating func keepsVersion(_ version: Version, of key: RawSpan) -> Bool {
        let isAhead = version >= Version(epoch: epoch, counter: Version.counterLimit)
        guard !isAhead, !store.isFlushed(key, version) else { return false }
        if version > Version(epoch: epoch, counter: counter) {
            versions.counter = version.value & (1 << Version.counterBits - 1)
        }
        return true
    }

    /// Does a bounded amount of maintenance; see ``Storage/Store/maintain(at:)``.
    ///
    /// - Returns: True if more work may be ready now.
    public mutating func maintain(at now: Instant) -> Bool {
        store.latestVersion = Version(epoch: epoch, counter: counter)
        defer {
            if isHandingOff { isHandingOff = !handOffs.isEmpty || store.isReopening }
        }
        return store.maintain(at: now)
    }
}
