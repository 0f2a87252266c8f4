// An event loop's part in a restart in place: it stops reading clients, finishes their requests,
// and passes their connections on. Other nodes are served until the loop ends.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import Handover
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Synchronization
internal import TLS

/// Brings one loop's client connections to a state that can be passed on.
struct LoopRestart {
    /// The time after which commands that wait for other clients, and dumps, are ended.
    private static let grace: Duration = .milliseconds(100)
    /// The time that the control thread gets to withdraw lock requests from the leader.
    private static let withdrawal: Duration = .milliseconds(30)
    /// The time after which connections whose requests are still in flight are closed.
    static let timeout: Duration = .seconds(1)

    private enum Step {
        case serving
        case holding(since: Instant)
        /// No client has a request in flight.
        case held
        case ending, ended
    }

    private var step = Step.serving
    /// The numbers of the connections that are no longer read.
    private var detached: Set<Int> = []
    /// The numbers of the connections whose waiting commands were withdrawn.
    private var withdrawn: Set<Int> = []
    /// The stored replies of each connection, by its number, with the bytes that they cover.
    private var unread: [Int: (bytes: Range<Int>, extents: [HandedConnection.Extent])] = [:]
    private var earliestEnd = Instant(nanoseconds: 0)

    /// True if ``endTurn(_:_:)`` must be called after each turn, and turns must be frequent.
    @inline(__always)
    var isActive: Bool { if case .serving = step { false } else { true } }

    /// True once the connections have been passed on, so that the loop must end.
    var hasEnded: Bool { if case .ended = step { true } else { false } }

    mutating func obey(
        _ order: RestartOrder, _ acceptor: inout Acceptor, _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) {
        switch order {
        case .pause(let pause): pause.wait()
        case .hold:
            if clients.number == 0 { acceptor.hold() }
            step = .holding(since: clients.shared.clock.now)
        case .end: step = .ending
        case .resume(let connections, let isLate):
            clients.now = clients.shared.clock.reading
            let kept = connections.count { $0.resume(isLate: isLate, in: &clients, &router) }
            if clients.number == 0 { acceptor.release(isLate: isLate) }
            clients.shared.restart.reports.withLock {
                ($0.loops, $0.kept) = ($0.loops + 1, $0.kept + kept)
                $0.closed += connections.count - kept
            }
        }
    }

    /// Takes the next step; call it between two turns, when all received input has been parsed.
    @inline(never)
    mutating func endTurn(_ clients: inout LoopClients, _ router: inout ClusterRouter) {
        switch step {
        case .serving, .ended: return
        case .holding(let since):
            let now = clients.now.instant
            let isSettled = hold(isLate: now >= since.advanced(by: Self.grace), &clients, &router)
            guard isSettled && now >= earliestEnd || now >= since.advanced(by: Self.timeout) else {
                return
            }
            closeUnsettled(&clients, &router)
            step = .held
            clients.shared.restart.reports.withLock { $0.loops += 1 }
        // Another loop may have accepted a connection for this one at the last moment.
        case .held: _ = hold(isLate: true, &clients, &router)
        case .ending:
            closeUnsettled(&clients, &router)
            let shared = clients.shared
            let handed = clients.all.compactMap { handOver($0, shared, router) }
            step = .ended
            clients.shared.restart.reports.withLock { $0.connections += handed }
        }
    }

    // MARK: Holding

    /// Stops reading the connections that allow it, and returns true if all can be passed on.
    private mutating func hold(
        isLate: Bool, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) -> Bool {
        var areSettled = true
        for connection in clients.all where !connection.pointee.isPeer {
            if isLate { stopWaiting(connection, &clients, &router) }
            if connection.state.isClosed { continue }
            if connection.state.stream?.pointee is WatchStream {
                clients.close(connection, reason: .shutdown, &router)
            } else if connection.pointee.tls != nil, isSettled(connection, router),
                isLate || connection.pointee.isBetweenCommands
            {
                // A TLS session cannot be passed on.
                close(connection, &clients, &router)
            } else {
                // A stream, and a TLS client that is inside a command, still need their events.
                let isTLS = connection.pointee.tls != nil
                if !connection.state.isStreaming && (!isTLS || isLate) {
                    detach(connection, clients)
                }
                if connection.state.output != nil { takeReplies(connection, &clients, &router) }
                if connection.state.isClosed { continue }
                // A paused client would execute its buffered commands when the pause ends.
                let mayResume =
                    connection.state.isPaused && connection.state.output == nil
                    && !clients.memory.uploaders.contains(connection)
                if isTLS || mayResume || !isSettled(connection, router) { areSettled = false }
            }
        }
        return areSettled
    }

    /// Returns true if none of a connection's commands is being executed.
    private func isSettled(_ connection: ConnectionPointer, _ router: borrowing ClusterRouter)
        -> Bool
    {
        guard !router.hasOutstanding(connection), !connection.state.hasYielded else { return false }
        return !connection.state.isStreaming || withdrawn.contains(connection.pointee.number)
    }

