// All shards of a node, and the memory they live on.
internal import CIntrinsics
internal import CLinux
internal import Coherence
internal import DataPlane
internal import Glibc
internal import Logging
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Storage
internal import Synchronization

/// One shard and its lock; lives at a fixed address.
struct ShardCell: ~Copyable {
    /// Guards ``shard``, where the node has more than one loop.
    let lock = Mutex(())
    var shard: ShardInstance

    init(_ shard: consuming ShardInstance) {
        self.shard = shard
    }
}

/// The bytes that all shards have for copies of other nodes' keys.
private final class CopiedBytes: Sendable {
    private let bytes = Atomic<Int>(0)

    /// Adds to them, and gives the sum.
    func add(_ more: Int) -> Int { bytes.wrappingAdd(more, ordering: .relaxed).newValue }
}

/// The way to each shard of a node.
///
/// `@unchecked Sendable`: the cells never move, are created before the first loop starts and live
/// until the last one has ended; each is only touched under its own lock.
struct ShardAccess: @unchecked Sendable {
    let count: Int
    let cells: UnsafeMutableRawPointer
    /// True if one loop has all shards to itself: it needs no locks then.
    let isSingleLoop: Bool
    let probes: UnsafePointer<IndexProbe>
    let secret: UInt64

    /// Bytes from one cell to the next: whole pairs of cache lines, as processors fetch two.
    static let cellBytes = (MemoryLayout<ShardCell>.size + 127) & ~127

    @inline(__always)
    private func cell(_ number: Int) -> UnsafeMutablePointer<ShardCell> {
        (cells + number &* Self.cellBytes).assumingMemoryBound(to: ShardCell.self)
    }

    /// Fetches a shard's lock and counters, which another loop may have used last, ahead of
    /// ``withShard(_:_:)``.
    @inline(__always)
    func prefetch(_ number: Int) {
        if isSingleLoop { return }
        kiln_prefetch_write(cells + number &* Self.cellBytes)
    }

    /// The shard of a key: bits of the mixed hash that neither index nor tag uses much.
    @inline(__always)
    func shard(of hash: KeyHash) -> Int {
        Int(truncatingIfNeeded: hash.mixed(with: secret) &>> 40) & (count &- 1)
    }

    @inline(__always)
    func withShard<R: ~Copyable>(_ number: Int, _ body: (inout ShardInstance) -> sending R)
        -> sending R
    {
        let cell = cell(number)
        if isSingleLoop { return body(&cell.pointee.shard) }
        return cell.pointee.lock.withLock { _ in body(&cell.pointee.shard) }
    }

    /// Calls `body` with each shard that one of `loops` loops looks after.
    func forEach(of loop: Int, among loops: Int, _ body: (inout ShardInstance) -> Void) {
        for number in stride(from: loop, to: count, by: loops) { withShard(number) { body(&$0) } }
    }
}

/// All shards of a node, and the memory they live on.
struct ShardTable: Sendable {
    /// The shards as loops use them; a flat value, so that reaching a shard counts no references.
    let access: ShardAccess
    let pool: SharedPool
    let memories: [StoreMemory]
    let segmentBytes: Int
    private let shape: MemoryShape
    private let indexes: IndexRanges
    /// The memory that all shards share: their segments, and the notes on them.
    private let ranges: [AddressRange]
    let file: MemoryFile?

    /// The ownership epoch of a node that is alone: CAS uniques then begin at 1, as some clients
    /// read 32 bits.
    private static let loneEpoch: UInt64 = 0
    /// This part of the memory may hold copies of other nodes' keys: a twentieth.
    private static let copyPart = 20

    /// Makes the shards, on memory that ends with the process, or in a file that has what a former
    /// one has left.
    init(_ configuration: NodeConfiguration, in file: MemoryFile? = nil) throws(NodeError) {
        let shape = MemoryShape(configuration.memory)
        let (limit, shards) = (shape.limitBytes, shape.shards)
        self.shape = shape
        segmentBytes = shape.segmentBytes
        self.file = file
        var (segments, infos) = try Self.ranges(shape, file)
        kiln_prefer_huge_pages(
            UnsafeMutableRawPointer(bitPattern: segments.start), UInt(segments.byteCount))
        var slots = SegmentPool(
            limitBytes: limit, segmentBytes: segmentBytes, slotCount: shape.slots(for: limit),
            shardCount: shards, largestItemBytes: configuration.itemSizeLimitBytes)
        var remains: [Remains] = []
        if let file, file.isWarm {
            let end = file.header.slotEnd
            guard infos.makeUsable(end * StoreMemory.infoBytes),
                segments.makeUsable(end * segmentBytes)
            else { throw .cannotReserveMemory(bytes: end * segmentBytes) }
            remains = slots.reopen(infos: infos.start, slotEnd: end)
            for free in slots.takeDropped() {
                file.giveBack(free.lowerBound * segmentBytes, free.count * segmentBytes)
            }
            file.saved?.announce(to: &remains)
            file.reportDiscarded(remains)
        }
        ranges = [segments, infos]
        pool = SharedPool(slots, segments: segments, infos: infos, file: file)
        let secret = file?.header.secret ?? UInt64.random(in: 1...UInt64.max)
        let cells = UnsafeMutableRawPointer.allocate(
            byteCount: shards * ShardAccess.cellBytes, alignment: 128)
        let probes = UnsafeMutablePointer<IndexProbe>.allocate(capacity: shards)
        let indexes = try IndexRanges(segments, infos, shape)
        memories = indexes.memories
        self.indexes = indexes
        // One large hot value may take more than a shard's part of it.
        let copiedBytes = CopiedBytes()
        let copies = RemoteCopies.Budget { copiedBytes.add($0) }
        for shard in 0..<shards {
            let settings = StoreConfiguration(
                segmentBytes: segmentBytes, itemSizeLimit: configuration.itemSizeLimitBytes,
                secret: secret, evicts: configuration.evicts, shareBytes: limit / shards,
                shard: shard)
            var memory = memories[shard]
            memory.record = file?.record(of: shard) ?? 0
            var store = Store(
                configuration: settings, memory: memory,
                source: pool.source(shard: shard, indexes))
            if !remains.isEmpty { store.reopen(remains[shard]) }
            (probes + shard).initialize(to: store.probe)
            let instance = Self.instance(shard, store, configuration, shape, copies)
            (cells + shard * ShardAccess.cellBytes).assumingMemoryBound(to: ShardCell.self)
                .initialize(to: ShardCell(instance))
        }
        access = ShardAccess(
            count: shards, cells: cells, isSingleLoop: configuration.threads == 1,
            probes: UnsafePointer(probes),
            secret: secret)
    }

