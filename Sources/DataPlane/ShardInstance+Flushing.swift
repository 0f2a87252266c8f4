// Prefix flushes, both on a standalone node and in a cluster, where the Raft log orders them.
//
// When a shard learns of a flush, it issues a new version and invalidates the matching items with
// lower versions. Versions from other nodes are not comparable with that bound, so data from
// another node carries the number of the newest flush that its sender knew of. No stored version is
// ever above the shard's own counter.
import Coherence
public import Primitives
import Storage

/// Tracks which of the cluster's prefix flushes a shard has applied and swept.
struct LearntFlushes {
    /// The maximum number of pending sweeps tracked; beyond this, the last two are merged.
    private static let limit = 64

    /// The number of the newest flush that the shard knows of.
    private(set) var newest: UInt64 = 0
    /// The newest flush that some other nodes may not know of yet.
    ///
    /// The cluster still listed this flush when the shard learned of it.
    private(set) var latest: UInt64 = 0
    /// See ``ClusterFlushes/gaps``.
    var gaps: UInt64 = 0
    /// All flushes up to this number have been swept.
    private var swept: UInt64 = 0
    /// The pending sweeps, each of which completes the flushes up to `number` once it has removed
    /// the flushed items below `minVersion`.
    private var unswept: [(minVersion: Version, number: UInt64)] = []

    /// Starts with the flushes up to `known`, which the previous process had applied.
    init(upTo known: UInt64) { newest = known }

    mutating func add(_ news: ClusterFlushes, below minVersion: Version) {
        (newest, latest) = (news.newest, news.flushes.last?.number ?? latest)
        if unswept.count >= Self.limit { unswept.removeLast() }
        unswept.append((minVersion, newest))
    }

    /// Returns the highest flush number for which this and all earlier flushes have been swept.
    ///
    /// The store has removed all flushed items below `minVersion`; nil means that nothing is left
    /// to sweep.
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
        // Every stored item is below this bound, and every future item will be above it.
        let bound = isNew ? mint() : .lowest
        if isBehind {
            flushes.gaps = news.gaps
            store.flush([], below: bound)
        }
        // An incoming hand-off may still need the flushes that the cluster has forgotten.
        store.remember(
            news.flushes, after: flushes.newest, below: bound, keepsOthers: sink != nil)
        guard isNew else { return false }
        // The next process resumes from this number, so set it only after recording the flushes.
        store.lastingFlush = news.newest
        flushes.add(news, below: bound)
        guard rounds.isActive, store.hasUnsweptFlushes else { return false }
        return rounds.contains { store.mayHaveFlushed($0) }
    }

    /// The number of the newest prefix flush that the shard knows of.
    public var knownFlush: UInt64 {
        mutating get { flushes.newest }
    }

    /// The number of the newest prefix flush whose items, and those of all earlier flushes, are
    /// removed.
    public var sweptFlush: UInt64 {
        mutating get {
            flushes.sweptNumber(below: store.hasUnsweptFlushes ? store.sweptVersion : nil)
        }
    }

    /// Adjusts the version of an item from another node to this shard's flushes; nil if it is
    /// invalid.
    ///
    /// Without this, an item could fall below the bound of a flush that is older than the item, or
    /// be above the versions that this shard issues. Clients still see the item's original CAS.
    ///
    /// - Parameters:
    ///   - attributes: The item's attributes on the source.
    ///   - key: The item's key.
    ///   - hash: The key's hash.
    ///   - sink: The hand-off that delivers the item.
    /// - Returns: The attributes to store the item with.
    mutating func adjusted(
        _ attributes: ItemAttributes, _ key: RawSpan, _ hash: KeyHash, _ sink: HandOffSink
    ) -> ItemAttributes? {
        let version = attributes.version
        let isAhead = version >= Version(epoch: epoch, counter: Version.counterLimit)
        guard isAhead || store.isFlushed(key, version) else {
            if version > Version(epoch: epoch, counter: counter) {
                counter = version.value & (1 << Version.counterBits - 1)
            }
            return attributes
        }
        // An item that was already invalid at the source must not become valid with a new version.
        guard version >= max(sink.minVersion(key, hash), store.minVersion) else { return nil }
        var adjusted = attributes
        adjusted.clientCAS = attributes.cas
        adjusted.version = mint()
        return adjusted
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