    /// Stops all events of a connection; its socket keeps further input for the heir.
    private mutating func detach(_ connection: ConnectionPointer, _ clients: borrowing LoopClients)
    {
        guard detached.insert(connection.pointee.number).inserted else { return }
        epoll_ctl(clients.epoll, EPOLL_CTL_DEL, connection.pointee.descriptor, nil)
    }

    /// Ends a command that may wait for much longer than a restart.
    private mutating func stopWaiting(
        _ connection: ConnectionPointer, _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) {
        if let queue = connection.pointee.routed { router.endWait(of: queue) }
        guard let stream = connection.state.stream?.pointee else { return }
        if stream is DumpStream { return close(connection, &clients, &router) }
        guard stream.repeatableCommand != nil, withdrawn.insert(connection.pointee.number).inserted
        else { return }
        // The connection stays in its streaming phase, so that it executes no later command.
        stream.abandon(clients.shared)
        clients.streams.removeAll { $0 == connection }
        detach(connection, clients)
        earliestEnd = clients.now.instant.advanced(by: Self.withdrawal)
    }

    /// Moves the replies of other nodes to the output of a client that is not reading.
    ///
    /// They already use memory, so the limit on a client's output does not apply. ``UnreadReplies``
    /// decides whether they are passed on.
    private func takeReplies(
        _ connection: ConnectionPointer, _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) {
        guard let queue = connection.pointee.routed else { return }
        clients.deliver(&router)
        var progress = router.progress(of: queue)
        clients.memory.addUnreadBytes(progress.growth)
        while progress.hasReplies, !connection.state.isClosed {
            progress = router.takeReplies(of: queue, into: &clients.reply.bytes)
            clients.memory.addUnreadBytes(progress.growth)
            clients.keep(connection, from: 0)
        }
        if progress.mustClose { connection.state.beginClosing() }
    }

    // MARK: Ending

    /// Closes the client connections that cannot be passed on.
    private mutating func closeUnsettled(
        _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        for connection in clients.all where !connection.pointee.isPeer {
            guard connection.pointee.tls != nil || !isSettled(connection, router) else { continue }
            close(connection, &clients, &router)
        }
        storeReplies(&clients, &router)
    }

    /// Stores the unread replies, smallest first, and closes the clients whose replies do not fit.
    private mutating func storeReplies(_ clients: inout LoopClients, _ router: inout ClusterRouter)
    {
        let readers = clients.all.filter { !$0.pointee.isPeer }.compactMap { connection in
            connection.state.output.map { (connection, $0, $0.pointee.sent..<$0.pointee.total) }
        }
        for (connection, output, bytes) in readers.sorted(by: { $0.2.count < $1.2.count })
        where unread[connection.pointee.number]?.bytes != bytes {
            if let extents = clients.shared.restart.replies.store(output.pointee) {
                unread[connection.pointee.number] = (bytes, extents)
            } else {
                close(connection, &clients, &router)
            }
        }
    }

    private func close(
        _ connection: ConnectionPointer, _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) {
        let hasWritten = connection.state.hasWritten
        let restart = clients.shared.restart
        let isObserver = restart.observers.contains(connection.pointee.number)
        let observer = isObserver ? HandedConnection(observer: connection) : nil
        restart.reports.withLock {
            // The heir counts an observer as closed.
            if let observer { $0.connections.append(observer) } else { $0.closed += 1 }
            $0.closedWriters = $0.closedWriters || hasWritten
        }
        clients.close(connection, reason: .shutdown, &router)
    }

    /// Returns a connection's record, or closes its socket if it is not passed on.
    ///
    /// The router is not told of a disconnect, because the clients' fill leases must stay.
    private func handOver(
        _ connection: ConnectionPointer, _ shared: NodeShared, _ router: borrowing ClusterRouter
    ) -> HandedConnection? {
        defer {
            let unfinished = connection.state.close(.shutdown)
            switch consume unfinished {
            case .upload(let upload): router.abandonUpload(upload.value)
            default: break
            }
        }
        // Other nodes connect again, and so do programs, to get a new region.
        guard !connection.pointee.isPeer, !connection.state.access.hasRegion else {
            Glibc.close(connection.pointee.descriptor)
            return nil
        }
        var handed = HandedConnection(
            connection, unread: unread[connection.pointee.number]?.extents ?? [])
        handed.awaitsResult =
            connection.state.output == nil
            && shared.restart.observers.contains(connection.pointee.number)
        return handed
    }
}

extension Connection {
    /// True if the client has sent no part of another command, and has been sent all replies.
    fileprivate var isBetweenCommands: Bool {
        input.count == 0 && state.output == nil && state.upload == nil && !state.isSwallowing
            && state.partial.retrieval == nil && tls?.hasUnread != true
    }
}
