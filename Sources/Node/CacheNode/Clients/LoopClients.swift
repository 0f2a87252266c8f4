// Opens, tracks and closes the connections of one event loop.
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
internal import TLS

/// The client and peer connections that a loop serves, with their pending replies.
///
/// This type does not interpret commands; ``DataLoop`` parses and executes them. Methods that send
/// replies or close a connection take the loop's router, which decides the order of replies.
struct LoopClients: ~Copyable {
    private let anchor = Anchor()

    let shared: NodeShared
    let shards: ShardAccess
    /// The index of the event loop.
    let number: Int
    let counters: LoopCounters
    let epoll: Int32
    /// The clock reading for the current iteration.
    var now: ClockReading
    /// The newest connection, which is the head of the linked list of all connections.
    private(set) var latest: ConnectionPointer?
    /// Closed connections whose memory has not been freed yet.
    private(set) var closed: [ConnectionPointer] = []
    /// Connections with buffered commands to run in this iteration or the next.
    private(set) var yielded: [ConnectionPointer] = []
    /// The connections that are receiving a streamed reply.
    var streams: [ConnectionPointer] = []
    /// True if some stream can produce output immediately.
    var hasRunnableStream = false
    /// The buffer in which replies are built, and the connection it currently belongs to.
    var reply = ReplyBuffer(capacity: replyBytes)
    var replyOwner: ConnectionPointer?
    /// The reply buffer's initial size, and the largest size kept for reuse.
    private static let (replyBytes, keptReplyBytes) = (64 << 10, 4 << 20)
    var memory: ClientMemory
    var encryption: LoopEncryption
    /// The events collected for `watch` clients in this event loop iteration.
    var tap: WatchTap
    /// The second in which timeouts were last checked, and whether a connection had one running.
    var lastReview: (second: UInt32, hasTimeouts: Bool) = (0, false)
    /// True once the loop is stopping and rejects new connections.
    var isStopping = false

    init(_ shared: NodeShared, loop: Int, epoll: Int32) {
        self.shared = shared
        shards = shared.shards.access
        number = loop
        counters = shared.counters[loop]
        self.epoll = epoll
        now = shared.clock.reading
        memory = ClientMemory(shared.configuration)
        encryption = LoopEncryption(shared)
        tap = WatchTap(shared.watchers, shared.prefixes)
    }

    /// All connections, newest first.
    ///
    /// It is safe to close the current connection while iterating.
    var all: ConnectionSequence { ConnectionSequence(upcoming: latest) }

    /// True if some connection has work to do without a new epoll event.
    var hasPendingWork: Bool {
        hasRunnableStream || !yielded.isEmpty || !closed.isEmpty || canDecrypt
    }

    /// Removes and returns the connections with buffered commands to run.
    mutating func takeYielded() -> [ConnectionPointer] {
        defer { yielded.removeAll(keepingCapacity: true) }
        for connection in yielded { connection.state.endYield() }
        return yielded
    }

    /// Schedules a connection's buffered commands to run without waiting for more input.
    private mutating func scheduleBufferedCommands(_ connection: ConnectionPointer) {
        guard connection.pointee.input.count > 0, connection.state.scheduleCommands() else {
            return
        }
        yielded.append(connection)
    }

    /// Continues serving a connection after a pause, a stream or a wait for the client to read.
    mutating func proceed(_ connection: ConnectionPointer, _ router: inout ClusterRouter) {
        switch connection.state.nextStep(hasOutstanding: router.hasOutstanding(connection)) {
        case .wait: return
        case .close: return close(connection, &router)
        case .stayPaused: break
        case .stream: hasRunnableStream = true
        case .read: scheduleBufferedCommands(connection)
        }
        setInterest(connection, connection.state.interest)
    }

    /// Defers a connection's remaining commands to the next iteration, so that others get served.
    mutating func yieldTurn(_ connection: ConnectionPointer) {
        counters.add(.connectionYields, 1)
        connection.state.yieldTurn()
        yielded.append(connection)
    }

