// `flush_all` and prefix flushes, and the delaying of writes until earlier flushes complete.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

/// A loop's view of the flushes that this node has received.
struct LoopFlushes {
    /// True while a flush is in flight and has not timed out.
    var isInFlight = false
    /// The prefixes of the flushes in flight; `flush_all` has an empty prefix.
    var prefixes: [[UInt8]] = []
    /// The clients whose next command waits for a flush.
    var waiters: [ConnectionNumber] = []
    /// The sequence number of the latest flush, and the time when this loop first saw it.
    var last = (number: UInt64(0), since: Instant(nanoseconds: 0))
    /// The request for a delayed `flush_all` that is due but not yet complete.
    var due: ControlRequest?
    /// True if deleting a key that ends in `*` deletes all keys with that prefix.
    let allowsWildcardDeletes: Bool

    init(_ configuration: NodeConfiguration) {
        allowsWildcardDeletes = configuration.deletesPrefixes
    }

    /// Returns true if a flush in flight covers the key.
    @inline(never)
    func covers(_ key: UnsafeRawBufferPointer) -> Bool {
        prefixes.contains { key.starts(with: $0) }
    }

    /// Returns true if an in-flight flush may affect a multi-key read.
    ///
    /// If the command line is incomplete, the result is always true.
    @inline(never)
    func coversAny(of command: borrowing Command, in bytes: UnsafeRawBufferPointer) -> Bool {
        guard let base = bytes.baseAddress else { return false }
        var keys = KeyList(command)
        var key = keys.next(at: base)
        while key.count > 0 {
            if covers(UnsafeRawBufferPointer(start: base + key.start, count: key.count)) {
                return true
            }
            key = keys.next(at: base)
        }
        return command.continues
    }
}

extension PeerTraffic {
    /// The longest time that a write waits for a flush.
    private static let flushTimeout = Duration.seconds(1)

    /// Handles `flush_all`.
    mutating func flushAll(
        _ command: Command, _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) {
        let isSilent = command.noreply
        guard shared.live.flushAllEnabled.load(ordering: .relaxed) else {
            if !isSilent { clients.reply.bytes.append(ReplyText.flushNotAllowed) }
            return
        }
        let delay = command.exptime
        if let limits = connection.pointee.limits, !limits.prefix.isEmpty {
            guard delay <= 0 else {
                return clients.refuseFlush("an account with a prefix flushes at once", isSilent)
            }
            return flush(
                limits.prefix, connection, isSilent: isSilent,
                success: isSilent ? [] : Array("OK\r\n".utf8), &clients)
        }
        clients.counters.add(.flushCommands, 1)
        if delay > 0 {
            shared.scheduleFlush(after: delay, from: clients.now)
        } else if let cluster = shared.cluster {
            return clients.ask(beginFlush([], cluster), connection, isSilent: isSilent)
        } else {
            shared.flush(at: clients.now)
        }
        if !isSilent { clients.reply.bytes.append("OK\r\n") }
    }

    /// Flushes all items under a prefix at a client's request.
    ///
    /// - Parameters:
    ///   - prefix: The key prefix.
    ///   - connection: The client's connection, whose next command waits for the flush.
    ///   - isSilent: True if the command has `noreply`.
    ///   - success: The reply to send once all nodes have flushed.
    ///   - clients: The loop's connections.
    mutating func flush(
        _ prefix: [UInt8], _ connection: ConnectionPointer, isSilent: Bool, success: [UInt8],
        _ clients: inout LoopClients
    ) {
        guard (1...PrefixFlush.prefixLimit).contains(prefix.count) else {
            return clients.refuseFlush(
                "no key begins with a prefix of \(prefix.count) bytes", isSilent)
        }
        if let objection = shared.objection(toFlushing: prefix, by: connection) {
            return clients.refuseFlush(objection, isSilent)
        }
        clients.counters.add(.flushCommands, 1)
        if let cluster = shared.cluster {
            return clients.ask(
                beginFlush(prefix, cluster), connection, isSilent: isSilent, success: success)
        }
        if shared.flush(prefix) { return clients.reply.bytes.append(success.span.bytes) }
        if isSilent { return clients.cutOff(connection) }
        clients.reply.bytes.append(text: "SERVER_ERROR \(ControlAnswer.flushesAreFull)\r\n")
    }

