// A shard of a simulated node, whose index is lost when its process ends.

import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Storage

/// The value that the observer finds under a key.
struct StoredValue: Equatable {
    var value: String
    var version: UInt64

    /// True if a warm return or a crossing has given the value its version.
    var isRenewed: Bool { Version(value: version).isRenewed }
}

extension Version {
    /// True if the value was written in an earlier epoch than that of the version.
    var isRenewed: Bool { writtenEpoch < epoch }
}

/// One shard with its memory.
final class ClusterShard {
    private static let indexBytes = 1 << 14
    /// The interval between maintenance rounds, in nanoseconds of the node's clock.
    private static let upkeepInterval: Int64 = 100_000_000

    var shard: ShardInstance
    /// The shard's event counts already added to the coverage.
    var counted: [UInt64] = [0, 0, 0, 0, 0, 0]
    /// The observer's record of misses, deletes and flushes.
    var misses = MissLedger()
    /// The nanoseconds that loading one segment of the previous process takes.
    private var loadingTime: Int64 = 0
    private let memory: [UnsafeMutableRawPointer]
    private var nextUpkeep = Instant(nanoseconds: .min)

    /// Creates a shard, with the segments that the previous process left for it, if any.
    init(
        index: Int, in pool: ClusterPool = ClusterPool(ClusterPages(shards: 1)),
        remains: InheritedSegments? = nil, checksFences: Bool = true
    ) {
        let sizes = [Self.indexBytes, Self.indexBytes, 64]
        memory = sizes.map { size in
            let bytes = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 64)
            bytes.initializeMemory(as: UInt8.self, repeating: 0, count: size)
            return bytes
        }
        let addresses = memory.map { UInt(bitPattern: $0) }
        let pages = pool.pages
        var places = StoreMemory(
            segments: pages.segments, infos: pages.infos, index: addresses[0],
            indexBytes: Self.indexBytes, overflow: addresses[1], overflowBytes: Self.indexBytes,
            geometry: addresses[2])
        places.record = pages.record(of: index)
        var store = Store(
            configuration: StoreConfiguration(
                segmentBytes: pages.shape.segmentBytes, itemSizeLimit: 1 << 10,
                secret: ClusterPages.secret, evicts: true, shard: index),
            memory: places, source: pool.source(shard: index))
        if let remains { store.reopen(remains) }
        shard = ShardInstance(resuming: store, index: index)
        shard.checksFences = checksFences
        shard.changes.filterBits = 1 << 12
        // With so few keys, only low limits are ever reached.
        shard.changes.listLimit = 3
        shard.fills.shieldLimit = 1
    }

    deinit {
        for bytes in memory { bytes.deallocate() }
    }

    var epoch: UInt64 { shard.epoch }
    /// True while the items of the previous process are loading.
    var isLoading: Bool { shard.store.isReopening }

    /// Returns the value under `key`.
    func peek(_ key: [UInt8], notBefore: Version, at now: ClockReading) -> StoredValue? {
        shard.peek(key, at: Moment(now, notBefore: notBefore))
    }

    // MARK: Prefix flushes

    var hasUnsweptFlushes: Bool { shard.store.hasUnsweptFlushes }
    var knownFlush: UInt64 { shard.knownFlush }
    var sweptFlush: UInt64 { shard.sweptFlush }

    /// Runs maintenance periodically, or continuously while work remains, as a real loop does.
    func maintain(at now: Instant) {
        guard now >= nextUpkeep else { return }
        if !shard.maintain(at: now) {
            nextUpkeep = now.advanced(by: .nanoseconds(Self.upkeepInterval))
        } else if isLoading {
            nextUpkeep = now.advanced(by: .nanoseconds(loadingTime))
        }
    }

    /// Makes each segment of the previous process, including the first, take `time` to load.
    func loadSlowly(_ time: Int64, from now: Instant) {
        loadingTime = time
        nextUpkeep = now.advanced(by: .nanoseconds(time))
    }

    /// Returns true if a flush known to the shard covers this version of the key.
    func hasFlushed(_ key: [UInt8], _ version: Version) -> Bool {
        shard.store.isFlushed(key.span.bytes, version)
    }

    /// Returns true if this shard knows of a flush covering the item that `other` does not know of.
    func hasFlushed(_ key: [UInt8], _ item: StoredValue, unknownTo other: ClusterShard) -> Bool {
        let bound = shard.store.minVersion
        return shard.store.isFlushed(key.span.bytes, after: other.knownFlush)
            || item.version < bound.value && other.shard.store.minVersion < bound
    }

    /// Returns the version that the shard checks a key's item against, or nil if it has no item.
    func version(of key: [UInt8], at now: Instant) -> Version? {
        let word = key.span.bytes
        return shard.store.find(word, hash: KeyHash(of: word), at: now, notBefore: .lowest)
            .map { shard.store.attributes(of: $0).version }
    }

    // MARK: Eviction

    /// Evicts an item as if memory were full; returns false if there is none.
    func evict(_ key: [UInt8], at now: Instant) -> Bool {
        let word = key.span.bytes
        guard
            let item = shard.store.find(
                word, hash: KeyHash(of: word), at: now, notBefore: .lowest)
        else { return false }
        shard.store.remove(item)
        return true
    }

    // MARK: Hot copies

    /// The session and the owner of the copy of a key.
    func copy(of key: [UInt8]) -> (session: UInt64, owner: Int32)? {
        shard.remoteCopies.find(key.span.bytes, KeyHash(of: key.span.bytes))
    }
}

extension ShardInstance {
    /// Returns the value under `key`.
    mutating func peek(_ key: [UInt8], at now: Moment) -> StoredValue? {
        var reply = ReplyBuffer(capacity: 128)
        let word = key.span.bytes
        retrieve(.gets, key: word, hash: KeyHash(of: word), exptime: 0, at: now, reply: &reply)
        let (gaps, bytes) = ([reply.gap].compactMap(\.self), Array(reply.bytes.unsafeBytes))
        let values = gaps.map { store.writtenValue(at: $0.place) }
        return ClusterReply.hit(ValueGap.fill(gaps, with: values, in: bytes, base: 0))
    }
}