    /// Records that a client has sent a command that may change an item.
    @inline(__always)
    func noteWrite(of connection: ConnectionPointer) {
        if !connection.state.hasWritten { noteFirstWrite(of: connection) }
    }

    @inline(never)
    private func noteFirstWrite(of connection: ConnectionPointer) {
        connection.state.noteWrite()
        if !connection.state.isPeer && !connection.state.isTool {
            shared.cluster?.noteDirectWriter()
        }
        if connection.pointee.isEncryptedWriter { counters.add(.encryptedWriters, 1) }
    }

    /// Counts buffer growth against the memory limit and shrinks oversized buffers.
    mutating func maintainBuffers(_ router: inout ClusterRouter) {
        let growth = memory.takeGrowth()
        if growth != 0 { shared.shards.pool.charge(growth) }
        if reply.bytes.capacity > Self.keptReplyBytes && reply.count == 0 {
            reply = ReplyBuffer(capacity: Self.replyBytes)
        }
        counters.set(.bufferBytes, to: UInt64(max(0, memory.bufferBytes)))
        if now.second != lastReview.second { releaseIdleBuffers(&router) }
    }

    /// Returns the empty buffers that a burst has grown to the system; this runs once per second.
    ///
    /// A busy loop would need them again at once, so it does this only once a minute.
    private mutating func releaseIdleBuffers(_ router: inout ClusterRouter) {
        let isBusy = memory.isBusy(movedBytes: counters[.bytesRead] &+ counters[.bytesWritten])
        if isBusy && now.second % 60 != 0 { return ProcessMemory.keepHeap() }
        if reply.bytes.capacity > Self.replyBytes && reply.count == 0 {
            reply = ReplyBuffer(capacity: Self.replyBytes)
        }
        router.releaseIdleBuffers()
        ProcessMemory.trimThreadHeap()
    }

    // MARK: Opening

