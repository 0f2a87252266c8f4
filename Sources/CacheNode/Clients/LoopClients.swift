// The connections of one loop: how they come and go, and what is sent to them.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization
internal import TLS

/// The connections that a loop serves, other nodes' among them, and the replies on their way there.
///
/// It knows nothing of what commands mean: ``DataLoop`` receives and executes them.
struct LoopClients: ~Copyable {
    private let anchor = Anchor()

    let shared: NodeShared
    let shards: ShardAccess
    /// The number of the loop.
    let number: Int
    let counters: LoopCounters
    let epoll: Int32
    /// The time of the turn.
    var now: ClockReading
    /// The latest connection; each knows the one before.
    private(set) var latest: ConnectionPointer?
    /// Connections that were closed, until their memory is freed.
    private(set) var closed: [ConnectionPointer] = []
    /// Connections whose commands have come and go on in the next turn, or in this one.
    private(set) var yielded: [ConnectionPointer] = []
    /// Connections that are being sent a stream.
    var streams: [ConnectionPointer] = []
    /// True if one of them can go on at once.
    var hasRunnableStream = false
    /// The replies that are being composed, and the connection that they are for.
    var reply = ReplyBuffer(capacity: replyBytes)
    var replyOwner: ConnectionPointer?
    /// Its size at first, and up to which it is kept.
    private static let (replyBytes, keptReplyBytes) = (64 << 10, 4 << 20)
    /// Requests to other nodes, and the replies of connections that wait for any.
    var router: ClusterRouter
    let host: LoopHost
    /// True if the router takes part in turns: on a node that is alone, once a client has needed
    /// it.
    var isRouting: Bool
    var memory: ClientMemory
    var encryption: LoopEncryption
    /// The events of this turn for watchers.
    var tap: WatchTap
    var lastIdleCheckSecond: UInt32 = 0
    /// True once the loop was told to stop: new connections are not served.
    var isStopping = false

    init(_ shared: NodeShared, loop: Int, epoll: Int32, _ parser: RequestParser) {
        self.shared = shared
        shards = shared.shards.access
        number = loop
        counters = shared.counters[loop]
        self.epoll = epoll
        now = shared.clock.reading
        host = LoopHost(shared, loop: loop, parser)
        router = ClusterRouter(
            host, id: shared.cluster?.member.id ?? NodeID(0), life: shared.cluster?.life ?? 0,
            balance: shared.configuration.balance, parser: parser)
        isRouting = shared.cluster != nil
        memory = ClientMemory(shared.configuration)
        encryption = LoopEncryption(shared)
        tap = WatchTap(shared.watchers, shared.prefixes)
    }

    /// All connections, the latest first; the one that is looked at may be closed.
    var all: ConnectionSequence { ConnectionSequence(upcoming: latest) }

    /// True if some can go on whatever epoll says.
    var mustGoOn: Bool {
        hasRunnableStream || !yielded.isEmpty || !closed.isEmpty || canDecrypt
    }

    /// Takes the connections whose commands go on.
    mutating func takeYielded() -> [ConnectionPointer] {
        defer { yielded.removeAll(keepingCapacity: true) }
        for connection in yielded { connection.pointee.hasYielded = false }
        return yielded
    }

    /// Has commands go on that have come already.
    mutating func goOn(_ connection: ConnectionPointer) {
        guard connection.pointee.phase != .streaming, !connection.pointee.isBatched,
            !connection.pointee.hasYielded, connection.pointee.input.count > 0
        else { return }
        connection.pointee.hasYielded = true
        yielded.append(connection)
    }

    /// Leaves a connection's further commands for the next turn: others are waiting.
    mutating func yieldTurn(_ connection: ConnectionPointer) {
        counters.add(.connectionYields, 1)
        connection.pointee.hasYielded = true
        yielded.append(connection)
    }

    /// Gives memory back that a long reply took, and tells the pool of the rest.
    mutating func tendBuffers() {
        let growth = memory.takeGrowth()
        if growth != 0 { shared.shards.pool.charge(growth) }
        if reply.bytes.capacity > Self.keptReplyBytes && reply.count == 0 {
            reply = ReplyBuffer(capacity: Self.replyBytes)
        }
        counters.set(.bufferBytes, to: UInt64(max(0, memory.bufferBytes)))
    }

    // MARK: Beginning

