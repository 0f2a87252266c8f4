// Sends each connection's replies in command order, whichever node produces them.
internal import DataPlane
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Routing

extension LoopClients {
    /// Returns the number of a connection's reply queue in the router, creating the queue if
    /// needed.
    mutating func replyQueue(of connection: ConnectionPointer) -> ConnectionNumber {
        if let number = connection.pointee.routed { return number }
        if !isRouting { router.readLease(at: now) }
        isRouting = true
        let number = router.replies.connect(
            UInt(bitPattern: connection), isPeer: connection.pointee.isPeer)
        connection.pointee.routed = number
        return number
    }

    /// Moves the buffered replies into a connection's reply queue and returns the queue.
    mutating func prepareQueue(_ connection: ConnectionPointer) -> ConnectionNumber {
        let queue = replyQueue(of: connection)
        assignReplyBuffer(for: connection)
        router.holdBack(&reply, of: queue)
        router.replies.review(queue)
        return queue
    }

    /// Returns the connection with this number, or nil if it has closed.
    func connection(_ number: ConnectionNumber) -> ConnectionPointer? {
        router.replies.client(of: number).flatMap { ConnectionPointer(bitPattern: $0) }
    }

    /// Returns true if a connection is waiting for remote replies or has replies queued behind
    /// them.
    @inline(__always)
    func hasOutstanding(_ connection: ConnectionPointer) -> Bool {
        guard let number = connection.pointee.routed else { return false }
        return router.replies.hasOutstanding(number)
    }

    // MARK: Replies

    /// Sends the replies that are ready at the front of a connection's queue.
    mutating func sendReplies(_ number: ConnectionNumber) {
        var progress = router.replies.progress(of: number)
        memory.addUnreadBytes(progress.growth)
        guard let connection = ConnectionPointer(bitPattern: progress.client) else { return }
        guard !progress.isTooLong else { return close(connection, .error) }
        // If the socket is full, send the remaining replies once it becomes writable.
        guard connection.pointee.output == nil else { return }
        if progress.hasReplies { deliver() }
        while progress.hasReplies, connection.pointee.output == nil,
            connection.pointee.phase != .closed
        {
            progress = router.replies.takeReplies(of: number, into: &reply.bytes)
            memory.addUnreadBytes(progress.growth)
            sendComposed(to: connection)
        }
        guard connection.pointee.phase != .closed else { return }
        if progress.mustClose { return close(connection) }
        guard connection.pointee.output == nil else { return }
        if connection.pointee.isPaused && router.mayResume(number) { resumeReads(connection) }
        guard progress.isIdle else { return }
        if connection.pointee.phase == .streaming { hasRunnableStream = true }
        if connection.pointee.phase == .closing && !connection.pointee.isBatched {
            close(connection)
        }
    }

    /// Queues the buffered replies behind the replies that other nodes still owe this connection.
    ///
    /// - Returns: False if no replies are outstanding, so the buffer can be sent now.
    mutating func holdBack(_ connection: ConnectionPointer) -> Bool {
        guard let number = connection.pointee.routed, router.replies.hasOutstanding(number) else {
            return false
        }
        router.holdBack(&reply, of: number)
        replyOwner = nil
        if router.replies.isFull(number) { connection.pointee.isPaused = true }
        return true
    }

    /// Drops a closed connection's reply queue and releases its fill leases to other clients.
    mutating func dropQueue(_ connection: ConnectionPointer) {
        guard let number = connection.pointee.routed else { return }
        memory.addUnreadBytes(router.disconnect(number))
        connection.pointee.routed = nil
    }

    /// Closes a connection whose `noreply` command has failed.
    ///
    /// Later commands are neither executed nor answered, because the client would take any reply as
    /// proof that all earlier commands succeeded.
    mutating func cutOff(_ connection: ConnectionPointer) {
        deliver()
        if let number = connection.pointee.routed { sendReplies(number) }
        close(connection)
    }

    /// Closes the connections on which a forwarded `noreply` command has failed.
    ///
    /// The loop calls this before it executes anything, so no command runs after a known failure.
    @inline(__always)
    mutating func closeCutConnections() {
        if !router.replies.cut.isEmpty { closeCutConnectionsNow() }
    }

    @inline(never)
    private mutating func closeCutConnectionsNow() {
        for number in router.replies.cut {
            guard let connection = connection(number) else { continue }
            // The reply buffer may hold half of a frame for another node, which must not be sent.
            let isBufferFree = replyOwner == nil || replyOwner == connection
            if isBufferFree { cutOff(connection) } else { close(connection) }
        }
    }

    // MARK: Waiting commands

    /// Ends a client's wait for a missing key to be filled if the client has sent EOF.
    ///
    /// Such a client has probably disconnected, and would otherwise keep occupying a slot.
    mutating func endWaitIfGone(_ connection: ConnectionPointer) {
        // Keep waiting if the client sent more commands after the read.
        guard let queue = connection.pointee.routed, router.awaitsFill(queue),
            connection.pointee.input.count == 0, connection.pointee.isAtEndOfInput
        else { return }
        connection.pointee.phase = .closing
        router.endWait(of: queue)
    }

    /// Resumes a paused connection if enough of its pending replies have arrived.
    mutating func resumeIfPossible(_ connection: ConnectionPointer) {
        guard connection.pointee.isPaused else { return }
        if connection.pointee.routed.map({ router.mayResume($0) }) ?? true {
            resumeReads(connection)
        }
    }

    /// Unpauses a connection and schedules its buffered commands for the next iteration.
    mutating func resumeReads(_ connection: ConnectionPointer) {
        connection.pointee.isPaused = false
        connection.pointee.lastActiveSecond = now.second
        // A connection with unread replies resumes once they are sent.
        guard connection.pointee.output == nil else { return }
        if connection.pointee.phase == .closing && !connection.pointee.isBatched
            && !hasOutstanding(connection)
        {
            return close(connection)
        }
        setInterest(connection, connection.pointee.readInterest)
        if connection.pointee.phase == .streaming { hasRunnableStream = true }
        scheduleBufferedCommands(connection)
    }
}