    /// Registers a cluster-wide flush and returns the request for the control thread.
    private mutating func beginFlush(
        _ prefix: [UInt8], _ cluster: ClusterShared
    ) -> ControlQuery {
        flushes.isInFlight = true
        flushes.prefixes.append(prefix)
        return .flush(number: cluster.flushes.begin(prefix), prefix: prefix)
    }

    /// Runs a delayed flush that is due, retrying in a cluster until it is committed.
    mutating func flushIfDue(at now: ClockReading) {
        guard let cluster = shared.cluster else {
            if shared.takeDueFlush(at: now) { shared.flush(at: now) }
            return
        }
        if let answer = flushes.due?.take() {
            flushes.due = nil
            // Do not retry a committed flush, even if some nodes have not confirmed it, because a
            // second flush would remove newer items.
            if answer == .flushed || answer == .flushIncomplete { return shared.endDueFlush() }
        } else if !shared.takeDueFlush(at: now) {
            return
        }
        let number = cluster.flushes.begin([])
        let request = ControlRequest(.flush(number: number, prefix: []), loop: nil)
        // If the control thread's queue is full, retry in a second.
        if cluster.post(.request(request)) {
            flushes.due = request
        } else {
            cluster.flushes.end(number)
            shared.scheduleFlush(after: 1, from: now)
        }
    }

    // MARK: Waiting clients

    /// Returns true if a client's write must wait, because a flush in flight would remove the new
    /// item.
    ///
    /// `isEnded` is true if such a flush covers the key. A write waits only for flushes that this
    /// node received before the write.
    func mustWaitForFlush(_ connection: ConnectionPointer, _ isEnded: Bool) -> Bool {
        guard flushes.isInFlight, !connection.pointee.isPeer else { return false }
        let mustWait = isEnded && !connection.pointee.hasAwaitedFlush
        // Clear the flag, so that the client's next command checks for flushes again.
        connection.pointee.hasAwaitedFlush = false
        if !mustWait { connection.pointee.awaitedFlush = nil }
        return mustWait
    }

    /// Pauses a client until the flushes that precede its next command are complete.
    mutating func waitForFlush(_ connection: ConnectionPointer, _ clients: inout LoopClients) {
        guard let cluster = shared.cluster else { return }
        let queue = clients.replyQueue(of: connection)
        connection.pointee.isPaused = true
        // The client is already on the wait list if it was resumed before the flush completed.
        guard connection.pointee.awaitedFlush == nil else { return }
        connection.pointee.awaitedFlush = (
            cluster.flushes.progress.asked,
            clients.now.instant.advanced(by: Self.flushTimeout)
        )
        flushes.waiters.append(queue)
    }

    /// Updates the flush state and resumes the clients whose flush has completed or timed out.
    mutating func reviewFlush(_ cluster: ClusterShared, _ clients: inout LoopClients) {
        let ((asked, done), now) = (cluster.flushes.progress, clients.now.instant)
        if asked != flushes.last.number { flushes.last = (asked, now) }
        if asked > done || !flushes.prefixes.isEmpty {
            flushes.prefixes = cluster.flushes.prefixes
        }
        // If the cluster cannot complete a flush in time, the node resumes normal service.
        flushes.isInFlight =
            asked > done && now < flushes.last.since.advanced(by: Self.flushTimeout)
        guard !flushes.waiters.isEmpty else { return }
        let waiting = flushes.waiters
        flushes.waiters.removeAll(keepingCapacity: true)
        for queue in waiting {
            guard let connection = clients.connection(queue),
                let awaited = connection.pointee.awaitedFlush
            else { continue }
            guard done >= awaited.number || now >= awaited.end else {
                flushes.waiters.append(queue)
                continue
            }
            connection.pointee.awaitedFlush = nil
            clients.resumeIfPossible(connection)
            // Exempt the next command from waiting only if it is already buffered. Otherwise the
            // flag could stay set and wrongly exempt a command during a later flush.
            connection.pointee.hasAwaitedFlush =
                flushes.isInFlight && connection.pointee.hasYielded
        }
    }
}

extension LoopClients {
    /// Sends a client the reason why its flush was rejected.
    mutating func refuseFlush(_ reason: String, _ isSilent: Bool) {
        if !isSilent { reply.bytes.append(text: "CLIENT_ERROR \(reason)\r\n") }
    }
}