    /// Starts serving a client connection.
    mutating func adopt(_ descriptor: Int32, listener: Int, peer: PeerAddress, hasGivenUp: Bool) {
        if !peer.isUnix {
            var one: Int32 = 1
            setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, 4)
            // Keepalive frees the buffers of a client whose machine has disappeared.
            setsockopt(descriptor, SOL_SOCKET, SO_KEEPALIVE, &one, 4)
        }
        add(descriptor, listener: listener, from: peer, node: nil)
        if hasGivenUp, let latest, latest.pointee.descriptor == descriptor { latest.state.giveUp() }
    }

    /// Starts serving a connection from an authenticated node.
    mutating func adopt(_ peer: GreetedPeer) {
        add(
            peer.descriptor, listener: 0, from: PeerAddress(farEndOf: peer.descriptor), node: peer)
    }

    private mutating func add(
        _ descriptor: Int32, listener: Int, from peer: PeerAddress, node: GreetedPeer?
    ) {
        let isPeer = node != nil
        let connection = ConnectionPointer.allocate(capacity: 1)
        let identifier = shared.clientCount.nextNumber()
        let isEncrypted =
            !isPeer && shared.listeners[listener].usesTLS && !shared.transition.allowsPlaintext
        let hasAccounts = !isPeer && shared.accounts != nil
        let logsIn = hasAccounts && !shared.transition.allowsAnonymous
        var state = ConnectionState(
            isPeer: isPeer, speaking: isPeer ? .ascii : shared.listeners[listener].spoken,
            logsIn: logsIn, startsTLS: isEncrypted,
            trustsLocalUsers: shared.configuration.trustsLocalUsers, at: now.second)
        if hasAccounts && !logsIn { state.offerLogin() }
        reviewGuestAccount()
        if let account = encryption.guestAccount { state.limit(to: account) }
        let takesPartialReplies =
            !isPeer
            && shared.configuration.cluster?.resilience.partialReplies.includesClient(
                isUnix: peer.isUnix)
                == true
        connection.initialize(
            to: Connection(
                at: connection, descriptor: descriptor, number: identifier, listener: listener,
                peer: peer, node: node?.node, takesPartialReplies: takesPartialReplies, state))
        if !isPeer {
            connection.pointee.routing.caller = Caller(
                of: descriptor, at: peer, number: identifier, on: shared.cluster?.member.id)
        }
        if let stream = node?.tls, let workspace = encryption.workspace {
            stream.move(to: workspace)
            connection.pointee.tls = stream
        }
        guard !isStopping, !isEncrypted || beginSession(connection),
            kiln_epoll_add(
                epoll, descriptor, EPOLLIN.rawValue, UInt64(UInt(bitPattern: connection))) == 0
        else {
            Glibc.close(descriptor)
            if !isPeer { shared.clientCount.leave(peer) }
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

    // MARK: Closing

    /// Closes a connection but defers freeing it.
    ///
    /// This iteration's epoll events and unparsed input may still point to the connection.
    mutating func close(
        _ connection: ConnectionPointer, reason: CloseReason? = nil, _ router: inout ClusterRouter
    ) {
        guard !connection.state.isClosed else { return }
        // A short connection may never be seen by the review that runs once per second.
        shared.transition.review(connection, shared, at: now.second)
        if connection.pointee.isEncryptedWriter { counters.add(.encryptedWriters, -1) }
        let unfinished = connection.state.close(reason)
        tap.noteClosed(
            connection.pointee.peer, descriptor: connection.pointee.descriptor,
            connection.state.closeReason)
        if connection.pointee.tls != nil { connection.pointee.endSession() }
        if !yielded.isEmpty { yielded.removeAll { $0 == connection } }
        if !encryption.waiting.isEmpty { encryption.waiting.removeAll { $0 == connection } }
        if replyOwner == connection { dropReplies() }
        dropOutput(connection)
        if !memory.uploaders.isEmpty { memory.uploaders.removeAll { $0 == connection } }
        endReservation(of: connection, &router)
        switch consume unfinished {
        case .nothing: break
        case .upload(let upload): router.abandonUpload(upload.value)
        case .stream(let stream):
            let isCut = connection.pointee.routed.map(router.cutConnections.contains) ?? false
            if isCut { stream.cancel(shared) } else { stream.abandon(shared) }
            streams.removeAll { $0 == connection }
        }
        memory.addUnreadBytes(router.disconnect(&connection.pointee.routing))
        // Closing alone leaves the socket in epoll while a child process or systemd has a copy.
        epoll_ctl(epoll, EPOLL_CTL_DEL, connection.pointee.descriptor, nil)
        Glibc.close(connection.pointee.descriptor)
        if let previous = connection.pointee.previous {
            previous.pointee.next = connection.pointee.next
        } else {
            latest = connection.pointee.next
        }
        connection.pointee.next?.pointee.previous = connection.pointee.previous
        if !connection.pointee.isMember { shared.clientCount.leave(connection.pointee.peer) }
        if connection.pointee.guest?.pass.isLeaseLink == true, let guest = connection.pointee.node {
            shared.cluster?.guests.removeLink(of: guest, at: now.instant)
        }
        counters.add(.currentConnections, -1)
        closed.append(connection)
    }

    /// Frees the memory of closed connections.
    mutating func freeClosed() {
        for connection in closed {
            // The buffer was kept until now because the parser may still have pointed into it.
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

/// Iterates over a loop's connections, newest first.
struct ConnectionSequence: Sequence, IteratorProtocol {
    fileprivate var upcoming: ConnectionPointer?

    mutating func next() -> ConnectionPointer? {
        guard let connection = upcoming else { return nil }
        upcoming = connection.pointee.next
        return connection
    }
}

extension ClockReading {
    /// The node's clock in whole seconds, as used for connection timestamps.
    var second: UInt32 { UInt32(truncatingIfNeeded: instant.nanoseconds / 1_000_000_000) }
}
