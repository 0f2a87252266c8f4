// Memory for stores under test: a locked pool, as in a node, that poisons released memory.
import Glibc
import Primitives
import Storage
import Synchronization

/// The memory of some shards, and the pool they share.
///
/// A slot is filled with a pattern when it is handed out and when it comes back, so that a store
/// that expects zeros, or reads what it has given away, fails its test.
final class TestPool: Sendable {
    let pool: Mutex<SegmentPool>
    let geometry: SegmentGeometry
    let slotCount: Int
    private let segments: UInt
    private let infos: UInt
    /// The memory that would outlive a process, or nil if there is none.
    let lasting: (start: UInt, shape: LastingShape)?
    /// Segments that come from a disk.
    let arrivals = Mutex<[Arrival]>([])
    /// The number of stores that refused further segments.
    let refusals = Atomic<Int>(0)
    /// The number of slots whose pages the pool has given up.
    let droppedSlots = Atomic<Int>(0)
    /// The losses that stores have reported.
    let losses = Mutex<[LoadingLoss]>([])

    /// Creates a pool whose address range has room for `segmentCount` segments.
    init(
        limitBytes: Int, geometry: SegmentGeometry, segmentCount: Int? = nil, shardCount: Int = 1,
        largestItemBytes: Int = 0, isLasting: Bool = false
    ) {
        let segmentCount = segmentCount ?? limitBytes / geometry.segmentBytes * 2 + 64
        let slotCount = segmentCount * geometry.segmentSlots
        self.geometry = geometry
        self.slotCount = slotCount
        pool = Mutex(
            SegmentPool(
                limitBytes: limitBytes, geometry: geometry, slotCount: slotCount,
                shardCount: shardCount, largestItemBytes: largestItemBytes))
        guard !isLasting else {
            let shape = LastingShape(
                limitBytes: limitBytes, geometry: geometry, slotCount: slotCount,
                shardCount: shardCount)
            let start = Self.zeroed(shape.byteCount)
            lasting = (start, shape)
            segments = start + UInt(shape.segments)
            infos = start + UInt(shape.infos)
            return
        }
        lasting = nil
        segments = Self.zeroed((slotCount + 1) * geometry.slotBytes)
        infos = Self.zeroed(geometry.infoBytes(slotEnd: slotCount + 1))
    }

    deinit {
        if let lasting {
            munmap(UnsafeMutableRawPointer(bitPattern: lasting.start), lasting.shape.byteCount)
            return
        }
        munmap(UnsafeMutableRawPointer(bitPattern: segments), (slotCount + 1) * geometry.slotBytes)
        munmap(
            UnsafeMutableRawPointer(bitPattern: infos), geometry.infoBytes(slotEnd: slotCount + 1))
    }

    /// Reserved addresses that read as zero; those of indexes are never given back.
    static func zeroed(_ bytes: Int) -> UInt {
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        let address = mmap(nil, bytes, PROT_READ | PROT_WRITE, flags, -1, 0)
        guard let address, address != MAP_FAILED else { fatalError("no \(bytes) bytes to test on") }
        return UInt(bitPattern: address)
    }

    func makeStore(
        shard: Int = 0, itemSizeLimit: Int = 1 << 20, evicts: Bool = true, secret: UInt64 = 42,
        indexBytes: Int = 64 << 20, overflowBytes: Int = 16 << 20
    ) -> Store {
        var memory = StoreMemory(
            segments: segments, infos: infos, index: Self.zeroed(indexBytes),
            indexBytes: indexBytes, overflow: Self.zeroed(overflowBytes),
            overflowBytes: overflowBytes, geometry: Self.zeroed(4096))
        if let lasting { memory.record = lasting.start + UInt(LastingShape.record(of: shard)) }
        let configuration = StoreConfiguration(
            geometry: geometry, itemSizeLimit: itemSizeLimit, secret: secret,
            evicts: evicts, shard: shard)
        return Store(configuration: configuration, memory: memory, source: source(shard))
    }

    private func source(_ shard: Int) -> SegmentSource {
        var source = SegmentSource(
            acquire: { [self] in acquire($0, shard: shard) },
            release: { [self] first, count in
                spoil([Int(first)..<Int(first) + count])
                change { $0.release(first, count: count, shard: shard) }
            },
            charge: { [self] bytes in change { $0.charge(bytes) } },
            isOvercommitted: { [self] in pool.withLock { $0.isOvercommitted } })
        source.request = { [self] in acquire($0, shard: shard, $1) }
        source.exceedsShare = { [self] in pool.withLock { $0.exceedsShare(shard) } }
        source.chargeReserve = { [self] bytes in pool.withLock { $0.chargeReserve(bytes) } }
        source.nextArrival = { [self] in
            arrivals.withLock { $0.isEmpty ? .later : $0.removeFirst() }
        }
        source.refuseArrivals = { [self] in refusals.add(1, ordering: .relaxed) }
        source.reportLoss = { [self] loss in losses.withLock { $0.append(loss) } }
        return source
    }

    func acquire(_ count: Int, shard: Int, _ request: SlotRequest = .withinLimit) -> UInt32? {
        let slot = change { $0.acquire(count, shard: shard, request) }
        if let slot { spoil([Int(slot)..<Int(slot) + count]) }
        return slot
    }

    /// Changes the pool, and poisons the pages that it gives up.
    private func change<R: Sendable>(_ body: (inout SegmentPool) -> R) -> R {
        pool.withLock { pool in
            let result = body(&pool)
            let dropped = pool.takeDropped()
            spoil(dropped)
            droppedSlots.add(dropped.reduce(0) { $0 + $1.count }, ordering: .relaxed)
            return result
        }
    }

    /// Poisons ranges, but only both ends of long ones, to keep large tests fast.
    private func spoil(_ ranges: [Range<Int>]) {
        for range in ranges {
            let start = UnsafeMutableRawPointer(
                bitPattern: segments + UInt(range.lowerBound * geometry.slotBytes))
            guard let start else { continue }
            let bytes = range.count * geometry.slotBytes
            let part = bytes <= 8 * geometry.segmentBytes ? bytes : geometry.segmentBytes
            memset(start, 0xA5, part)
            if part < bytes { memset(start + bytes - part, 0xA5, part) }
        }
    }

    var usedSlots: Int { pool.withLock { $0.usedSlots } }
}

/// A clock that a test moves on.
struct TestClock {
    var now = Instant(nanoseconds: 0)

    mutating func advance(milliseconds: Int64) {
        now.nanoseconds += milliseconds * 1_000_000
    }

    mutating func advance(seconds: Int64) {
        advance(milliseconds: seconds * 1000)
    }
}
