// All shards of a node and their memory.
internal import CIntrinsics
internal import CLinux
internal import Coherence
internal import DataPlane
internal import Glibc
internal import Handover
internal import Logging
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Storage
internal import Synchronization

/// The fixed addresses of a lock and of the shard that follows it in memory.
///
/// If both were fields of one value, ThreadSanitizer would count each change of the shard as a
/// write to the lock.
private struct ShardCell {
    /// Guards ``shard`` if the node has more than one event loop.
    let lock: UnsafeMutablePointer<FutexLock>
    let shard: UnsafeMutablePointer<ShardInstance>

    private static var shardOffset: Int {
        max(MemoryLayout<FutexLock>.stride, MemoryLayout<ShardInstance>.alignment)
    }

    /// The stride of the cells, a multiple of two cache lines because CPUs fetch lines in pairs.
    static var bytes: Int { (shardOffset + MemoryLayout<ShardInstance>.size + 127) & ~127 }

    @inline(__always)
    init(_ number: Int, in cells: UnsafeMutableRawPointer) {
        let start = cells + number &* Self.bytes
        lock = start.assumingMemoryBound(to: FutexLock.self)
        shard = (start + Self.shardOffset).assumingMemoryBound(to: ShardInstance.self)
    }
}

/// The total bytes that all shards use for copies of other nodes' keys.
private final class CopiedBytes: Sendable {
    private let bytes = Atomic<Int>(0)

    /// Adds to the total and returns the new total.
    func add(_ more: Int) -> Int { bytes.wrappingAdd(more, ordering: .relaxed).newValue }
}

/// Provides access to the shards of a node.
///
/// `@unchecked Sendable`: the cells never move, they outlive all event loops, and each is accessed
/// only under its own lock.
struct ShardAccess: @unchecked Sendable {
    let count: Int
    let cells: UnsafeMutableRawPointer
    /// True if there is only one event loop, which then needs no locks.
    let isSingleLoop: Bool
    let probes: UnsafePointer<IndexProbe>
    let secret: UInt64

    /// Prefetches a shard's lock and counters, which may be in another CPU's cache.
    @inline(__always)
    func prefetch(_ number: Int) {
        if isSingleLoop { return }
        kiln_prefetch_write(ShardCell(number, in: cells).lock)
    }

    /// Returns a key's shard, using hash bits that are nearly independent of those used by the
    /// index.
    @inline(__always)
    func shard(of hash: KeyHash) -> Int {
        Int(truncatingIfNeeded: hash.mixed(with: secret) &>> 40) & (count &- 1)
    }

    @inline(__always)
    func withShard<R: ~Copyable>(_ number: Int, _ body: (inout ShardInstance) -> sending R)
        -> sending R
    {
        let cell = ShardCell(number, in: cells)
        if isSingleLoop { return body(&cell.shard.pointee) }
        cell.lock.pointee.lock()
        defer { cell.lock.pointee.unlock() }
        return body(&cell.shard.pointee)
    }

    /// Calls `body` with each shard that the given loop maintains.
    func forEach(of loop: Int, among loops: Int, _ body: (inout ShardInstance) -> Void) {
        for number in stride(from: loop, to: count, by: loops) { withShard(number) { body(&$0) } }
    }
}

/// All shards of a node and their memory.
struct ShardTable: Sendable {
    /// A handle to the shards for event loops, stored as a plain value to avoid reference counting.
    let access: ShardAccess
    let pool: SharedPool
    /// The memory for the loops' own copies of hot keys.
    let snapshots: SnapshotBudget
    let memories: [StoreMemory]
    let segmentBytes: Int
    private let shape: MemoryShape
    let indexes: IndexRanges
    /// False only if the shards use the previous process's indexes.
    let wereIndexesLost: Bool
    /// The text that an heir must share to use this memory in place.
    let plan: String
    /// The address ranges that all shards share: the segments and their metadata.
    private let ranges: [AddressRange]
    let file: MemoryFile?
    /// The device that takes evicted values, if any.
    let flash: FlashThreads?
    /// True if the previous process had values on flash that this one cannot read.
    let hasLostFlash: Bool

