// What comes from a socket; where it is encrypted, through a session of OpenSSL.
internal import Glibc
internal import NodeControl
internal import NodeTransport
internal import TLS

/// A loop's state for its encrypted connections.
struct LoopEncryption {
    /// Seconds from accepting a client until it must have greeted, and logged in where it has to.
    static let admissionSeconds: UInt32 = 5

    /// One for all sessions of the loop; nil where none is encrypted.
    let workspace: TLSWorkspace?
    /// Connections whose received bytes did not all fit: the socket will not tell of the rest.
    var waiting: [ConnectionPointer] = []
    /// Handshakes of this turn.
    var handshakes = 0
    /// The generation of the accounts by which the loop's clients were judged.
    var accountGeneration = 0

    init(_ shared: NodeShared) {
        workspace = shared.tls == nil && shared.cluster?.tls == nil ? nil : TLSWorkspace()
    }
}

extension LoopClients {
    /// Begins the session of a new connection; false where there is no memory for it.
    mutating func beginSession(_ connection: ConnectionPointer) -> Bool {
        let check = shared.listeners[connection.pointee.listener].clientCheck
        guard let keeper = shared.tls, let workspace = encryption.workspace,
            let stream = TLSStream(keeper.context(check), workspace)
        else { return false }
        connection.pointee.tls = stream
        return true
    }

    /// Keeps account of what a connection's session holds back, after something went through it.
    mutating func noteSession(_ connection: ConnectionPointer) {
        if let stream = connection.pointee.tls { memory.bufferBytes += stream.takeGrowth() }
    }

    /// `recv`, through the session of a connection that has one.
    @inline(__always)
    mutating func take(
        _ connection: ConnectionPointer, _ start: UnsafeMutableRawPointer, _ room: Int
    ) -> Int {
        if connection.pointee.tls != nil { return decrypt(connection, start, room) }
        return recv(connection.pointee.descriptor, start, room, 0)
    }

    @inline(never)
    private mutating func decrypt(
        _ connection: ConnectionPointer, _ start: UnsafeMutableRawPointer, _ room: Int
    ) -> Int {
        guard let stream = connection.pointee.tls else { return 0 }
        let wasReady = stream.isReady
        if !wasReady {
            guard encryption.handshakes < PeerHandshake.limitPerTurn else {
                // The socket stays readable: its turn comes.
                errno = EAGAIN
                return -1
            }
            encryption.handshakes += 1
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

    /// Counts what came of a `recv`; false where that is nothing, and the connection may have to
    /// end.
    mutating func noteReceived(_ count: Int, _ connection: ConnectionPointer) -> Bool {
        if count > 0 {
            counters.add(.bytesRead, count)
            connection.pointee.lastActiveSecond = now.second
            return true
        }
        if count < 0 && (errno == EAGAIN || errno == EINTR) { return false }
        if count == 0 && hasOutstanding(connection) {
            // It says nothing more, and may still read what it has asked for.
            connection.pointee.phase = .closing
            setInterest(connection, 0)
            return false
        }
        close(connection, count < 0 ? .error : nil)
        return false
    }

    // MARK: Bytes that have come before

    /// True if a connection can go on with bytes that it has received before.
    var canDecrypt: Bool { encryption.waiting.contains { !$0.pointee.isBusy } }

    /// Takes the connections that have such bytes; called once a turn.
    mutating func takeUnread() -> [ConnectionPointer] {
        encryption.handshakes = 0
        guard !encryption.waiting.isEmpty else { return [] }
        defer { encryption.waiting.removeAll(keepingCapacity: true) }
        return encryption.waiting
    }

    /// Returns true if one of them goes on now; if it can only later, it will be asked again.
    mutating func mayGoOn(_ connection: ConnectionPointer) -> Bool {
        guard connection.pointee.phase != .closed, connection.pointee.phase != .closing,
            connection.pointee.tls?.hasUnread == true
        else { return false }
        guard connection.pointee.isBusy || connection.pointee.isBatched else { return true }
        encryption.waiting.append(connection)
        return false
    }
}

extension Connection {
    /// True if it takes nothing more for now.
    var isBusy: Bool { isBlocked || hasYielded || phase == .streaming }

    /// The size, buffers aside.
    var ownBytes: Int { MemoryLayout<Connection>.stride + (tls == nil ? 0 : TLSStream.memoryBytes) }
}
