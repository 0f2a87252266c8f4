import Coherence
import DataPlane
import Placement
import Primitives
import Storage
import Synchronization

@testable import MemcacheProtocol
@testable import Routing

/// A node with one shard of little memory, whose keys another node may hold copies of.
final class ShardBench: RouterHost, NearHost {
    private static let (segmentBytes, slots, indexBytes) = (1 << 15, 4, 1 << 14)
    static let holder = Member.id(ofName: "m1")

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
    var sessions = ReadSessions(bootID: 1, at: Instant(nanoseconds: 0))
    var leases: ReadLeaseTable
    var progress = HandOffProgress()
    var outages = OutageLedger()
    var machineClock = MachineClock(id: 0, origin: 0)
    var (loop, loops) = (0, 1)
    var now = Instant(nanoseconds: 5_000_000_000)
    var lease = ServeLease(end: Instant(nanoseconds: .max / 2), settled: .max, delivered: .max)
    var (isAlone, copiesHotKeys) = (false, true)
    var news: [RouterEvent] = []
    /// The number of times that the router has asked for the shard, which takes its lock.
    var locks = 0
    /// The shared memory, which makes the node a near node.
    var regions: [BenchRegion] = []
    var flash: (any FlashDevice)?
    var fetches = NearFetches(window: 1_024, secret: 7)
    private let memory: [UnsafeMutableRawPointer]
    private let parser = RequestParser(limits: ProtocolLimits(valueBytes: 1 << 10)).forNodes

    init() {
        let sizes = [
            Self.segmentBytes * (Self.slots + 1), 64 * (Self.slots + 1), Self.indexBytes,
            Self.indexBytes, 64, 8 * LeaseCells.cellBytes,
        ]
        memory = sizes.map { size in
            let bytes = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 64)
            bytes.initializeMemory(as: UInt8.self, repeating: 0, count: size)
            return bytes
        }
        let addresses = memory.map { UInt(bitPattern: $0) }
        leases = ReadLeaseTable(LeaseCells(at: addresses[5], count: 8), limit: 8)
        shard = ShardInstance(
            store: Store(
                configuration: StoreConfiguration(
                    segmentBytes: Self.segmentBytes, itemSizeLimit: 1 << 10, secret: 7,
                    evicts: true),
                memory: StoreMemory(
                    segments: addresses[0], infos: addresses[1], index: addresses[2],
                    indexBytes: Self.indexBytes, overflow: addresses[3],
                    overflowBytes: Self.indexBytes, geometry: addresses[4]),
                source: Pool().source),
            epoch: 1, index: 0)
    }

    deinit { for bytes in memory { bytes.deallocate() } }

    /// Has the other node hold a copy of a key, by a lease from `now` on.
    func lend(_ key: String, at now: Instant) {
        let answer = sessions.answer(
            .init(bootID: 1, session: 0, clock: now), of: Self.holder, at: now,
            serveUntil: Instant(nanoseconds: .max / 2))
        guard case .lease(let lease)? = answer else { return }
        _ = shard.rounds.keep(
            KeyHash(of: Array(key.utf8).span.bytes), by: Self.holder,
            session: lease.grant.session)
    }

    var count: Int { 1 }
    var near: (any NearHost)? { regions.isEmpty ? nil : self }
    var owesDeletes: Bool { outages.count > 0 }
    var leaseCells: LeaseCells? { isAlone ? nil : leases.cells }

    func shard(of hash: KeyHash) -> Int { 0 }
    func forbidsCopies(of key: UnsafeRawBufferPointer) -> Bool { false }
    func handle(_ message: CoherenceMessage) -> CoherenceMessage.Body? { nil }
    func forEachRegion(_ body: (any MirroredRegion) -> Void) {
        for region in regions { body(region) }
    }
    func use(_ body: (inout HandOffProgress) -> Void) { body(&progress) }

    func notify(_ news: RouterEvent) {
        if case .copyEnded(let hash) = news { RegionMirror.endCopies(of: hash, in: regions) }
        self.news.append(news)
    }

    func useFetches<Result: Sendable>(_ body: (inout NearFetches) -> Result) -> Result {
        body(&fetches)
    }

    func use<Result: Sendable>(_ number: Int, _ body: (inout ShardInstance) -> Result) -> Result {
        locks += 1
        return body(&shard)
    }

    func useOutageLedger<Result: Sendable>(_ body: (inout OutageLedger) -> Result) -> Result {
        body(&outages)
    }

    func useSessions<Result: Sendable>(_ body: (inout ReadSessions) -> Result) -> Result {
        body(&sessions)
    }

    func useLeases<Result: Sendable>(
        of owner: NodeID, _ body: (inout ReadLeaseTable) -> Result
    ) -> Result {
        body(&leases)
    }

    func run(
        _ command: QueuedCommand, in shard: inout ShardInstance, at now: Moment,
        reply: inout ReplyBuffer
    ) -> (result: CommandResult, isRetrieval: Bool) {
        shard.run(command, parser: parser, at: now, reply: &reply)
    }
}
