// Loads the items that the previous process saved to disk (`--save-to`).
internal import CLinux
internal import Glibc
package import Logging
package import NodeTransport
package import Primitives
package import Storage
internal import Synchronization

/// Loads the items that the previous process saved to disk.
///
/// The file is deleted as soon as it is opened, because later writes make it stale. A thread reads
/// the segments, most read first, while the node serves. Each shard indexes its own segments as
/// they arrive (``Arrival``).
package final class SavedItems: Sendable {
    private struct State {
        /// The segments that each shard has yet to index.
        ///
        /// The queues need no limit of their own, because the segments count toward the memory
        /// limit.
        var waiting: [ArraySlice<(slot: UInt32, count: Int)>]
        /// The shards that accept no more segments.
        var refusing: Set<Int> = []
        var outcome = Arrival.later
        /// The state of the file's first part, which has all backed-up items.
        var reserve = ItemLoading.running
        /// The number of each shard's waiting segments that are from that part, once it is read.
        var reservedCounts: [Int] = []
    }

    /// The reason why loading ended.
    private enum Ending {
        case complete, memoryFull, stopped, damaged
    }

    private let contents: SavedContents
    /// The shape of the memory that receives the items.
    private let shape: LastingShape
    /// The saved shard records, needed only if the geometry or the shard count has changed.
    private let records: SavedRecords?
    private let path: String
    /// The open file; -1 once it is no longer needed.
    private let descriptor: Atomic<Int32>
    private let isStopped = Atomic(false)
    private let state: Mutex<State>

    // MARK: Opening

    /// Opens a saved file and unlinks it.
    package static func open(
        _ path: String, _ shape: LastingShape, isAlone: Bool, _ clocks: MachineClocks,
        into head: UInt, _ logger: Logger
    ) -> (SavedItems, origin: Int64)? {
        // A process that was killed while saving leaves a partial file.
        discard(path + SavedFile.temporarySuffix, logger)
        let descriptor = SavedFile.open(path)
        let code = errno
        if descriptor < 0 && code == ENOENT { return nil }
        do throws(SavedFile.Problem) {
            guard descriptor >= 0 else { throw .system("can't be opened", code: code) }
            guard !SavedFile.isForeign(descriptor) else { throw .refused(.foreign) }
            try remove(path)
            let (contents, records) = try SavedContents.read(
                descriptor, for: shape, isAlone: isAlone, clocks, into: head)
            return (SavedItems(path, descriptor, contents, records, shape), contents.origin)
        } catch {
            if descriptor >= 0 { close(descriptor) }
            logger.notice("the cache starts empty: \(path) \(error.reason)")
            return nil
        }
    }

    /// Opens the file that the previous process has passed on in a restart in place.
    static func open(
        inherited descriptor: Int32, _ shape: LastingShape, isAlone: Bool, _ clocks: MachineClocks,
        into head: UInt, _ logger: Logger
    ) -> (SavedItems, origin: Int64)? {
        let name = "the previous process's file"
        do throws(SavedFile.Problem) {
            let (contents, records) = try SavedContents.read(
                descriptor, for: shape, isAlone: isAlone, clocks, into: head)
            return (SavedItems(name, descriptor, contents, records, shape), contents.origin)
        } catch {
            close(descriptor)
            logger.notice("the cache starts empty: \(name) \(error.reason)")
            return nil
        }
    }

    /// Removes a saved file whose items are stale.
    package static func discard(_ path: String, _ logger: Logger) {
        let descriptor = SavedFile.open(path)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        guard !SavedFile.isForeign(descriptor) else { return }
        do throws(SavedFile.Problem) { try remove(path) } catch {
            logger.warning("\(path) has stale items and \(error.reason): delete it")
        }
    }

    /// Removes a file durably, so that it does not reappear after a power loss.
    private static func remove(_ path: String) throws(SavedFile.Problem) {
        if unlink(path) == 0, SavedFile.synchronizeFolder(of: path) { return }
        let code = errno
        _ = truncate(path, 0)
        throw .system("can't be removed, so the next start would load it again", code: code)
    }

    private init(
        _ path: String, _ descriptor: Int32, _ contents: SavedContents, _ records: SavedRecords?,
        _ shape: LastingShape
    ) {
        (self.contents, self.records, self.shape) = (contents, records, shape)
        self.path = path
        self.descriptor = Atomic(descriptor)
        state = Mutex(State(waiting: Array(repeating: [], count: shape.shardCount)))
    }

    deinit { release() }

    /// Closes the file, which frees its disk space.
    package func release() {
        let open = descriptor.exchange(-1, ordering: .relaxed)
        if open >= 0 { close(open) }
    }

    // MARK: Reading

    /// Tells each shard which segments to expect from disk; call this before opening the shards.
    package func announce(to remains: inout [InheritedSegments]) {
        if records == nil {
            for segment in contents.segments { remains[segment.shard].expect(segment) }
        } else {
            for shard in remains.indices { remains[shard].expectRepackedSegments() }
        }
    }

    /// Makes ``read(into:infos:shard:_:_:)`` return after the current segment.
    package func stopReading() { isStopped.store(true, ordering: .relaxed) }

    /// Reads the segments and queues them for their shards; call this on a separate thread.
    ///
    /// - Parameters:
    ///   - pool: The pool that provides the memory.
    ///   - infos: The address of the table of segment infos.
    ///   - shard: Returns the shard of a key.
    ///   - clock: The node's clock.
    ///   - logger: The node's log.
    package func read(
        into pool: SharedPool, infos: UInt, shard: @escaping (KeyHash) -> Int, _ clock: NodeClock,
        _ logger: Logger
    ) {
        let began = clock.now
        defer { release() }
        let (ending, loaded) =
            if let records { repack(records, pool, infos, shard, clock) } else { copy(pool, infos) }
        // The backed-up items were saved apart, so they stay valid if only the others are damaged.
        let isUsable = ending != .damaged || state.withLock { $0.reserve == .complete }
        endFirstPart(ending == .complete ? .complete : .partial)
        end(isUsable ? .over : .damaged, pool)
        if ending == .damaged, isUsable {
            logger.warning("some items without a backup were not loaded: \(path) is damaged")
        } else if ending == .damaged {
            return logger.notice(
                "the cache starts empty: \(path) \(LastingRefusal.damaged.reason)")
        }
        if ending == .memoryFull {
            logger.warning("some rarely read items were not loaded: the memory is full")
        }
        let all = contents.segments.reduce(0) { $0 + $1.usedBytes }
        let milliseconds = (clock.now.nanoseconds - began.nanoseconds) / 1_000_000
        let progress = "\(loaded >> 20) of \(all >> 20) MiB"
        logger.notice("loaded \(progress) of saved items in \(milliseconds) ms")
    }

    /// Reads each segment straight into slots of the pool.
    private func copy(_ pool: SharedPool, _ infos: UInt) -> (Ending, bytes: Int) {
        forEachSegment { segment, isFirstOrdinary, read in
            if isFirstOrdinary { endFirstPart(.complete) }
            // Stop when memory is full. The remaining segments are colder than those already
            // loaded.
            guard let (slot, start) = pool.acquireMemory(segment.slotCount, shard: segment.shard)
            else { return .memoryFull }
            guard read(start) else {
                pool.release(slot, segment.slotCount, shard: segment.shard)
                return .damaged
            }
            deliver(segment, at: slot, pool, infos)
            return nil
        }
    }

    /// Reads each segment into a buffer and distributes its items over new segments.
    private func repack(
        _ records: SavedRecords, _ pool: SharedPool, _ infos: UInt,
        _ shard: @escaping (KeyHash) -> Int, _ clock: NodeClock
    ) -> (Ending, bytes: Int) {
        if records.lacksFlushes {
            pool.report(.tooManyFlushes)
            endFirstPart(.partial)
        }
        let buffer = UnsafeMutableRawPointer.allocate(
            byteCount: contents.segments.map(\.usedBytes).max() ?? 0, alignment: 8)
        defer { buffer.deallocate() }
        let target = SegmentRepacker.Target(
            shape: shape, shard: shard, acquire: { pool.acquireMemory($0, shard: $1) },
            deliver: { self.deliver($0, at: $1, pool, infos) })
        var repacker = SegmentRepacker(records, to: target)
        defer { repacker.finish() }
        return forEachSegment { segment, isFirstOrdinary, read in
            if isFirstOrdinary {
                repacker.finish()
                endFirstPart(.complete)
            }
            guard read(buffer) else { return .damaged }
            return repacker.add(segment, at: buffer, now: clock.now) ? nil : .memoryFull
        }
    }

    /// Calls `body` with each segment, and stops early if `body` returns a non-nil value.
    ///
    /// `body` also receives true for the first segment after the backed-up items, and a function
    /// that reads the segment into memory. That function returns false if the segment is damaged.
    private func forEachSegment(
        _ body: (SavedSegment, Bool, (UnsafeMutableRawPointer) -> Bool) -> Ending?
    ) -> (Ending, bytes: Int) {
        let descriptor = descriptor.load(ordering: .relaxed)
        var status = stat()
        let isInMemory =
            kiln_is_in_memory(descriptor) != 0 && fstat(descriptor, &status) == 0
            && status.st_nlink == 0
        var done = 0
        let firstOrdinary = contents.segments.count - contents.ordinaryCount
        for (number, (segment, sum)) in zip(contents.segments, contents.sums).enumerated() {
            if isStopped.load(ordering: .relaxed) { return (.stopped, done) }
            let place = contents.start + done
            let ending = body(segment, number == firstOrdinary) { start in
                let bytes = UnsafeMutableRawBufferPointer(start: start, count: segment.usedBytes)
                return SavedFile.read(descriptor, bytes, at: place)
                    && SavedFile.sum(UnsafeRawBufferPointer(bytes)) == sum
            }
            if let ending { return (ending, done) }
            done += segment.usedBytes
            // Free what has been read, so that the items never take memory twice.
            let first = place & ~(SavedFile.pageBytes - 1)
            if isInMemory { _ = kiln_remove(descriptor, first, contents.start + done - first) }
        }
        return (.complete, done)
    }

    /// Queues a segment for its shard, or frees it if the shard accepts no more.
    private func deliver(
        _ segment: SavedSegment, at slot: UInt32, _ pool: SharedPool, _ infos: UInt
    ) {
        segment.enter(at: slot, infos: infos)
        let isQueued = state.withLock { state in
            if state.refusing.contains(segment.shard) { return false }
            state.waiting[segment.shard].append((slot, segment.slotCount))
            return true
        }
        if !isQueued { pool.release(slot, segment.slotCount, shard: segment.shard) }
    }

    /// Records that no more backed-up items will be read, unless that is known already.
    private func endFirstPart(_ result: ItemLoading) {
        state.withLock { state in
            guard state.reserve == .running else { return }
            (state.reserve, state.reservedCounts) = (result, state.waiting.map(\.count))
        }
    }

    private func end(_ outcome: Arrival, _ pool: SharedPool) {
        let left = state.withLock { state in
            state.outcome = outcome
            guard outcome == .damaged else { return [ArraySlice<(slot: UInt32, count: Int)>]() }
            defer { state.waiting = Array(repeating: [], count: state.waiting.count) }
            return state.waiting
        }
        for (shard, segments) in left.enumerated() {
            for (slot, count) in segments { pool.release(slot, count, shard: shard) }
        }
    }

    // MARK: For the shards

    /// Returns the next segment for a shard to index.
    package func next(for shard: Int) -> Arrival {
        state.withLock { state in
            guard !state.waiting[shard].isEmpty else { return state.outcome }
            if state.reserve != .running { state.reservedCounts[shard] -= 1 }
            return .segment(state.waiting[shard].removeFirst().slot)
        }
    }

    /// Returns whether a shard has taken all segments that may have backed-up items.
    package func reserve(of shard: Int) -> ItemLoading {
        state.withLock {
            $0.reserve != .running && $0.reservedCounts[shard] <= 0 ? $0.reserve : .running
        }
    }

    /// Stops queuing segments for a shard, and returns those already queued.
    package func refuse(for shard: Int) -> [(slot: UInt32, count: Int)] {
        state.withLock { state in
            state.refusing.insert(shard)
            defer { state.waiting[shard] = [] }
            return Array(state.waiting[shard])
        }
    }
}
