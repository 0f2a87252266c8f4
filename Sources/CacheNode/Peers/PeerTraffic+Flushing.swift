// `flush_all`, and the same for all keys that begin alike; and clients whose next change waits for
// a flush that this node got before it.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

/// A loop's notes on the flushes that this node got.
struct LoopFlushes {
    /// True while one is not done yet, and may still be.
    var isUnderWay = false
    /// Prefixes of those under way; an empty one for `flush_all`.
    var prefixes: [[UInt8]] = []
    /// Clients whose next command waits for them.
    var waiters: [ConnectionNumber] = []
    /// The flush that was asked for last, and since when the loop knows of it.
    var last = (number: UInt64(0), since: Instant(nanoseconds: 0))
    /// A delayed `flush_all` whose time has come, until it is done.
    var due: ControlRequest?
    /// True where the deletion of a key that ends in `*` is that of all keys which begin so.
    let areByWildcard: Bool

    init(_ configuration: NodeConfiguration) {
        areByWildcard = configuration.deletesPrefixes
    }

    /// Tells whether a flush under way ends the item of a key.
    @inline(never)
    func end(_ key: UnsafeRawBufferPointer) -> Bool {
        prefixes.contains { key.starts(with: $0) }
    }

    /// Tells whether a flush under way ends the item of any key of a retrieval; true where more of
    /// its line is still to come.
    @inline(never)
    func endAny(of command: borrowing Command, in bytes: UnsafeRawBufferPointer) -> Bool {
        guard let base = bytes.baseAddress else { return false }
        var keys = KeyList(command)
        var key = keys.next(at: base)
        while key.count > 0 {
            if end(UnsafeRawBufferPointer(start: base + key.start, count: key.count)) {
                return true
            }
            key = keys.next(at: base)
        }
        return command.continues
    }
}

extension PeerTraffic {
    /// The longest time that a change waits for a flush.
    private static let flushPatience = Duration.seconds(1)

    /// `flush_all`.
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

    /// Ends everything under a prefix for a client.
    ///
    /// - Parameters:
    ///   - prefix: The beginning of the keys.
    ///   - connection: The client's; its next command waits.
    ///   - isSilent: True if it is told neither of success nor of failure.
    ///   - success: The answer when all nodes have done it.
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

    /// Notes a flush that the cluster is to agree on; returns the question to the control thread.
    private mutating func beginFlush(
        _ prefix: [UInt8], _ cluster: ClusterShared
    ) -> ControlQuestion {
        flushes.isUnderWay = true
        flushes.prefixes.append(prefix)
        return .flush(number: cluster.flushes.begin(prefix), prefix: prefix)
    }

    /// Flushes where a delayed flush is due; in a cluster until the nodes have agreed on it.
    mutating func flushIfDue(at now: ClockReading) {
        guard let cluster = shared.cluster else {
            if shared.takeDueFlush(at: now) { shared.flush(at: now) }
            return
        }
        if let answer = flushes.due?.take() {
            flushes.due = nil
            // One that is incomplete is agreed on: again, it would take what was stored since.
            if answer == .flushed || answer == .flushIncomplete { return shared.endDueFlush() }
        } else if !shared.takeDueFlush(at: now) {
            return
        }
        let number = cluster.flushes.begin([])
        let request = ControlRequest(.flush(number: number, prefix: []), loop: nil)
        // It is due again where too many wait.
        if cluster.post(.request(request)) {
            flushes.due = request
        } else {
            cluster.flushes.end(number)
            shared.scheduleFlush(after: 1, from: now)
        }
    }

    // MARK: Clients that wait

    /// Returns true if a client's change has to wait: what it stored would vanish with older items.
    ///
    /// It waits for the flushes that this node got before it, not for later ones; and only where
    /// one of those under way ends the item of a key of its own, which `isEnded` says.
    func mustWaitForFlush(_ connection: ConnectionPointer, _ isEnded: Bool) -> Bool {
        guard flushes.isUnderWay, !connection.pointee.isPeer else { return false }
        let mustWait = isEnded && !connection.pointee.hasAwaitedFlush
        // The mark is for this command alone: the next one waits for the flushes before it.
        connection.pointee.hasAwaitedFlush = false
        if !mustWait { connection.pointee.awaitedFlush = nil }
        return mustWait
    }

    /// Lets a client wait with its next command until the flushes are done that came before it.
    mutating func waitForFlush(_ connection: ConnectionPointer, _ clients: inout LoopClients) {
        guard let cluster = shared.cluster else { return }
        let queue = clients.replyQueue(of: connection)
        connection.pointee.isPaused = true
        // Something else may have let it go on meanwhile.
        guard connection.pointee.awaitedFlush == nil else { return }
        connection.pointee.awaitedFlush = (
            cluster.flushes.progress.asked,
            clients.now.instant.advanced(by: Self.flushPatience)
        )
        flushes.waiters.append(queue)
    }

    /// Looks whether a flush is under way; lets those go on that have waited long enough.
    mutating func reviewFlush(_ cluster: ClusterShared, _ clients: inout LoopClients) {
        let ((asked, done), now) = (cluster.flushes.progress, clients.now.instant)
        if asked != flushes.last.number { flushes.last = (asked, now) }
        if asked > done || !flushes.prefixes.isEmpty {
            flushes.prefixes = cluster.flushes.prefixes
        }
        // Where nobody can flush, the node goes on as before.
        flushes.isUnderWay =
            asked > done && now < flushes.last.since.advanced(by: Self.flushPatience)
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
            // Only for a command that is parsed in this turn: later it may find no flush under way,
            // and would leave the mark to the next one.
            connection.pointee.hasAwaitedFlush =
                flushes.isUnderWay && connection.pointee.hasYielded
        }
    }
}

extension LoopClients {
    /// Tells a client why nothing was flushed.
    mutating func refuseFlush(_ reason: String, _ isSilent: Bool) {
        if !isSilent { reply.bytes.append(text: "CLIENT_ERROR \(reason)\r\n") }
    }
}
