// A file that holds the segments of all shards, so that items survive a restart (`--memory-file`).
internal import CLinux
internal import Glibc
package import Logging
package import NodeTransport
internal import Platform
internal import Primitives
package import Storage
internal import Synchronization

/// The segment memory of a node that keeps its items across restarts.
///
/// It is a mapped file: one that is locked against other nodes, or one without a name that only a
/// restart in place passes on. Where the system allows no such file, it is process memory, which
/// can still be saved to disk. The file is sparse and as long as the segments' address range. Space
/// is allocated before it is written, because writing to a hole on a full file system raises
/// SIGBUS.
package final class MemoryFile: Sendable {
    /// The reason why the file can't be used, in which case the cache uses ordinary memory.
    private enum Problem: Error {
        case system(String, code: Int32)
        case noManager
        case noFile
        case foreign

        var reason: String {
            switch self {
            case .system(let what, let code): "\(what) (\(systemText(code)))"
            case .noManager: "this process was not started by systemd"
            case .noFile: "it is not a regular file"
            case .foreign: "it was not written by Kiln and is left unchanged"
            }
        }
    }

    package let path: String
    /// True if the memory holds items of the previous process, or will load them.
    private let warmFlag = Atomic(false)
    /// True if the memory is that of a process that did not stop in order.
    private let crashFlag = Atomic(false)
    package var followsCrash: Bool { crashFlag.load(ordering: .relaxed) }
    /// The reason why `--after-outage` has discarded the previous process's items, and the time.
    package let loss = Mutex<(text: String, unixSeconds: Int64)?>(nil)
    /// True once the log says that memory could not be returned.
    private let hasWarnedOfGrowth = Atomic(false)
    package var isWarm: Bool { warmFlag.load(ordering: .relaxed) }
    /// The node's clock, which continues from the previous process after a warm start.
    package let clock: NodeClock
    let shape: LastingShape
    /// The open file; nil for process memory.
    package let descriptor: Int32?
    let range: AddressRange
    private let savedItems: SavedItems?
    /// The lock of the `--save-to` file; nil if items are not saved.
    package let saveLock: SaveLock?
    /// The node's log.
    let logger: Logger

    /// The items that the previous process saved to disk, if they are to be loaded.
    package var saved: SavedItems? { isWarm ? savedItems : nil }

    /// True if a restart in place can pass the items on, in their file or as a copy.
    package var canBePassedOn: Bool { descriptor != nil || !UnnamedFile.canPunchHoles }

    /// The header at the start of the memory.
    package var header: LastingHeader { LastingHeader(at: range.start) }

    /// The bytes of the header and the shards' records.
    package var head: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: UnsafeRawPointer(bitPattern: range.start), count: shape.infos)
    }

    /// Returns the address of a shard's record.
    package func record(of shard: Int) -> UInt {
        range.start + UInt(LastingShape.record(of: shard))
    }

    /// The address range of the table that holds each segment's metadata.
    package var infos: AddressRange {
        range.part(shape.infos, shape.segments - shape.infos, of: descriptor)
    }

    /// The segments, whose space is allocated one by one with ``allocate(_:_:)``.
    package var segments: AddressRange {
        range.part(shape.segments, shape.byteCount - shape.segments, of: nil)
    }

    // MARK: Opening

    /// The number of attempts to lock the file, and the pause between them.
    ///
    /// Retries are needed because the previous process may still be exiting.
    private static let (lockTries, lockMicroseconds) = (200, useconds_t(10_000))

    /// Opens the memory file, or reserves process memory if items are only saved to disk.
    ///
    /// With `canRestart`, a file without a name is used instead of process memory.
    ///
    /// - Returns: nil if items will not survive a restart; this is logged if it is unintended.
    /// - Throws: ``NodeError`` if another node uses the memory file or the `--save-to` path.
    package static func open(
        _ settings: MemorySettings, _ manager: ServiceManager?, _ logger: Logger,
        canRestart: Bool = false, inheriting inherited: InheritedMemory? = nil
    ) throws(NodeError) -> MemoryFile? {
        // Take the lock first, because the previous process may still be saving its items.
        var lock: SaveLock?
        if let path = settings.saveFile {
            lock = try SaveLock.acquire(for: path, stopSeconds: settings.stopSeconds, logger)
        }
        if case .kept(let descriptor) = inherited {
            let path = settings.memoryFile ?? processMemoryName
            do throws(Problem) {
                let file = try MemoryFile(path, descriptor, settings, lock, inherited, logger)
                manager?.closeKeptMemory()
                return file
            } catch {
                logger.warning("the items are lost: cannot use \(path) because \(error.reason)")
                close(descriptor)
            }
        }
        // If systemd kept items but is no longer the configured store, those items will go stale.
        if settings.memoryFile != ServiceManager.name { manager?.releaseMemory(logger) }
        if let path = settings.memoryFile,
            let file = try open(path, settings, manager, lock, inherited, logger)
        {
            return file
        }
        guard settings.saveFile != nil || canRestart else { return nil }
        let path = settings.saveFile ?? processMemoryName
        let unnamed = canRestart ? createUnnamed(settings, logger) : nil
        do throws(Problem) {
            return try MemoryFile(path, unnamed, settings, lock, inherited, logger)
        } catch { throw .cannotReserveMemory(bytes: settings.limitBytes) }
    }

    /// Creates an empty file that may grow to the memory's length; nil after a warning.
    private static func createUnnamed(_ settings: MemorySettings, _ logger: Logger) -> Int32? {
        guard UnnamedFile.canPunchHoles else {
            logger.warning(
                """
                `kiln restart` will copy the items, which takes longer: this system cannot free \
                parts of a file in memory, so they are kept in process memory
                """)
            return nil
        }
        let file = UnnamedFile.create("kiln-memory", bytes: MemoryShape(settings).lasting.byteCount)
        if file >= 0, ftruncate(file, 0) == 0 { return file }
        let reason = Problem.system("a file in memory can't be created", code: errno).reason
        logger.warning("`kiln restart` is not possible: \(reason)")
        if file >= 0 { close(file) }
        return nil
    }

    /// The name in log lines of memory that has no path.
    private static let processMemoryName = "the previous process's memory"

    private static func open(
        _ path: String, _ settings: MemorySettings, _ manager: ServiceManager?,
        _ lock: SaveLock?, _ inherited: InheritedMemory?, _ logger: Logger
    ) throws(NodeError) -> MemoryFile? {
        let isKept = path == ServiceManager.name
        let descriptor =
            isKept
            ? manager?.keptMemory() ?? -1
            : Glibc.open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        let code = errno
        if descriptor >= 0, !isLocked(descriptor) {
            close(descriptor)
            throw .memoryFileInUse(path: path)
        }
        do throws(Problem) {
            if isKept && manager == nil { throw .noManager }
            guard descriptor >= 0 else { throw .system("it can't be opened", code: code) }
            return try MemoryFile(path, descriptor, settings, lock, inherited, logger)
        } catch {
            logger.warning(
                "items won't survive a restart: cannot use \(path) because \(error.reason)")
            guard descriptor >= 0 else { return nil }
            // Empty the file, because it will miss this process's writes and so become stale.
            if isOwn(descriptor), ftruncate(descriptor, 0) != 0 {
                logger.warning("\(path) has stale items and could not be emptied: delete it")
            }
            close(descriptor)
            return nil
        }
    }

    private static func isLocked(_ descriptor: Int32) -> Bool {
        for _ in 0..<lockTries {
            if flock(descriptor, LOCK_EX | LOCK_NB) == 0 { return true }
            usleep(lockMicroseconds)
        }
        return false
    }

    private init(
        _ path: String, _ descriptor: Int32?, _ settings: MemorySettings, _ lock: SaveLock?,
        _ inherited: InheritedMemory?, _ logger: Logger
    ) throws(Problem) {
        let (shape, isAlone) = (
            MemoryShape(settings).lasting, settings.isAlone
        )
        (self.path, self.descriptor, self.shape) = (path, descriptor, shape)
        (saveLock, self.logger) = (lock, logger)
        let formerLayout = descriptor.flatMap(Self.layout)
        var length = 0
        if let descriptor { length = try Self.prepare(descriptor, shape) }
        do throws(NodeError) {
            if let descriptor {
                range = try AddressRange(shape.byteCount, usable: shape.infos, of: descriptor)
            } else {
                range = try AddressRange(shape.infos, most: shape.byteCount, hasHugePages: true)
            }
        } catch { throw .system("it can't be mapped", code: errno) }
        let (header, machine) = (LastingHeader(at: range.start), NodeClock.machine)
        var refusal = length != 0 && length != shape.byteCount ? LastingRefusal.otherShape : nil
        if refusal != nil, let formerLayout, !LastingHeader.usableLayouts.contains(formerLayout) {
            refusal = .otherLayout(formerLayout)
        }
        if length == shape.byteCount, !header.isNew {
            do throws(LastingRefusal) {
                // After a restart in place, only what was passed on is current.
                if case .saved = inherited { throw .outdated }
                if inherited != nil { header.limitBytes = shape.limitBytes }
                let isVolatile = descriptor.map { kiln_is_in_memory($0) != 0 } ?? false
                let origin = try header.validate(
                    shape, isAlone: isAlone, isVolatile: isVolatile, machine)
                if header.isMarked, let descriptor,
                    CopyMark.place(on: descriptor, after: shape.byteCount) == .added
                {
                    throw .copiedWhileInUse
                }
                try header.checkIsNewest(saved: settings.saveFile.flatMap(SavedFile.lastUse))
                header.resume(since: origin, machine)
                clock = NodeClock(origin: origin)
                savedItems = nil
                warmFlag.store(true, ordering: .relaxed)
                crashFlag.store(header.isServing, ordering: .relaxed)
                // Delete the `--save-to` file, because the memory file is at least as recent.
                if let path = settings.saveFile {
                    SavedItems.discard(path, logger)
                    SavedItems.discard(path + SavedFile.temporarySuffix, logger)
                }
                markInUse()
                return
            } catch { refusal = error }
            try Self.empty(descriptor, range, shape)
        }
        if let (items, origin) = Self.savedItems(inherited, settings, shape, range, logger) {
            header.takeOver(shape, since: origin, machine)
            clock = NodeClock(origin: origin)
            savedItems = items
            warmFlag.store(true, ordering: .relaxed)
            if let refusal, inherited == nil {
                logger.notice("loading the saved items: \(path) \(refusal.reason)")
            }
            markInUse()
            return
        }
        if let refusal {
            logger.notice("the cache starts empty: \(path) \(refusal.reason)")
        } else if lock?.followsCrash == true {
            logger.notice("the cache starts empty: the previous process ended without saving")
        }
        (clock, savedItems) = (NodeClock(), nil)
        header.begin(
            shape, secret: UInt64.random(in: 1...UInt64.max), origin: clock.origin, machine)
        markInUse()
    }

    /// Opens the items that the previous process has passed on or saved to disk, if any.
    private static func savedItems(
        _ inherited: InheritedMemory?, _ settings: MemorySettings, _ shape: LastingShape,
        _ range: AddressRange, _ logger: Logger
    ) -> (SavedItems, origin: Int64)? {
        let (isAlone, machine) = (settings.isAlone, NodeClock.machine)
        guard let inherited else {
            return settings.saveFile.flatMap {
                SavedItems.open($0, shape, isAlone: isAlone, machine, into: range.start, logger)
            }
        }
        if let path = settings.saveFile { SavedItems.discard(path, logger) }
        guard case .saved(let file?) = inherited else { return nil }
        return SavedItems.open(
            inherited: file, shape, isAlone: isAlone, machine, into: range.start, logger)
    }

    /// Marks the file so that a copy made from now on can be distinguished from the original.
    private func markInUse() {
        var status = stat()
        // A file without a name has no copies.
        guard let descriptor, fstat(descriptor, &status) == 0, status.st_nlink > 0 else {
            header.isMarked = false
            return
        }
        header.isMarked = CopyMark.ensure(on: descriptor, after: shape.byteCount)
    }

    /// Prepares a file for mapping.
    ///
    /// - Returns: The file's previous length, which is 0 for a new file.
    private static func prepare(_ descriptor: Int32, _ shape: LastingShape) throws(Problem) -> Int {
        var status = stat()
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            throw .noFile
        }
        let length = Int(status.st_size)
        guard length == 0 || isOwn(descriptor) else { throw .foreign }
        // The file contains all values, so only its owner may read it.
        guard fchmod(descriptor, 0o600) == 0 else {
            throw .system("its mode can't be changed", code: errno)
        }
        guard length == shape.byteCount else {
            guard UnnamedFile.allowsLength(shape.byteCount) else {
                let size = "\((shape.byteCount >> 30) + 1) GiB"
                throw .system("its sparse length of \(size) exceeds ulimit -f", code: EFBIG)
            }
            try begin(descriptor, shape)
            return length
        }
        try makeRoom(descriptor, shape)
        return length
    }

    /// Returns true if Kiln created the file; other files are never modified.
    private static func isOwn(_ descriptor: Int32) -> Bool {
        var first: UInt64 = 0
        return pread(descriptor, &first, 8, 0) == 8 && first == LastingHeader.magic
    }

    /// Returns the layout version in a file's header; nil if it has none.
    private static func layout(_ descriptor: Int32) -> UInt64? {
        var layout: UInt64 = 0
        return pread(descriptor, &layout, 8, 8) == 8 && layout != 0 ? layout : nil
    }

    /// Zeroes the memory, except for a file's magic number.
    private static func empty(
        _ file: Int32?, _ range: AddressRange, _ shape: LastingShape
    ) throws(Problem) {
        if let file { return try begin(file, shape) }
        AddressRange.zero(range.start, shape.infos, isShared: false)
    }

    private static func begin(_ file: Int32, _ shape: LastingShape) throws(Problem) {
        // Write the magic number first, so that Kiln still recognizes the file after a crash.
        var mark = LastingHeader.magic
        guard ftruncate(file, 0) == 0, pwrite(file, &mark, 8, 0) == 8,
            ftruncate(file, off_t(shape.byteCount)) == 0
        else { throw .system("it can't be initialized", code: errno) }
        try makeRoom(file, shape)
    }

    /// Allocates space for the header and the shards' records.
    private static func makeRoom(_ file: Int32, _ shape: LastingShape) throws(Problem) {
        let code = kiln_allocate(file, 0, shape.infos)
        guard code == 0 else { throw .system("there is no space", code: code) }
    }

    /// Returns the boot ID of the process whose items this cluster node inherits.
    ///
    /// If the items do not belong to `cluster`, they are discarded and the result is 0.
    package func heritage(in cluster: UInt64, _ logger: Logger) -> UInt64 {
        if isWarm, let predecessor = header.predecessor(in: cluster) { return predecessor }
        discardItems(because: "\(path) is not from this cluster", logger)
        header.markAsClustered()
        return 0
    }

    /// Discards the previous process's items, which missed the writes that clients have dropped.
    package func discardItems(because reason: String) {
        guard isWarm else { return }
        discardItems(because: reason, logger)
        let seconds = clock.reading.unixSeconds
        loss.withLock { $0 = ("this node started empty, because \(reason)", seconds) }
    }

    private func discardItems(because reason: String, _ logger: Logger) {
        guard isWarm else { return }
        logger.notice("the cache starts empty: \(reason)")
        warmFlag.store(false, ordering: .relaxed)
        savedItems?.release()
        let (secret, machine) = (header.secret, NodeClock.machine)
        do throws(Problem) { try Self.empty(descriptor, range, shape) } catch {
            preconditionFailure("\(path) can't be emptied: \(error.reason)")
        }
        header.begin(shape, secret: secret, origin: clock.origin, machine)
        markInUse()
    }

    /// The number of the last cluster-wide flush that every shard has recorded; 0 on a cold start.
    ///
    /// Read this before the shards are opened.
    package var knownFlush: UInt64 { isWarm ? shape.knownFlush(in: range.start) : 0 }

    /// Logs the items that are lost because the previous process had not loaded them yet.
    package func reportDiscarded(_ remains: [InheritedSegments]) {
        let count = remains.reduce(0) { $0 + $1.discardedItems }
        guard count > 0 else { return }
        logger.warning("\(count) items are lost: the previous process ended before it loaded them")
    }

    // MARK: Using the memory

    /// Allocates file space for part of the segments, and returns false if there is none.
    package func allocate(_ offset: Int, _ count: Int) -> Bool {
        guard let descriptor else { return true }
        return kiln_allocate(descriptor, shape.segments + offset, count) == 0
    }

    /// The bytes available for segments and their metadata, both allocated and still free on disk.
    ///
    /// It is nil without a file, or if the file system has no size limit.
    var capacityBytes: Int? {
        var status = stat()
        guard let descriptor, let free = SavedFile.freeBytes(descriptor),
            fstat(descriptor, &status) == 0
        else { return nil }
        return Int(status.st_blocks) * 512 + free - shape.infos - CopyMark.byteCount
    }

    /// Returns part of the segments' memory to the system, and warns once if that fails.
    package func giveBack(_ offset: Int, _ count: Int) {
        let start = UnsafeMutableRawPointer(bitPattern: range.start + UInt(shape.segments + offset))
        let result =
            descriptor.map { kiln_remove($0, shape.segments + offset, count) }
            ?? madvise(start, count, MADV_DONTNEED)
        guard result != 0, count > 0, case let code = errno,
            !hasWarnedOfGrowth.exchange(true, ordering: .relaxed)
        else { return }
        let place = descriptor == nil ? "memory" : "parts of \(path)"
        logger.warning(
            """
            cannot free \(place) (\(systemText(code))): with values of very different sizes, \
            the items may take up to \(MemoryShape.slotFactor) times the memory limit
            """)
    }

    /// Records the current time in the header; called a few times a second.
    package func recordLastUse() { header.recordTime(NodeClock.machine) }

    /// Records that clients are served from now on, and so would drop writes after a crash.
    package func markServing() { header.isServing = true }

    /// Records a graceful stop, so that a copy of the now unchanging file is accepted later.
    package func markStopped() {
        header.isServing = false
        header.isMarked = false
        saveLock?.release()
    }

    /// Unmaps and unlocks the file; its memory must not be accessed afterwards.
    package func release() {
        range.release()
        saveLock?.release()
        if let descriptor { close(descriptor) }
    }
}

