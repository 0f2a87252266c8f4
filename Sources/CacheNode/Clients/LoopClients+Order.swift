// Replies leave in the order of a connection's commands, whoever gives them.
internal import DataPlane
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Routing

extension LoopClients {
    /// The router's number for a connection whose replies wait for each other; made when it first
    /// needs one.
    mutating func replyQueue(of connection: ConnectionPointer) -> ConnectionNumber {
        if let number = connection.pointee.routed { return number }
        if !isRouting { router.readLease(at: now) }
        isRouting = true
        let number = router.replies.connect(
            UInt(bitPattern: connection), isPeer: connection.pointee.isPeer)
        connection.pointee.routed = number
        return number
    }

    /// The queue of a connection, with all that is composed so far in it.
    mutating func prepareQueue(_ connection: ConnectionPointer) -> ConnectionNumber {
        let queue = replyQueue(of: connection)
        takeReplies(for: connection)
        router.holdBack(&reply, of: queue)
        router.replies.review(queue)
        return queue
    }

    /// The connection with that number; nil when it has been closed.
    func connection(_ number: ConnectionNumber) -> ConnectionPointer? {
        router.replies.client(of: number).flatMap { ConnectionPointer(bitPattern: $0) }
    }

    /// True while replies are still to come from other nodes, or to be sent after one that is.
    @inline(__always)
    func hasOutstanding(_ connection: ConnectionPointer) -> Bool {
        guard let number = connection.pointee.routed else { return false }
        return router.replies.hasOutstanding(number)
    }

    // MARK: Replies

    /// Sends the replies of a connection that are next.
    mutating func sendReplies(_ number: ConnectionNumber) {
        var progress = router.replies.progress(of: number)
        memory.keep(progress.growth)
        guard let connection = ConnectionPointer(bitPattern: progress.client) else { return }
        guard !progress.isTooLong else { return close(connection, .error) }
        // Who does not read is sent the rest when it does.
        guard connection.pointee.output == nil else { return }
        if progress.hasReplies { deliver() }
        while progress.hasReplies, connection.pointee.output == nil,
            connection.pointee.phase != .closed
        {
            progress = router.replies.takeReplies(of: number, into: &reply.bytes)
            memory.keep(progress.growth)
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

    /// Keeps the composed replies behind those that other nodes still have to give; false where
    /// there are none.
    mutating func holdBack(_ connection: ConnectionPointer) -> Bool {
        guard let number = connection.pointee.routed, router.replies.hasOutstanding(number) else {
            return false
        }
        router.holdBack(&reply, of: number)
        replyOwner = nil
        if router.replies.isFull(number) { connection.pointee.isPaused = true }
        return true
    }

    /// A closed connection's answers are dropped as they come, and others may fill its keys.
    mutating func dropQueue(_ connection: ConnectionPointer) {
        guard let number = connection.pointee.routed else { return }
        memory.keep(router.disconnect(number))
        connection.pointee.routed = nil
    }

    /// Ends a connection whose command has failed and wants no answer.
    ///
    /// What came behind it is neither executed nor answered: its client would take the answer for
    /// a sign that all before it was done.
    mutating func cutOff(_ connection: ConnectionPointer) {
        deliver()
        if let number = connection.pointee.routed { sendReplies(number) }
        close(connection)
    }

    /// Closes the connections on which a forwarded silent command has failed.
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

    // MARK: Commands that wait

    /// Lets a client wait no longer for another one's value if it says nothing more: most of them
    /// are gone, and their places are others'.
    mutating func endWaitIfGone(_ connection: ConnectionPointer) {
        // Commands that it has sent behind the read are still to be executed.
        guard let queue = connection.pointee.routed, router.awaitsFill(queue),
            connection.pointee.input.count == 0, connection.pointee.saysNothingMore
        else { return }
        connection.pointee.phase = .closing
        router.endWait(of: queue)
    }

    /// Lets a paused connection go on if it has had so many replies that it may.
    mutating func resumeIfPossible(_ connection: ConnectionPointer) {
        guard connection.pointee.isPaused else { return }
        if connection.pointee.routed.map({ router.mayResume($0) }) ?? true {
            resumeReads(connection)
        }
    }

    /// Has the waiting commands of a paused connection go on in the next turn.
    mutating func resumeReads(_ connection: ConnectionPointer) {
        connection.pointee.isPaused = false
        connection.pointee.lastActiveSecond = now.second
        // Who has yet to read replies goes on by itself when it has.
        guard connection.pointee.output == nil else { return }
        if connection.pointee.phase == .closing && !connection.pointee.isBatched
            && !hasOutstanding(connection)
        {
            return close(connection)
        }
        setInterest(connection, connection.pointee.readInterest)
        if connection.pointee.phase == .streaming { hasRunnableStream = true }
        goOn(connection)
    }
}
