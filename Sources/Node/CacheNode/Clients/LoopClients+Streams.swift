// Sends streamed replies to connections.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Routing

extension LoopClients {
    /// The bytes of client input discarded per read while a stream is being sent.
    private static let droppedBytes = 32 << 10

    /// Starts streaming a command's reply, after the replies to earlier commands.
    mutating func start(_ stream: any ReplyStream, for connection: ConnectionPointer) {
        guard connection.state.beginStream(stream) else { return stream.abandon(shared) }
        streams.append(connection)
        hasRunnableStream = true
        if !connection.state.isBlocked {
            setInterest(connection, connection.state.interest)
        }
    }

    /// Sends a request to the control thread once earlier commands finish, and relays the answer.
    ///
    /// If `success` is given, it replaces the answer to a successful request.
    ///
    /// - Returns: False if the control thread has too many requests.
    @discardableResult
    mutating func ask(
        _ question: ControlQuery, _ connection: ConnectionPointer,
        isSilent: Bool = false, success: [UInt8]? = nil, _ router: inout ClusterRouter
    ) -> Bool {
        let request = ControlRequest(question, loop: number)
        var stream = AnswerStream(request: request, isSilent: isSilent, success: success)
        if router.hasOutstanding(connection) {
            stream.question = request
        } else if shared.cluster?.post(.request(request)) != true {
            question.giveUp(in: shared.cluster)
            return failRequest("too many requests under way", connection, isSilent, &router)
        }
        start(stream, for: connection)
        return true
    }

    /// Reports that the node could not carry out a client's request, and returns false.
    mutating func failRequest(
        _ reason: String, _ connection: ConnectionPointer, _ isSilent: Bool,
        _ router: inout ClusterRouter
    ) -> Bool {
        if isSilent {
            cutOff(connection, &router)
        } else {
            reply.bytes.append(text: "SERVER_ERROR \(reason)\r\n")
        }
        return false
    }

    /// Sends the next chunk of each streamed reply whose client is ready for more.
    mutating func runStreams(_ router: inout ClusterRouter) {
        hasRunnableStream = false
        for connection in streams
        where connection.state.isStreaming && !connection.state.isBlocked
            && !router.hasOutstanding(connection)
        {
            run(connection, &router)
        }
    }

    /// Continues the stream of a lingering connection, so that the commands behind it are read.
    mutating func runDiscardedStream(_ connection: ConnectionPointer, _ router: inout ClusterRouter)
    {
        // A region is sent straight to the socket, where it would pass for a sign of success.
        guard let stream = connection.state.stream, !(stream.pointee is RegionStream),
            !connection.state.isBlocked
        else { return }
        run(connection, &router)
    }

    private mutating func run(_ connection: ConnectionPointer, _ router: inout ClusterRouter) {
        assignReplyBuffer(for: connection, &router)
        let step = connection.state.stream?.pointee.produce(shared, at: now, into: &reply.bytes)
        if let region = (connection.state.stream?.pointee as? RegionStream)?.region {
            handOver(region, to: connection, &router)
        } else {
            deliver(&router)
        }
        guard connection.state.isStreaming else { return }
        switch step {
        case .more: if !connection.state.isBlocked { hasRunnableStream = true }
        case .waiting: return
        case .ended, nil: end(connection, &router)
        case .failed: close(connection, reason: .error, &router)
        }
    }

    /// Ends a connection's stream and resumes reading its commands.
    private mutating func end(_ connection: ConnectionPointer, _ router: inout ClusterRouter) {
        let login = connection.state.stream?.pointee as? AnswerStream<AuthQuestion, AuthAnswer>
        connection.state.endStream(at: now.second)
        streams.removeAll { $0 == connection }
        if connection.state.isLoggingIn { finishLogin(connection, login?.answer) }
        proceed(connection, &router)
    }

    /// Handles input or a disconnect on a connection that is being sent a stream.
    mutating func receiveInStream(
        _ connection: ConnectionPointer, _ events: UInt32, _ router: inout ClusterRouter
    ) {
        if events & (EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 {
            // The client may have sent further `noreply` commands before it left. Keep them until
            // the stream ends. Only a one-shot watch stops epoll from repeating these events.
            if connection.state.stream?.pointee.isQuiet == true {
                return setInterest(connection, ConnectionState.noInterest)
            }
            // The client is gone, but run its last command anyway, since it may release a lock.
            if connection.state.stream?.pointee.watchesClient == false
                && !router.hasOutstanding(connection)
            {
                run(connection, &router)
            }
            return close(connection, &router)
        }
        if events & EPOLLRDHUP.rawValue != 0 { return finishSending(connection, &router) }
        guard events & EPOLLIN.rawValue != 0, connection.state.stream?.pointee.discardsInput == true
        else {
            return
        }
        let count = withUnsafeTemporaryAllocation(byteCount: Self.droppedBytes, alignment: 16) {
            $0.baseAddress.map { receive(connection, $0, Self.droppedBytes) } ?? 0
        }
        if count == 0 { return finishSending(connection, &router) }
        if count < 0 && errno != EAGAIN && errno != EINTR { close(connection, &router) }
    }

    /// Handles EOF from a client during a streamed reply.
    ///
    /// The client may have disconnected, or may have closed only its sending side, as `nc` does.
    private mutating func finishSending(
        _ connection: ConnectionPointer, _ router: inout ClusterRouter
    ) {
        guard connection.pointee.tls == nil else { return close(connection, &router) }
        connection.state.finishSending()
        setInterest(connection, 0)
        // On a Unix socket, epoll itself tells a disconnect from a half-close.
        if connection.pointee.peer.isUnix { return }
        // Probe for a disconnect with one byte, which a closed socket answers with a TCP reset. A
        // client that is still reading never sees the byte, because it is sent out of band (RFC
        // 9293, section 3.8.5).
        var probe: UInt8 = 0
        let flags = Int32(MSG_OOB) | Int32(MSG_NOSIGNAL)
        _ = send(connection.pointee.descriptor, &probe, 1, flags)
        // TCP keepalive detects a later disconnect.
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

    /// Publishes this event loop iteration's events to the `watch` clients.
    mutating func publishEvents() {
        shared.watchers.publish(tap, waking: shared.inboxes)
        tap.removeAll()
    }
}