    /// Copies of other nodes' keys may take a twentieth of the memory.
    private static let copyPart = 20

    /// Creates the shards in process memory, or in `file` with any items of the previous process.
    init(
        _ configuration: NodeConfiguration, in file: MemoryFile? = nil, canRestart: Bool = false,
        flash: FlashThreads? = nil,
        inheriting record: HandoverRecord? = nil
    ) throws(NodeError) {
        let shape = MemoryShape(configuration.memory)
        let (limit, shards) = (shape.limitBytes, shape.shards)
        self.shape = shape
        // A near node has no items, and keeps its largest copies as snapshots.
        let least = min(limit / 8, 4 * configuration.itemSizeLimitBytes)
        snapshots = SnapshotBudget(
            limit: configuration.sharesMemory ? limit / 2 : max(least, limit / 32))
        let geometry = shape.geometry
        segmentBytes = geometry.segmentBytes
        (self.file, self.flash) = (file, flash)
        hasLostFlash = flash?.hasLostValues ?? file?.header.hasFlashLog ?? false
        if flash == nil { file?.header.leaveFlashLog() }
        var (segments, infos) = try Self.ranges(shape, file)
        kiln_prefer_huge_pages(
            UnsafeMutableRawPointer(bitPattern: segments.start), UInt(segments.byteCount))
        var slots = SegmentPool(
            limitBytes: limit, geometry: geometry, slotCount: shape.slots(for: limit),
            shardCount: shards, largestItemBytes: configuration.itemSizeLimitBytes,
            pageBytes: MemoryShape.pageBytes)
        slots.reservePercent = configuration.cluster?.resilience.backupReservePercent ?? 0
        var remains: [InheritedSegments] = []
        if let file, file.isWarm {
            let end = file.header.slotEnd
            guard infos.makeUsable(geometry.infoBytes(slotEnd: end)),
                segments.makeUsable(end * geometry.slotBytes)
            else { throw .cannotReserveMemory(bytes: end * geometry.slotBytes) }
            remains = slots.reopen(infos: infos.start, slotEnd: end)
            for free in slots.takeDropped() {
                file.giveBack(free.lowerBound * geometry.slotBytes, free.count * geometry.slotBytes)
            }
            file.saved?.announce(to: &remains)
            file.header.beginLoading(&remains)
            file.reportDiscarded(remains)
        }
        ranges = [segments, infos]
        pool = SharedPool(slots, segments: segments, infos: infos, file: file)
        let secret = file?.header.secret ?? UInt64.random(in: 1...UInt64.max)
        let cells = UnsafeMutableRawPointer.allocate(
            byteCount: shards * ShardCell.bytes, alignment: 128)
        let probes = UnsafeMutablePointer<IndexProbe>.allocate(capacity: shards)
        let inherited = InheritedIndexes.take(from: record, for: remains, shape)
        (wereIndexesLost, plan) = (inherited == nil, shape.plan(for: configuration.memory))
        let indexes = try IndexRanges(
            segments, infos, shape, isInFile: canRestart && UnnamedFile.canPunchHoles,
            inheriting: inherited)
        pool.charge(shards * indexes.leadBytes)
        memories = indexes.memories
        self.indexes = indexes
        // All shards share one budget for copies, because a large hot value may exceed a per-shard
        // budget.
        let copiedBytes = CopiedBytes()
        let copies = RemoteCopies.Budget { copiedBytes.add($0) }
        let patterns = FillPatterns()
        for shard in 0..<shards {
            let settings = StoreConfiguration(
                geometry: geometry, itemSizeLimit: configuration.itemSizeLimitBytes,
                secret: secret, evicts: configuration.evicts, shareBytes: limit / shards,
                shard: shard)
            var memory = memories[shard]
            memory.record = file?.record(of: shard) ?? 0
            var store = Store(
                configuration: settings, memory: memory,
                source: pool.source(shard: shard, indexes))
            store.flashDevice = flash
            if let inherited {
                store.resume(remains[shard], from: inherited.snapshots[shard])
            } else if !remains.isEmpty {
                store.reopen(remains[shard])
            }
            (probes + shard).initialize(to: store.probe)
            var instance = Self.instance(shard, store, configuration, shape, copies)
            instance.fills.misses = MissLeases(patterns, shards: shards)
            let cell = ShardCell(shard, in: cells)
            cell.lock.initialize(to: FutexLock())
            cell.shard.initialize(to: instance)
        }
        access = ShardAccess(
            count: shards, cells: cells, isSingleLoop: configuration.threads == 1,
            probes: UnsafePointer(probes),
            secret: secret)
    }

