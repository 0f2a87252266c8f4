// A shard of a simulated node, whose memory is lost when its process ends.

import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Storage
import Synchronization

/// The value that the observer finds under a key.
struct StoredValue: Equatable {
    var value: String
    var version: UInt64
}

/// One shard with its memory.
final class ClusterShard {
    /// The minimum segment size; the few segments hold several hundred small items.
    private static let segmentBytes = 1 << 15
    private static let slots = 8
    private static let indexBytes = 1 << 14
    /// The interval between maintenance rounds, in nanoseconds of the node's clock.
    private static let upkeepInterval: Int64 = 100_000_000

    /// The pool behind the store.
    private final class Pool: Sendable {
        let pool = Mutex(
            SegmentPool(
                limitBytes: segmentBytes * slots, segmentBytes: segmentBytes, slotCount: slots,
                shardCount: 1))

        var source: SegmentSource {
            SegmentSource(
                acquire: { count in self.pool.withLock { $0.acquire(count, shard: 0) } },
                release: { first, count in
                    self.pool.withLock { $0.release(first, count: count, shard: 0) }
                },
                charge: { bytes in self.pool.withLock { $0.charge(bytes) } },
                isOvercommitted: { self.pool.withLock { $0.isOvercommitted } })
        }
    }

    var shard: ShardInstance
    /// The shard's event counts already added to the coverage.
    var counted: [UInt64] = [0, 0, 0, 0]
    private let memory: [UnsafeMutableRawPointer]
    private var nextUpkeep = Instant(nanoseconds: .min)

    init(index: Int, checksFences: Bool = true) {
        let sizes = [
            Self.segmentBytes * (Self.slots + 1), 64 * (Self.slots + 1), Self.indexBytes,
            Self.indexBytes, 64,
        ]
        memory = sizes.map { size in
            let bytes = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 64)
            bytes.initializeMemory(as: UInt8.self, repeating: 0, count: size)
            return bytes
        }
        let addresses = memory.map { UInt(bitPattern: $0) }
        let store = Store(
            configuration: StoreConfiguration(
                segmentBytes: Self.segmentBytes, itemSizeLimit: 1 << 10, secret: 7, evicts: true),
            memory: StoreMemory(
                segments: addresses[0], infos: addresses[1], index: addresses[2],
                indexBytes: Self.indexBytes, overflow: addresses[3],
                overflowBytes: Self.indexBytes, geometry: addresses[4]),
            source: Pool().source)
        shard = ShardInstance(store: store, epoch: 0, index: index)
        shard.checksFences = checksFences
        shard.changes.filterBits = 1 << 12
        // With so few keys, only a low limit is ever reached.
        shard.fills.shieldLimit = 1
    }

    deinit {
        for bytes in memory { bytes.deallocate() }
    }

    var epoch: UInt64 { shard.epoch }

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
        guard now >= nextUpkeep, !shard.maintain(at: now) else { return }
        nextUpkeep = now.advanced(by: .nanoseconds(Self.upkeepInterval))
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
        return ClusterReply.hit(Array(reply.bytes.unsafeBytes))
    }
}
