// Carries out the router's decisions about each connection's replies: send, pause, resume, close.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Routing

extension ClusterRouter {
    /// Returns the number of a connection's reply queue, creating the queue if needed.
    @inline(__always)
    mutating func queue(of connection: ConnectionPointer) -> ConnectionNumber {
        queue(of: &connection.pointee.routing)
    }

    /// Returns the connection with this number, or nil if it has closed.
    @inline(__always)
    func connection(_ number: ConnectionNumber) -> ConnectionPointer? {
        client(of: number).flatMap { ConnectionPointer(bitPattern: $0) }
    }

    /// Returns true if a connection is waiting for remote replies or has replies queued behind
    /// them.
    @inline(__always)
    func hasOutstanding(_ connection: ConnectionPointer) -> Bool {
        guard let number = connection.pointee.routed else { return false }
        return hasOutstanding(number)
    }
}

extension LoopClients {
    // MARK: Replies

    /// Sends the replies that are ready at the front of a connection's queue.
    mutating func sendReplies(_ number: ConnectionNumber, _ router: inout ClusterRouter) {
        var progress = router.progress(of: number)
        memory.addUnreadBytes(progress.growth)
        guard let connection = ConnectionPointer(bitPattern: progress.client) else { return }
        guard !progress.isTooLong else { return close(connection, reason: .error, &router) }
        // If the socket is full, send the remaining replies once it becomes writable.
        guard connection.state.output == nil else { return }
        if progress.hasReplies { deliver(&router) }
        while progress.hasReplies, connection.state.output == nil,
            !connection.state.isClosed
        {
            progress = router.takeReplies(of: number, into: &reply.bytes)
            memory.addUnreadBytes(progress.growth)
            sendComposed(to: connection, &router)
        }
        guard !connection.state.isClosed else { return }
        if progress.mustClose { return close(connection, &router) }
        guard connection.state.output == nil else { return }
        guard progress.isIdle else { return }
        switch connection.state.nextStep(hasOutstanding: false) {
        case .close: close(connection, &router)
        case .stream: hasRunnableStream = true
        case .wait, .stayPaused, .read: break
        }
    }

    /// Reports the failure of a `noreply` command that the node answers itself.
    mutating func cutOff(_ connection: ConnectionPointer, _ router: inout ClusterRouter) {
        assignReplyBuffer(for: connection, &router)
        router.cutOff(&connection.pointee.routing, behind: &reply)
        closeCutConnections(&router)
    }

    /// Closes the connections that the router has cut.
    ///
    /// The loop calls this before it executes anything, so no command runs after a known failure.
    @inline(__always)
    mutating func closeCutConnections(_ router: inout ClusterRouter) {
        if router.hasCutConnections { closeCutConnectionsNow(&router) }
    }

    @inline(never)
    private mutating func closeCutConnectionsNow(_ router: inout ClusterRouter) {
        for number in router.cutConnections {
            guard let connection = router.connection(number) else { continue }
            // The reply buffer may hold half of a frame for another node, which must not be sent.
            if replyOwner == nil || replyOwner == connection {
                deliver(&router)
                sendReplies(number, &router)
            }
            close(connection, &router)
        }
    }

    /// Postpones the cut of each lingering connection whose commands have not all been read.
    @inline(never)
    mutating func postponeCuts(_ router: inout ClusterRouter) {
        for number in router.lingeringConnections {
            guard let connection = router.connection(number),
                now.second &- connection.state.lastActiveSecond <= Self.lingerSeconds,
                connection.state.isBusy || connection.state.partial.startSecond != 0
                    || SocketProbe.hasBacklog(connection.pointee.descriptor)
            else { continue }
            router.postponeCut(of: number)
            if router.isDrained(number) { runDiscardedStream(connection, &router) }
        }
    }

    /// The seconds without input after which a lingering connection is cut in any case.
    private static let lingerSeconds: UInt32 = 5

    // MARK: Waiting commands

    /// Records that a client has closed its sending side, which it may have done after a timeout.
    func noteHangUp(
        _ connection: ConnectionPointer, afterStall: Bool = false, _ router: inout ClusterRouter
    ) {
        guard !connection.pointee.isPeer else { return }
        if router.hangUp(connection.pointee.routing, afterStall: afterStall) {
            connection.state.giveUp()
        }
    }

    /// Handles an event of a paused connection, which is then watched only for a hang-up.
    ///
    /// A client that has sent EOF has probably disconnected, so its wait for a fill ends.
    mutating func watchPaused(
        _ connection: ConnectionPointer, _ events: UInt32, _ router: inout ClusterRouter
    ) {
        guard events & (EPOLLRDHUP.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 else {
            router.noteUnreadInput(of: &connection.pointee.routing)
            return setInterest(connection, EPOLLRDHUP.rawValue)
        }
        connection.state.noteHangUp()
        setInterest(connection, ConnectionState.noInterest)
        noteHangUp(connection, &router)
        // Keep waiting if the client sent more commands after the read.
        guard let queue = connection.pointee.routed, router.isPaused(queue, for: .fill),
            connection.pointee.input.count == 0, connection.pointee.isAtEndOfInput
        else { return }
        connection.state.beginClosing()
        router.endWait(of: queue)
    }

    /// Unpauses a connection and schedules its buffered commands for the next iteration.
    mutating func resumeReads(_ connection: ConnectionPointer, _ router: inout ClusterRouter) {
        // The writes of a client that left early in a long pause may have been overtaken.
        if connection.state.hasHungUp { noteHangUp(connection, &router) }
        connection.state.resume(at: now.second)
        proceed(connection, &router)
    }
}
