// Connections that are being sent a stream.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import NodeControl
internal import NodeTransport
internal import Primitives

extension LoopClients {
    /// Bytes of a client's input that are dropped at a time while it is being sent a stream.
    private static let droppedBytes = 32 << 10

    /// Begins to answer a command by `stream`, after the replies before it.
    mutating func start(_ stream: any ReplyStream, for connection: ConnectionPointer) {
        assert(connection.pointee.stream == nil, "one command at a time")
        connection.pointee.stream = stream
        connection.pointee.phase = .streaming
        streams.append(connection)
        hasRunnableStream = true
        if !connection.pointee.isBlocked {
            setInterest(connection, connection.pointee.readInterest)
        }
    }

    /// Asks the control thread once all that came before is done; the connection waits for the
    /// answer, or for `success` in place of one that says that it is done.
    mutating func ask(
        _ question: ControlQuestion, _ connection: ConnectionPointer,
        isSilent: Bool = false, success: [UInt8]? = nil
    ) {
        let request = ControlRequest(question, loop: number)
        var stream = AnswerStream(request: request, isSilent: isSilent, success: success)
        if hasOutstanding(connection) {
            stream.question = request
        } else if shared.cluster?.post(.request(request)) != true {
            question.giveUp(in: shared.cluster)
            if isSilent { return cutOff(connection) }
            return reply.bytes.append("SERVER_ERROR too many requests under way\r\n")
        }
        start(stream, for: connection)
    }

    /// Lets each stream whose client keeps up produce a piece; the others' turn comes in between.
    mutating func runStreams() {
        hasRunnableStream = false
        for connection in streams
        where connection.pointee.phase == .streaming && !connection.pointee.isBlocked
            && !hasOutstanding(connection)
        {
            run(connection)
        }
    }

    private mutating func run(_ connection: ConnectionPointer) {
        takeReplies(for: connection)
        let step = connection.pointee.stream?.produce(shared, at: now, into: &reply.bytes)
        if let region = (connection.pointee.stream as? RegionStream)?.region {
            handOver(region, to: connection)
        } else {
            deliver()
        }
        guard connection.pointee.phase == .streaming else { return }
        switch step {
        case .more: if !connection.pointee.isBlocked { hasRunnableStream = true }
        case .waiting: return
        case .ended, nil: end(connection)
        case .failed: close(connection, .error)
        }
    }

    /// The next command is read again.
    private mutating func end(_ connection: ConnectionPointer) {
        let phase = phaseAfterStream(connection)
        dropStream(connection)
        connection.pointee.phase = phase
        // What the client has sent meanwhile begins to be late now, and it begins to be idle.
        connection.pointee.partialSecond = 0
        connection.pointee.lastActiveSecond = now.second
        if phase == .closing && !connection.pointee.isBlocked { return close(connection) }
        guard !connection.pointee.isBlocked else { return }
        setInterest(connection, EPOLLIN.rawValue)
        goOn(connection)
    }

    mutating func dropStream(_ connection: ConnectionPointer) {
        guard connection.pointee.stream != nil else { return }
        connection.pointee.stream = nil
        streams.removeAll { $0 == connection }
    }

    /// A client that is being sent a stream has hung up, or says something.
    mutating func receiveInStream(_ connection: ConnectionPointer, _ events: UInt32) {
        if events & (EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 {
            // Its last words count, though nobody reads the answer: a lock is to be free.
            if connection.pointee.stream?.watchesClient == false
                && !hasOutstanding(connection)
            {
                run(connection)
            }
            return close(connection)
        }
        if events & EPOLLRDHUP.rawValue != 0 { return finishSending(connection) }
        guard events & EPOLLIN.rawValue != 0, connection.pointee.stream?.discardsInput == true
        else {
            return
        }
        let count = withUnsafeTemporaryAllocation(byteCount: Self.droppedBytes, alignment: 16) {
            $0.baseAddress.map { take(connection, $0, Self.droppedBytes) } ?? 0
        }
        if count == 0 { return finishSending(connection) }
        if count < 0 && errno != EAGAIN && errno != EINTR { close(connection) }
    }

    /// The client says nothing more: it has hung up, or it has closed its sending half alone, as
    /// `echo "watch fetchers" | nc` does, and goes on to read.
    private mutating func finishSending(_ connection: ConnectionPointer) {
        guard connection.pointee.tls == nil else { return close(connection) }
        connection.pointee.hasFinishedSending = true
        setInterest(connection, 0)
        // Of a unix socket epoll tells which it is.
        if connection.pointee.peer.isUnix { return }
        // The system of a client that has hung up answers a byte with a reset. One that reads on
        // does not see it: it is sent out of band (RFC 9293, section 3.8.5).
        var probe: UInt8 = 0
        let flags = Int32(MSG_OOB) | Int32(MSG_NOSIGNAL)
        _ = send(connection.pointee.descriptor, &probe, 1, flags)
        // Whoever hangs up later is found out by the system's own probes.
        for (option, value) in [
            (TCP_KEEPIDLE, 10), (TCP_KEEPINTVL, 10), (TCP_KEEPCNT, 3),
        ] as [(Int32, Int32)] {
            var value = value
            setsockopt(connection.pointee.descriptor, Int32(IPPROTO_TCP), option, &value, 4)
        }
        var one: Int32 = 1
        setsockopt(connection.pointee.descriptor, SOL_SOCKET, SO_KEEPALIVE, &one, 4)
    }

    // MARK: Watchers

    /// Tells the watchers what this turn's commands did.
    mutating func publishEvents() {
        shared.watchers.publish(tap, waking: shared.inboxes)
        tap.removeAll()
    }
}