    /// Addresses for the segments and their infos.
    private static func ranges(
        _ shape: MemoryShape, _ file: MemoryFile?
    ) throws(NodeError) -> (segments: AddressRange, infos: AddressRange) {
        if let file { return (file.segments, file.infos) }
        return (
            try AddressRange((shape.mostSlots + 1) * shape.segmentBytes),
            try AddressRange((shape.mostSlots + 1) * StoreMemory.infoBytes)
        )
    }

    private static func instance(
        _ shard: Int, _ store: consuming Store, _ configuration: NodeConfiguration,
        _ shape: MemoryShape, _ copies: RemoteCopies.Budget
    ) -> ShardInstance {
        // Versions go on from those of a former process.
        let latest = store.latestVersion.value
        let counter = latest & (1 << Version.counterBits - 1)
        var instance = ShardInstance(
            store: store, epoch: max(loneEpoch, latest >> Version.counterBits), index: shard,
            counter: max(UnsafeSwitches.active.firstCounter, counter))
        instance.checksFences = !UnsafeSwitches.active.contains(.ignoresFences)
        instance.remoteCopies.byteLimit = shape.limitBytes / copyPart
        instance.remoteCopies.budget = copies
        if configuration.cluster != nil && configuration.fillLimit > 0 {
            // Keys spread evenly: each shard has its part, and none has to ask the others.
            instance.fills.shieldLimit = max(1, configuration.fillLimit / shape.shards)
        }
        return instance
    }

    /// Gives all memory back, for a process that goes on without the node.
    ///
    /// No thread may use a shard any more.
    func release() {
        for shard in 0..<count {
            (access.cells + shard * ShardAccess.cellBytes).assumingMemoryBound(to: ShardCell.self)
                .deinitialize(count: 1)
        }
        access.cells.deallocate()
        UnsafeMutablePointer(mutating: access.probes).deinitialize(count: count).deallocate()
        indexes.release()
        for range in ranges { range.release() }
        file?.release()
    }

    /// The highest memory limit that can be set while the node serves.
    var highestLimitBytes: Int { shape.highestLimitBytes }

    /// Sets the memory limit while the node serves; false where it is too high, and stays as it
    /// was.
    func setLimit(_ bytes: Int, _ logger: Logger) -> Bool {
        guard bytes <= highestLimitBytes else { return false }
        let before = pool.limitBytes
        if bytes < before {
            logger.notice("the memory limit is lowered from \(before >> 20) to \(bytes >> 20) MiB")
        }
        indexes.setLimit(shape.indexBytes(for: bytes))
        pool.setLimit(bytes, slotCount: shape.slots(for: bytes))
        return true
    }

    /// Turns the parts of the indexes that are full into huge pages, one at a time.
    ///
    /// Asking for huge pages beforehand would take two megabytes where a small index needs a few
    /// pages.
    ///
    /// - Parameter done: Huge pages made so far, by shard.
    func collapseIndexes(_ done: inout [Int]) {
        // The system may have had no memory for one that has grown.
        indexes.makeRoom()
        for shard in 0..<count {
            let full = memories[shard].indexBytesInUse / AddressRange.hugePageBytes
            while done[shard] < full {
                let start = memories[shard].index + UInt(done[shard] * AddressRange.hugePageBytes)
                // Where the system has no huge page to give, small ones serve.
                _ = kiln_collapse(
                    UnsafeMutableRawPointer(bitPattern: start), UInt(AddressRange.hugePageBytes))
                done[shard] += 1
            }
        }
    }

    var count: Int { access.count }

    /// The address of the table of segments' infos.
    var infos: UInt { ranges[1].start }

    func withShard<R: ~Copyable>(_ number: Int, _ body: (inout ShardInstance) -> sending R)
        -> sending R
    {
        access.withShard(number, body)
    }
}
