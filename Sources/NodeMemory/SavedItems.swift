// Items that a former process has saved to a disk (`--save-to`), on their way back into memory.
internal import Glibc
package import Logging
package import NodeTransport
internal import Primitives
package import Storage
internal import Synchronization

/// The items in a file that is gone already: it may be read once, as clients change them from now
/// on.
///
/// A thread reads the segments, the most read first, while the node serves; each shard looks
/// through its own as they come (``Arrival``).
package final class SavedItems: Sendable {
    private struct State {
        /// For each shard, the segments that it has not taken yet: there are no more than memory
        /// has room for.
        var waiting: [[(slot: UInt32, count: Int)]]
        /// Shards that want no more.
        var refusing: Set<Int> = []
        var outcome = Arrival.later
    }

    /// The segments in the order in which they come.
    package let segments: [SavedSegment]
    private let sums: [UInt64]
    private let path: String
    /// The open file; -1 once nothing of it is needed any more.
    private let descriptor: Atomic<Int32>
    /// The place of the first segment.
    private let start: Int
    private let headSum: UInt64
    private let state: Mutex<State>

    // MARK: Opening

    /// Opens the file, and removes it.
    ///
    /// - Parameters:
    ///   - path: Where it is.
    ///   - shape: The memory that the items go to.
    ///   - isAlone: True if the node is.
    ///   - clocks: The time.
    ///   - head: Receives header and records; reads as zero before.
    ///   - logger: Hears why the cache begins empty, where there is a file.
    /// - Returns: The items, and the reading of the machine's clock at which the node's was 0; nil
    ///   without any.
    package static func take(
        _ path: String, _ shape: LastingShape, isAlone: Bool, _ clocks: MachineClocks,
        into head: UInt, _ logger: Logger
    ) -> (SavedItems, origin: Int64)? {
        if access(SavedFile.folder(of: path), W_OK | X_OK) != 0 {
            let reason = NodeError.text(errno)
            logger.warning("items will not be saved: \(path) can't be made (\(reason))")
        }
        // A process that was ended meanwhile has left half of it.
        discard(path + SavedFile.temporarySuffix, logger)
        let descriptor = SavedFile.open(path)
        let code = errno
        if descriptor < 0 && code == ENOENT { return nil }
        var items: SavedItems?
        do throws(SavedFile.Problem) {
            guard descriptor >= 0 else { throw .system("can't be opened", code: code) }
            guard !SavedFile.isForeign(descriptor) else { throw .refused(.foreign) }
            try remove(path)
            let opened = try SavedItems(path, descriptor, shape)
            items = opened
            let origin = try opened.readHead(
                descriptor, shape, isAlone: isAlone, clocks, into: head)
            return (opened, origin)
        } catch {
            if items == nil && descriptor >= 0 { close(descriptor) }
            logger.notice("the cache begins empty: \(path) \(error.reason)")
            return nil
        }
    }

    /// Removes a file whose items are old.
    package static func discard(_ path: String, _ logger: Logger) {
        let descriptor = SavedFile.open(path)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        guard !SavedFile.isForeign(descriptor) else { return }
        do throws(SavedFile.Problem) { try remove(path) } catch {
            logger.warning("\(path) has old items, and \(error.reason): delete it")
        }
    }

    /// Sees to it that no later process finds the file, also after a crash of the machine.
    private static func remove(_ path: String) throws(SavedFile.Problem) {
        if unlink(path) == 0, SavedFile.synchronizeFolder(of: path) { return }
        let code = errno
        _ = truncate(path, 0)
        throw .system("can't be removed, and would be read again", code: code)
    }

    private init(
        _ path: String, _ descriptor: Int32, _ shape: LastingShape
    ) throws(SavedFile.Problem) {
        var words = [UInt64](repeating: 0, count: 8)
        let isRead = words.withUnsafeMutableBytes { SavedFile.read(descriptor, $0, at: 0) }
        func word(_ word: SavedFile.Word) -> UInt64 { words[word.rawValue] }
        let sum = words.withUnsafeBytes {
            SavedFile.sum(UnsafeRawBufferPointer(rebasing: $0.dropLast(8)))
        }
        guard isRead else { throw .refused(.damaged) }
        // Another layout may have its sum elsewhere.
        guard word(.layout) == LastingHeader.layout else {
            throw .refused(.otherLayout(word(.layout)))
        }
        guard word(.ownSum) == sum, word(.count) <= word(.listLimit),
            word(.listLimit) <= UInt64(SavedFile.mostSegments)
        else { throw .refused(.damaged) }
        guard word(.headBytes) == UInt64(shape.infos) else { throw .refused(.otherShape) }
        let file = SavedFile(headBytes: shape.infos, listLimit: Int(word(.listLimit)))
        // The sum of the list is compared before anything of it is believed.
        var list = [UInt8](repeating: 0, count: Int(word(.count)) * SavedFile.entryBytes)
        var (segments, sums) = ([SavedSegment](), [UInt64]())
        let isWhole = list.withUnsafeMutableBytes { list in
            guard SavedFile.read(descriptor, list, at: file.list),
                SavedFile.sum(UnsafeRawBufferPointer(list)) == word(.listSum)
            else { return false }
            for place in stride(from: 0, to: list.count, by: SavedFile.entryBytes) {
                guard let entry = list.baseAddress.map({ $0 + place }),
                    let segment = SavedSegment(
                        at: entry, shardCount: shape.shardCount, segmentBytes: shape.segmentBytes,
                        slotLimit: shape.slotCount)
                else { return false }
                segments.append(segment)
                sums.append(
                    entry.load(fromByteOffset: SavedSegment.infoBytes, as: UInt64.self))
            }
            return true
        }
        guard isWhole else { throw .refused(.damaged) }
        (self.segments, self.sums) = (segments, sums)
        (start, headSum) = (file.segments, word(.headSum))
        self.path = path
        self.descriptor = Atomic(descriptor)
        state = Mutex(State(waiting: Array(repeating: [], count: shape.shardCount)))
    }

    deinit { release() }

    /// Lets the file go: the disk has its room back.
    package func release() {
        let open = descriptor.exchange(-1, ordering: .relaxed)
        if open >= 0 { close(open) }
    }

    /// Reads header and records, judges them, and puts them where they belong.
    private func readHead(
        _ descriptor: Int32, _ shape: LastingShape, isAlone: Bool, _ clocks: MachineClocks,
        into target: UInt
    ) throws(SavedFile.Problem) -> Int64 {
        var words = [UInt64](repeating: 0, count: shape.infos / 8)
        let isWhole = words.withUnsafeMutableBytes {
            SavedFile.read(descriptor, $0, at: SavedFile.pageBytes)
                && SavedFile.sum(UnsafeRawBufferPointer($0)) == headSum
        }
        guard isWhole else { throw .refused(.damaged) }
        let judgement = words.withUnsafeMutableBytes { bytes -> Result<Int64, LastingRefusal> in
            guard let start = bytes.baseAddress,
                let target = UnsafeMutableRawPointer(bitPattern: target)
            else { return .failure(.damaged) }
            let header = LastingHeader(at: UInt(bitPattern: start))
            do throws(LastingRefusal) {
                let origin = try header.judge(shape, isAlone: isAlone, isCopy: true, clocks)
                Self.copyWritten(UnsafeRawBufferPointer(bytes), to: target)
                return .success(origin)
            } catch { return .failure(error) }
        }
        switch judgement {
        case .success(let origin): return origin
        case .failure(let refusal): throw .refused(refusal)
        }
    }

    /// Copies all pages but those of zeros, which stay memory that nobody has touched.
    private static func copyWritten(
        _ bytes: UnsafeRawBufferPointer, to target: UnsafeMutableRawPointer
    ) {
        for place in stride(from: 0, to: bytes.count, by: SavedFile.pageBytes) {
            let page = UnsafeRawBufferPointer(
                rebasing: bytes[place..<min(place + SavedFile.pageBytes, bytes.count)])
            guard page.contains(where: { $0 != 0 }), let start = page.baseAddress else { continue }
            (target + place).copyMemory(from: start, byteCount: page.count)
        }
    }

    // MARK: Reading

    /// Reads the segments, on a thread of its own.
    ///
    /// - Parameters:
    ///   - pool: Where they go.
    ///   - infos: The address of the table of segments' infos.
    ///   - clock: Tells how long it took.
    ///   - logger: Hears of that, and of a damaged file.
    ///   - isStopping: Returns true once nobody needs them any more.
    package func read(
        into pool: SharedPool, infos: UInt, _ clock: NodeClock, _ logger: Logger,
        until isStopping: () -> Bool
    ) {
        let began = clock.now
        let descriptor = descriptor.load(ordering: .relaxed)
        defer { release() }
        var (place, outcome) = (start, Arrival.over)
        for (segment, sum) in zip(segments, sums) {
            if isStopping() { break }
            // What comes now is read less than all that is there.
            guard let slot = pool.acquire(segment.slotCount, shard: segment.shard) else { break }
            let bytes = UnsafeMutableRawBufferPointer(
                start: UnsafeMutableRawPointer(bitPattern: pool.address(of: Int(slot))),
                count: segment.usedBytes)
            let isWhole =
                SavedFile.read(descriptor, bytes, at: place)
                && SavedFile.sum(UnsafeRawBufferPointer(bytes)) == sum
            if isWhole { segment.enter(at: slot, infos: infos) }
            if !isWhole || !add(slot, segment) {
                pool.release(slot, segment.slotCount, shard: segment.shard)
            }
            guard isWhole else {
                outcome = .damaged
                break
            }
            place += segment.usedBytes
        }
        end(outcome, pool)
        guard outcome == .over else {
            return logger.notice(
                "the cache begins empty: \(path) \(LastingRefusal.damaged.reason)")
        }
        let all = segments.reduce(0) { $0 + $1.usedBytes }
        let milliseconds = (clock.now.nanoseconds - began.nanoseconds) / 1_000_000
        let progress = "\((place - start) >> 20) of \(all >> 20) MiB"
        logger.notice("\(progress) of items are back after \(milliseconds) ms")
    }

    /// Leaves a segment for its shard; false where that wants no more.
    private func add(_ slot: UInt32, _ segment: SavedSegment) -> Bool {
        state.withLock { state in
            if state.refusing.contains(segment.shard) { return false }
            state.waiting[segment.shard].append((slot, segment.slotCount))
            return true
        }
    }

    private func end(_ outcome: Arrival, _ pool: SharedPool) {
        let left = state.withLock { state in
            state.outcome = outcome
            guard outcome == .damaged else { return [[(slot: UInt32, count: Int)]]() }
            defer { state.waiting = Array(repeating: [], count: state.waiting.count) }
            return state.waiting
        }
        for (shard, segments) in left.enumerated() {
            for (slot, count) in segments { pool.release(slot, count, shard: shard) }
        }
    }

    // MARK: For the shards

    /// Returns the next segment that a shard has to look through.
    package func next(for shard: Int) -> Arrival {
        state.withLock { state in
            guard !state.waiting[shard].isEmpty else { return state.outcome }
            return .segment(state.waiting[shard].removeFirst().slot)
        }
    }

    /// Ends the segments of a shard that wants no more, and returns those that have come.
    package func refuse(for shard: Int) -> [(slot: UInt32, count: Int)] {
        state.withLock { state in
            state.refusing.insert(shard)
            defer { state.waiting[shard] = [] }
            return state.waiting[shard]
        }
    }
}