extension LastingRefusal {
    /// The reason, worded to follow the file's path in a log line.
    package var reason: String {
        switch self {
        case .foreign: "was not written by Kiln"
        case .otherLayout(let layout): "was written by another release (layout \(layout))"
        case .damaged: "is damaged"
        case .otherNode: "was written by a cluster node"
        case .otherShape: "was created with a different value of -m, -t or -I"
        case .machineRestarted: "may lack recent changes: the machine has rebooted"
        case .dateWentBack: "has a timestamp in the future"
        case .outdated: "is older than the saved items"
        case .unknownBoot:
            "may predate a reboot: /proc/sys/kernel/random/boot_id could not be read"
        case .copiedWhileInUse: "is a copy made while its node was running"
        }
    }
}

// MARK: Restarts in place

// Passes the items to the next process in a restart in place.

/// The items that the previous process has passed on in a restart in place.
package enum InheritedMemory {
    /// A memory file, which is used in place.
    case kept(Int32)
    /// A file in the form of `--save-to`; nil if the items were lost.
    case saved(Int32?)
}

extension MemoryFile {
    /// Writes the items to a new file without a name, in the form of `--save-to`.
    ///
    /// Each segment's memory is freed once it is written, so this memory is unusable afterwards.
    ///
    /// - Returns: The file, or nil after a warning.
    package func convert(
        _ segments: [(segment: SavedSegment, slot: Int)], from pool: SharedPool
    ) -> Int32? {
        let bytes = segments.reduce(head.count + SavedFile.pageBytes) {
            $0 + $1.segment.usedBytes + SavedFile.entryBytes
        }
        let file = UnnamedFile.create("kiln-items", bytes: bytes)
        let code = errno
        defer { header.retire() }
        do throws(SavedFile.Problem) {
            guard file >= 0 else { throw .system("can't be created", code: code) }
            let never = Instant(nanoseconds: .max)
            try write(ItemsToSave(segments, in: pool, nil), to: file, until: never) {
                // A crash must not leave a memory file that looks valid.
                header.retire()
                giveBackPages(of: $0, at: $1)
            }
            return file
        } catch {
            if file >= 0 { close(file) }
            logger.warning("the items are lost: the file for the next process \(error.reason)")
            return nil
        }
    }

    /// Frees the pages that a segment shares with no other.
    private func giveBackPages(of segment: SavedSegment, at slot: Int) {
        let (size, mask) = (shape.geometry.slotBytes, MemoryShape.pageBytes - 1)
        let (start, end) = ((slot * size + mask) & ~mask, (slot + segment.slotCount) * size & ~mask)
        if start < end { giveBack(start, end - start) }
    }
}
