// Receives from sockets, decrypting with OpenSSL on TLS connections.
internal import CLinux
internal import Glibc
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Routing
internal import TLS

/// A loop's state for its encrypted connections.
struct LoopEncryption {
    /// The time in which an iteration begins handshakes; a slow node must still answer its links.
    private static let handshakeTime = Interval.milliseconds(10)

    /// The workspace shared by the loop's TLS sessions; nil if TLS is off.
    let workspace: TLSWorkspace?
    /// On a guest, its own account if that has restrictions.
    var guestAccount: Account?
    /// Connections with input left in their TLS session, which epoll will not report.
    var waiting: [ConnectionPointer] = []
    /// The TLS handshakes that this event loop iteration has begun, and those it has continued.
    ///
    /// Each has its own limit, so that new clients cannot keep the others from finishing.
    var handshakes = (begun: 0, continued: 0)
    /// The time after which this iteration begins no further handshake.
    private var handshakesEnd = Instant.distantPast
    /// The version of the account list that this loop's clients were last checked against.
    var accountGeneration = 0

    init(_ shared: NodeShared) {
        workspace =
            shared.tls == nil && shared.cluster?.tls == nil
                && shared.cluster?.guest?.settings.tls == nil ? nil : TLSWorkspace()
    }

    /// Counts a step of a handshake, and returns false if it must wait for a later iteration.
    fileprivate mutating func admitStep(isFirst: Bool, at now: Instant) -> Bool {
        guard isFirst else {
            handshakes.continued += 1
            return handshakes.continued <= PeerHandshake.limitPerTurn
        }
        if handshakes.begun == 0 { handshakesEnd = now + Self.handshakeTime }
        handshakes.begun += 1
        return handshakes.begun <= PeerHandshake.limitPerTurn && now < handshakesEnd
    }
}

extension LoopClients {
    /// Starts TLS on a new connection; returns false if memory is exhausted.
    mutating func beginSession(_ connection: ConnectionPointer) -> Bool {
        let check = shared.listeners[connection.pointee.listener].clientCheck
        guard let keeper = shared.tls, let workspace = encryption.workspace,
            let stream = TLSStream(keeper.context(check), workspace)
        else { return false }
        connection.pointee.tls = stream
        return true
    }

    /// Updates the memory accounting for a connection's TLS buffers after I/O.
    mutating func noteSession(_ connection: ConnectionPointer) {
        if let stream = connection.pointee.tls { memory.bufferBytes += stream.takeGrowth() }
    }

    /// Receives like `recv`, decrypting if the connection uses TLS.
    @inline(__always)
    mutating func receive(
        _ connection: ConnectionPointer, _ start: UnsafeMutableRawPointer, _ room: Int
    ) -> Int {
        if connection.pointee.tls != nil { return decrypt(connection, start, room) }
        if !connection.state.hasSpoken, let count = detectTLS(connection, start, room) {
            return count
        }
        return recv(connection.pointee.descriptor, start, room, 0)
    }

    /// Starts TLS if a client's first byte asks for it, on a port that also serves plaintext.
    ///
    /// - Returns: The result of receiving, or nil if the connection stays in plaintext.
    @inline(never)
    private mutating func detectTLS(
        _ connection: ConnectionPointer, _ start: UnsafeMutableRawPointer, _ room: Int
    ) -> Int? {
        guard shared.tls != nil, !connection.pointee.isPeer,
            shared.listeners[connection.pointee.listener].usesTLS
        else { return nil }
        var first: UInt8 = 0
        let count = recv(connection.pointee.descriptor, &first, 1, Int32(MSG_PEEK))
        guard count > 0 else { return count }
        // No command begins with the type of a handshake record (RFC 8446, section 5.1).
        guard first == 0x16 || !shared.transition.allowsPlaintext else { return nil }
        guard beginSession(connection) else {
            errno = ENOMEM
            return -1
        }
        memory.bufferBytes += TLSStream.memoryBytes
        connection.state.beginHandshake(at: now.second)
        return decrypt(connection, start, room)
    }

    @inline(never)
    private mutating func decrypt(
        _ connection: ConnectionPointer, _ start: UnsafeMutableRawPointer, _ room: Int
    ) -> Int {
        guard let stream = connection.pointee.tls else { return 0 }
        let wasReady = stream.isReady
        if !wasReady {
            // The first step is the costly one, and is wasted on a client that has given up.
            if !stream.hasReceived, SocketProbe.hasHungUp(connection.pointee.descriptor) {
                return 0
            }
            guard encryption.admitStep(isFirst: !stream.hasReceived, at: shared.clock.now) else {
                // The time in this node's queue must not use up the client's deadline.
                if !stream.hasReceived { connection.state.beginHandshake(at: now.second) }
                // The socket stays readable, so a later iteration retries.
                errno = EAGAIN
                return -1
            }
        }
        let count = stream.receive(
            connection.pointee.descriptor,
            into: UnsafeMutableRawBufferPointer(start: start, count: room))
        let code = errno
        noteSession(connection)
        if !wasReady && (stream.isReady || !stream.failure.isEmpty) {
            counters.add(stream.isReady ? .handshakes : .handshakeErrors, 1)
        }
        if stream.hasUnread && !encryption.waiting.contains(connection) {
            encryption.waiting.append(connection)
        }
        errno = code
        return count
    }

    /// Handles the result of a `recv`; returns false if no data arrived, closing the connection on
    /// EOF or error.
    mutating func noteReceived(
        _ count: Int, _ connection: ConnectionPointer, _ router: inout ClusterRouter
    ) -> Bool {
        if count > 0 {
            counters.add(.bytesRead, count)
            connection.state.noteInput(at: now.second)
            connection.pointee.routing.lastInput = now.instant
            return true
        }
        if count < 0 && (errno == EAGAIN || errno == EINTR) { return false }
        if count == 0 && router.hasOutstanding(connection) {
            // The client has stopped sending but may still read its pending replies.
            noteHangUp(connection, &router)
            connection.state.beginClosing()
            setInterest(connection, ConnectionState.noInterest)
            return false
        }
        close(connection, reason: count < 0 ? .error : nil, &router)
        return false
    }

    // MARK: Input buffered by TLS

    /// True if some connection is ready to process input buffered in its TLS session.
    var canDecrypt: Bool { encryption.waiting.contains { !$0.state.isBusy } }

    /// Removes and returns the connections with buffered TLS input; called once per iteration.
    mutating func takeUnread() -> [ConnectionPointer] {
        encryption.handshakes = (0, 0)
        guard !encryption.waiting.isEmpty else { return [] }
        defer { encryption.waiting.removeAll(keepingCapacity: true) }
        return encryption.waiting
    }

    /// Returns true if a connection can process its buffered TLS input now; requeues it if busy.
    mutating func canProcessBufferedInput(_ connection: ConnectionPointer) -> Bool {
        guard !connection.state.isClosed, !connection.state.isClosing,
            connection.pointee.tls?.hasUnread == true
        else { return false }
        guard connection.state.isBusy || connection.state.isBatched else { return true }
        encryption.waiting.append(connection)
        return false
    }
}