    /// Serves a client.
    mutating func adopt(_ descriptor: Int32, listener: Int, peer: PeerAddress) {
        if !shared.listeners[listener].isUnix {
            var one: Int32 = 1
            setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, 4)
            // A client whose machine is gone must not hold its buffers for ever.
            setsockopt(descriptor, SOL_SOCKET, SO_KEEPALIVE, &one, 4)
        }
        add(descriptor, listener: listener, from: peer, node: nil)
    }

    /// Serves another node, which has proved who it is.
    mutating func adopt(_ peer: GreetedPeer) {
        add(
            peer.descriptor, listener: 0, from: PeerAddress(farEndOf: peer.descriptor), node: peer)
    }

    private mutating func add(
        _ descriptor: Int32, listener: Int, from peer: PeerAddress, node: GreetedPeer?
    ) {
        let isPeer = node != nil
        let connection = ConnectionPointer.allocate(capacity: 1)
        let identifier = shared.connectionNumbers.wrappingAdd(1, ordering: .relaxed).newValue
        connection.initialize(
            to: Connection(
                descriptor: descriptor, number: identifier, listener: listener, peer: peer,
                second: now.second, node: node?.node))
        if let stream = node?.tls, let workspace = encryption.workspace {
            stream.move(to: workspace)
            connection.pointee.tls = stream
        }
        let isEncrypted = !isPeer && shared.listeners[listener].usesTLS
        let logsIn = !isPeer && shared.accounts != nil
        if logsIn { connection.pointee.phase = .login }
        if !isPeer { connection.pointee.speech = Speech(shared.listeners[listener].spoken) }
        if isEncrypted || logsIn {
            connection.pointee.admissionSecond = now.second + LoopEncryption.admissionSeconds
        }
        guard !isStopping, !isEncrypted || beginSession(connection),
            kiln_epoll_add(
                epoll, descriptor, EPOLLIN.rawValue, UInt64(UInt(bitPattern: connection))) == 0
        else {
            Glibc.close(descriptor)
            if !isPeer { leave(peer) }
            connection.deinitialize(count: 1)
            connection.deallocate()
            return
        }
        connection.pointee.next = latest
        latest?.pointee.previous = connection
        latest = connection
        memory.bufferBytes += connection.pointee.ownBytes
        counters.add(.currentConnections, 1)
        counters.add(.totalConnections, 1)
        tap.noteOpened(peer, descriptor: descriptor)
    }

    // MARK: End

    /// Ends a connection; its memory is freed when the turn's commands are done, since events and
    /// windows may still name it.
    mutating func close(_ connection: ConnectionPointer, _ reason: CloseReason? = nil) {
        guard connection.pointee.phase != .closed else { return }
        tap.noteClosed(
            connection.pointee.peer, descriptor: connection.pointee.descriptor,
            reason ?? connection.pointee.closeReason)
        if connection.pointee.tls != nil { connection.pointee.endSession() }
        connection.pointee.phase = .closed
        if !yielded.isEmpty { yielded.removeAll { $0 == connection } }
        if !encryption.waiting.isEmpty { encryption.waiting.removeAll { $0 == connection } }
        if replyOwner == connection { dropReplies() }
        dropOutput(connection)
        if let upload = connection.pointee.takeUpload() { upload.abandon(shards: shards) }
        if let stream = connection.pointee.stream {
            let isCut = connection.pointee.routed.map(router.replies.cut.contains) ?? false
            if isCut { stream.cancel(shared) } else { stream.abandon(shared) }
        }
        dropStream(connection)
        dropQueue(connection)
        Glibc.close(connection.pointee.descriptor)
        if let previous = connection.pointee.previous {
            previous.pointee.next = connection.pointee.next
        } else {
            latest = connection.pointee.next
        }
        connection.pointee.next?.pointee.previous = connection.pointee.previous
        if !connection.pointee.isPeer { leave(connection.pointee.peer) }
        counters.add(.currentConnections, -1)
        closed.append(connection)
    }

    /// A client's place is free; other nodes take none.
    private func leave(_ peer: PeerAddress) {
        shared.addresses.leave(peer)
        shared.connections.wrappingSubtract(1, ordering: .relaxed)
    }

    /// Frees the memory of closed connections.
    mutating func freeClosed() {
        for connection in closed {
            // Not before: a window of the turn may still lie in it.
            connection.pointee.input.release()
            noteInput(connection)
            connection.pointee.tls?.drop()
            noteSession(connection)
            memory.bufferBytes -= connection.pointee.ownBytes
            connection.deinitialize(count: 1)
            connection.deallocate()
        }
        closed.removeAll(keepingCapacity: true)
    }
}

/// Connections, each followed by the one that came before it.
struct ConnectionSequence: Sequence, IteratorProtocol {
    fileprivate var upcoming: ConnectionPointer?

    mutating func next() -> ConnectionPointer? {
        guard let connection = upcoming else { return nil }
        upcoming = connection.pointee.next
        return connection
    }
}

extension ClockReading {
    /// The second of the node's clock, as connections note it.
    var second: UInt32 { UInt32(truncatingIfNeeded: instant.nanoseconds / 1_000_000_000) }
}