    /// Returns the address ranges for the segments and their metadata.
    private static func ranges(
        _ shape: MemoryShape, _ file: MemoryFile?
    ) throws(NodeError) -> (segments: AddressRange, infos: AddressRange) {
        if let file { return (file.segments, file.infos) }
        return (
            try AddressRange((shape.mostSlots + 1) * shape.geometry.slotBytes),
            try AddressRange(shape.geometry.infoBytes(slotEnd: shape.mostSlots + 1))
        )
    }

    private static func instance(
        _ shard: Int, _ store: consuming Store, _ configuration: NodeConfiguration,
        _ shape: MemoryShape, _ copies: RemoteCopies.Budget
    ) -> ShardInstance {
        var instance = ShardInstance(
            resuming: store, index: shard, leastCounter: UnsafeSwitches.active.firstCounter)
        instance.checksFences = !UnsafeSwitches.active.contains(.ignoresFences)
        instance.remoteCopies.byteLimit = shape.limitBytes / copyPart
        instance.remoteCopies.budget = copies
        instance.rounds = InvalidationRounds(
            near: NearHolders(
                byteLimit: shape.limitBytes / NearHolders.memoryPart / shape.shards,
                secret: .random(in: 0 ... .max)))
        if configuration.cluster != nil && configuration.fillLimit > 0 {
            // Keys spread evenly over shards, so each shard can enforce its own part of
            // `--fill-limit`.
            instance.fills.shieldLimit = max(1, configuration.fillLimit / shape.shards)
        }
        return instance
    }

    /// Frees all memory, for a host process that continues without the node.
    ///
    /// No thread may use a shard afterwards.
    func release() {
        for shard in 0..<count {
            let cell = ShardCell(shard, in: access.cells)
            cell.lock.deinitialize(count: 1)
            cell.shard.deinitialize(count: 1)
        }
        access.cells.deallocate()
        UnsafeMutablePointer(mutating: access.probes).deinitialize(count: count).deallocate()
        indexes.release()
        for range in ranges { range.release() }
        file?.release()
    }

    /// The highest memory limit that can be set while the node serves.
    var highestLimitBytes: Int { shape.highestLimitBytes }

    /// Changes the memory limit, or returns false if it is above ``highestLimitBytes``.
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

    /// Creates the pages that items and indexes will need next, so that no loop waits for them.
    ///
    /// - Parameter done: The end address of the segments' memory that is prepared so far.
    func prepareMemory(_ done: inout UInt) {
        pool.prepareMemory(&done)
        indexes.makeHugePages()
    }

    var count: Int { access.count }

    /// Returns the number of segments that are as large as a store's segments and runs together.
    func segmentCount(_ store: StoreStatistics) -> Int {
        (store.heldBytes + segmentBytes - 1) / segmentBytes
    }

    /// The address of the segment metadata table.
    var infos: UInt { ranges[1].start }

    func withShard<R: ~Copyable>(_ number: Int, _ body: (inout ShardInstance) -> sending R)
        -> sending R
    {
        access.withShard(number, body)
    }
}

extension ShardAccess: ShardSet {
    @inline(__always)
    func use<Result: Sendable>(_ number: Int, _ body: (inout ShardInstance) -> Result) -> Result {
        withShard(number) { body(&$0) }
    }
}
