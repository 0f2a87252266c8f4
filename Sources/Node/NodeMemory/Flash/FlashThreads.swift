// The threads that write and read a node's flash file, so that no event loop waits for it.
internal import Glibc
package import Logging
package import NodeTransport
internal import Platform
internal import Primitives
package import Storage
internal import Synchronization

/// A node's flash device: one thread writes the log, one reads values, and one moves them.
package final class FlashThreads: FlashDevice {
    /// The reads that wait, oldest first, and the time at which the oldest of the others began.
    private struct Reads {
        var queue: ArraySlice<QueuedFlashRead> = []
        var begun: Instant?

        func isStalled(at now: Instant) -> Bool {
            begun.map { $0 + FlashRead.timeout < now } ?? false
        }
    }

    /// The number of reads that may wait for the reader.
    private static let queueLimit = 16_384
    /// The time without a whole piece after which the rest of the buffer is written.
    private static let idleMilliseconds: Int32 = 200
    /// The longest time for which a stopping node waits for the buffer to be written.
    private static let closingTime = Duration.seconds(2)
    /// The time between two log lines about one problem, for which status shows it too.
    private static let problemTime = Duration.seconds(60)

    let file: FlashFile
    let memory: MemoryFile
    private let logger: Logger
    let buffer: Mutex<FlashBuffer>
    private let reads = Mutex(Reads())
    let counts = Mutex(FlashStatistics())
    private let problems = Mutex<[String: Instant]>([:])
    /// The batches that wait to be moved, of which each shard has at most one.
    let batches = Mutex<[[FlashRead]]>([])
    private let (writer, reader): (Wakeup, Wakeup)
    let mover: Wakeup
    /// True if reads were added since the reader was last woken.
    private let hasNewReads = Atomic(false)
    /// True once the node has begun to stop.
    private let isStopping = Atomic(false)
    /// The position up to which the writer must write even small pieces.
    private let closed = Atomic<UInt64>(0)
    /// True if the previous process had values in another file.
    package let hasLostValues: Bool
    package let valueBytes: ClosedRange<Int>

    /// Continues the log that the references in `memory` belong to, or begins one.
    ///
    /// The log takes values up to the largest that an item can have.
    package init(
        _ file: FlashFile, for memory: MemoryFile, itemSizeLimit: Int, _ logger: Logger
    ) throws(NodeError) {
        let largest = min(max(file.minValueBytes, itemSizeLimit), FlashPlace.largestBytes)
        if itemSizeLimit > largest {
            logger.warning(
                "values over \(largest >> 20) MiB do not go to flash, although -I allows them")
        }
        if file.minValueBytes >= itemSizeLimit {
            logger.warning("no value goes to flash, because --flash-min-size is not below -I")
        }
        valueBytes = file.minValueBytes...largest
        (self.file, self.memory, self.logger) = (file, memory, logger)
        hasLostValues = memory.header.hasFlashLog && file.continuedLog(of: memory.header) == nil
        writer = try Wakeup(isPolled: true)
        reader = try Wakeup(isPolled: false)
        mover = try Wakeup(isPolled: false)
        let space = FlashSpace(
            file.log(for: memory.header, logger), shardCount: memory.shape.shardCount)
        buffer = Mutex(FlashBuffer(space, largestBytes: largest))
        change { _ in }
    }

    /// Starts the threads, which run until the process ends.
    ///
    /// `deliverMoves` gets the outcomes of each batch, and an empty list when a sweep has begun.
    package func start(
        deliver: @escaping @Sendable ([FlashResult]) -> Void,
        deliverMoves: @escaping @Sendable ([FlashMove]) -> Void
    ) throws(NodeError) {
        _ = try NodeThread.start("kiln-flash-out", servesClients: true) { self.keepWriting() }
        _ = try NodeThread.start("kiln-flash-in", servesClients: true) { self.keepReading(deliver) }
        _ = try NodeThread.start("kiln-flash-move", servesClients: true) {
            self.keepMoving(deliverMoves)
        }
    }

    /// Changes the log, records it before any shard sees it, and announces a sweep that begins.
    func change<Result: Sendable>(_ body: (inout FlashBuffer) -> Result) -> Result {
        let (result, hasNewSweep) = buffer.withLock { buffer in
            let before = buffer.space.sweep
            let result = body(&buffer)
            if !buffer.isClosed { memory.header.record(buffer.log) }
            return (result, buffer.space.sweep != nil && buffer.space.sweep != before)
        }
        if hasNewSweep { mover.ring() }
        return result
    }

    /// Waits until the values so far are written, and returns false if the device is stalled.
    package func flush() -> Bool {
        let (end, head) = (memory.clock.now.advanced(by: Self.closingTime), closeBlock())
        while buffer.withLock({ $0.written < head }) {
            guard memory.clock.now < end else { return false }
            usleep(200)
        }
        return true
    }

    /// Has the values so far written now, and returns the position after them.
    func closeBlock() -> UInt64 {
        let head = change { $0.closeBlock() }
        closed.max(head, ordering: .relaxed)
        writer.ring()
        return head
    }

    /// Writes the rest of the buffer and unlocks the file; no shard may be in use any more.
    package func close() {
        buffer.withLock { $0.isClosed = true }
        guard !flush() else { return file.unlock() }
        logger.warning("the newest values on flash are lost: \(file.path) is stalled")
    }

    // MARK: Reporting

    package var statistics: FlashStatistics {
        let log = log
        var all = counts.withLock { $0 }
        (all.limitBytes, all.usedBytes) = (log.capacity, log.usedBytes)
        all.queuedReads = reads.withLock { $0.queue.count }
        return all
    }

    /// Each region's version and live bytes; see ``FlashSpace/usage``.
    package var usage: [(version: UInt64, bytes: Int)] { buffer.withLock { $0.space }.usage }

    /// The way in which the device has recently failed, stalled or fallen behind, if it has.
    ///
    /// Of several, errors come first, then damage, then slowness, as their texts are sorted.
    package var problem: String? {
        let now = memory.clock.now
        return problems.withLock { $0.filter { now < $0.value }.keys.min() }
    }

    /// Counts a problem, and logs it unless it was logged recently.
    func report(_ problem: String, _ counter: WritableKeyPath<FlashStatistics, UInt64>) {
        counts.withLock { $0[keyPath: counter] += 1 }
        let now = memory.clock.now
        let isNew = problems.withLock { ends in
            if let end = ends[problem], now < end { return false }
            ends[problem] = now.advanced(by: Self.problemTime)
            return true
        }
        if isNew { logger.warning("the flash file \(file.path) \(problem)") }
    }

    // MARK: Writing

    package var log: FlashLog { buffer.withLock { $0.log } }

    package func append(_ value: UnsafeRawBufferPointer) -> UInt64? {
        guard let position = add(value, isMoved: false) else {
            report("is slower than the evictions, so some values are dropped", \.skippedValues)
            return nil
        }
        counts.withLock { $0.writtenValues += 1 }
        return position
    }

    /// Adds a value to the buffer and returns its position; nil if the buffer is full.
    func add(_ value: UnsafeRawBufferPointer, isMoved: Bool) -> UInt64? {
        let (position, wakes) = change { buffer in
            let (before, piece) = (buffer.backlog, FlashBuffer.pieceBytes)
            let position = buffer.append(value, isMoved: isMoved)
            return (position, before == 0 || before < piece && buffer.backlog >= piece)
        }
        if wakes { writer.ring() }
        return position
    }

    private func keepWriting() {
        while true {
            let end = closed.load(ordering: .relaxed)
            let (piece, isEmpty) = buffer.withLock { ($0.nextPiece(closed: end), $0.backlog == 0) }
            guard let (blocks, offset) = piece else {
                var event = pollfd(fd: writer.descriptor, events: Int16(POLLIN), revents: 0)
                if poll(&event, 1, isEmpty ? -1 : Self.idleMilliseconds) == 0 { _ = closeBlock() }
                writer.wait()
                continue
            }
            let code = offset.map { file.write(blocks, at: $0) } ?? 0
            if code != 0 {
                report("cannot be written (\(systemText(code)))", \.errors)
            } else if offset != nil {
                counts.withLock { $0.writtenBytes += UInt64(blocks.count) }
            }
            buffer.withLock { $0.endWrite(of: blocks.count, hasFailed: code != 0) }
        }
    }

    // MARK: Reading

    package var isStalled: Bool {
        let now = memory.clock.now
        return reads.withLock { $0.isStalled(at: now) }
    }

    /// A stopping node waits less, so that it can hand off the items in memory in time.
    package var stallLimit: Duration { .seconds(isStopping.load(ordering: .relaxed) ? 2 : 30) }

    /// Records that the node has begun to stop.
    package func announceStop() { isStopping.store(true, ordering: .relaxed) }

    package func read(_ request: FlashRead) -> Bool {
        let now = memory.clock.now
        let isQueued = reads.withLock { reads in
            guard reads.queue.count < Self.queueLimit, !reads.isStalled(at: now) else {
                return false
            }
            reads.queue.append(QueuedFlashRead(request: request, askedAt: now))
            return true
        }
        if isQueued { hasNewReads.store(true, ordering: .releasing) } else { reportSlowRead() }
        return isQueued
    }

    /// Starts the reads of this event loop iteration together, instead of one by one.
    package func startReads() {
        guard hasNewReads.load(ordering: .relaxed) else { return }
        if hasNewReads.exchange(false, ordering: .acquiring) { reader.ring() }
    }

    private func reportSlowRead() { report("is too slow, so reads miss", \.refusedReads) }

    private func keepReading(_ deliver: ([FlashResult]) -> Void) {
        var device = FlashReader(file, signal: reader.descriptor)
        var isBehind = false
        while true {
            if !isBehind || device.room == 0 { reader.wait() }
            device.collect()
            let now = memory.clock.now
            device.begin(takeReads(device, at: now), at: now, buffer)
            isBehind = reads.withLock { reads in
                reads.begun = device.oldest
                if reads.queue.isEmpty { reads.queue = [] }
                return !reads.queue.isEmpty
            }
            guard !device.ended.isEmpty else { continue }
            // A read may have blocked.
            let end = memory.clock.now
            for (read, result, code) in device.ended {
                count(result, code: code, isLate: read.isLate(at: end))
            }
            deliver(device.ended.map(\.result))
            device.ended = []
        }
    }

    /// Removes the requests that may begin from the queue, and drops those whose replies are sent.
    private func takeReads(_ device: FlashReader, at now: Instant) -> [QueuedFlashRead] {
        let taken = reads.withLock { reads in
            reads.begun = reads.begun ?? now
            defer { reads.queue = reads.queue.dropFirst(device.room) }
            // `Array(_:)` could share the queue's storage, which the loops change meanwhile.
            return reads.queue.prefix(device.room).map { $0 }
        }
        for read in taken where read.isLate(at: now) { reportSlowRead() }
        return taken.filter { !$0.isLate(at: now) }
    }

    /// Reports a read's `errno`, unless that is 0.
    func reportRead(_ code: Int32) {
        if code != 0 { report("cannot be read (\(systemText(code)))", \.errors) }
    }

    private func count(_ result: FlashResult, code: Int32, isLate: Bool) {
        reportRead(code)
        if result.value != nil && isLate {
            reportSlowRead()
        } else if result.value != nil {
            counts.withLock {
                $0.readValues += 1
                $0.readBytes += UInt64(result.read.place.count)
            }
        } else if log.contains(result.read.place) {
            report("has lost or damaged values, so reads miss", \.damagedValues)
        } else {
            counts.withLock { $0.overwrittenValues += 1 }
        }
    }
}
