// Accepts new connections; one event loop does this for all loops.
internal import CLinux
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// Accepts connections and distributes them round-robin to the loops; only loop 0 uses it.
struct Acceptor {
    /// The maximum number of connections accepted per listener in one event loop iteration.
    private static let limitPerTurn = 64
    /// The longest time for which a starting near node refuses clients, or leaves them waiting.
    ///
    /// The router then waits up to a second for a routing table, and both waits must end before
    /// the clients' recommended timeout of 4 s. Without a table, reads miss and writes get errors.
    private static let startTimeout: Duration = .milliseconds(1_500)

    private let shared: NodeShared
    private let epoll: Int32
    private let counters: LoopCounters
    private var nextLoop = 0
    /// The time when the node ran out of file descriptors and paused accepting; nil if not paused.
    private var pausedAt: Instant?
    /// The end of ``startTimeout``; nil once the listeners are watched.
    private var startDeadline: Instant?
    /// True while new clients wait in the backlog, because the node is restarting in place.
    private var isHeld: Bool
    /// The listeners whose backlog still has clients that waited through a stall or a long restart.
    private var overdue: [Int] = []
    private var reserved = ReservedConnections()

    init(_ shared: NodeShared, epoll: Int32) {
        self.shared = shared
        self.epoll = epoll
        counters = shared.counters[0]
        isHeld = shared.restart.isHeir
        if shared.configuration.isNear {
            startDeadline = shared.clock.now.advanced(by: Self.startTimeout)
        }
    }

    /// Registers the listeners with epoll; a near node does that later, in ``beginServing()``.
    static func listen(_ shared: NodeShared, _ epoll: Int32) throws(NodeError) {
        if !shared.configuration.isNear { try watch(shared, epoll) }
    }

    /// Starts to accept a near node's clients, unless it does so already.
    mutating func beginServing() {
        guard startDeadline.take() != nil, !shared.isStopping.load(ordering: .relaxed) else {
            return
        }
        // Clients may have waited at a socket unit's socket for any time.
        if !shared.restart.isHeir, shared.listeners.contains(where: \.isManaged) { noteStall() }
        do throws(NodeError) {
            try shared.listenOnUnixSocket()
            try Self.watch(shared, epoll)
        } catch {
            shared.logger.error("cannot accept clients: \(error)")
            shared.askToStop()
        }
    }

    /// Starts to accept clients if a near node has not begun to serve in time.
    mutating func checkStart(at now: Instant) {
        if let startDeadline, now >= startDeadline { beginServing() }
    }

    private static func watch(_ shared: NodeShared, _ epoll: Int32) throws(NodeError) {
        for (position, listener) in shared.listeners.enumerated() {
            guard
                kiln_epoll_add(epoll, listener.descriptor, EPOLLIN.rawValue, UInt64(position + 1))
                    == 0 || errno == EEXIST
            else { throw .system(call: "epoll_ctl", code: errno) }
        }
    }

    /// Accepts a listener's pending connections and assigns each to an event loop.
    ///
    /// Connections for loop 0 are added directly to `clients`.
    mutating func accept(_ listener: Int, for clients: inout LoopClients) {
        guard !isHeld else { return setListening(0) }
        admitAdministrators(for: &clients)
        for _ in 0..<Self.limitPerTurn {
            let descriptor = kiln_accept(shared.listeners[listener].descriptor)
            if descriptor < 0 {
                if errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM {
                    pause()
                } else if errno == ECONNABORTED || errno == EINTR {
                    continue
                } else {
                    overdue.removeAll { $0 == listener }
                }
                return
            }
            // Read the address now, because it is unavailable after the client disconnects.
            let peer = PeerAddress(farEndOf: descriptor)
            let isFull = shared.clientCount.total >= shared.connectionLimit
            if isFull { askForRoom() }
            if !isFull, shared.clientCount.enter(peer) {
                assign(descriptor, listener, peer, for: &clients)
            } else if peer.isOfThisMachine {
                reserved.add(
                    .init(
                        descriptor: descriptor, listener: listener, peer: peer,
                        since: shared.clock.now),
                    to: epoll)
                admitAdministrators(for: &clients)
            } else {
                refuse(descriptor, isPlain: !shared.listeners[listener].usesTLS)
            }
        }
    }

    /// Admits or refuses the local connections above the limit whose first bytes have arrived.
    mutating func admitAdministrators(for clients: inout LoopClients) {
        guard !isHeld else { return }
        let (count, extra) = (shared.clientCount, ReservedConnections.limit)
        for (waiting, isAdministrator) in reserved.takeDecided(from: epoll, at: shared.clock.now) {
            if isAdministrator, count.total < shared.connectionLimit + extra,
                count.enter(waiting.peer, exceedingLimitBy: extra)
            {
                ReservedConnections.confirm(waiting.descriptor)
                assign(waiting.descriptor, waiting.listener, waiting.peer, for: &clients)
            } else {
                refuse(waiting.descriptor, isPlain: !shared.listeners[waiting.listener].usesTLS)
            }
        }
    }

    /// Gives a connection that has been counted to the next loop.
    private mutating func assign(
        _ descriptor: Int32, _ listener: Int, _ peer: PeerAddress, for clients: inout LoopClients
    ) {
        let isLate = overdue.contains(listener)
        let loop = nextLoop
        nextLoop = (nextLoop + 1) % shared.configuration.threads
        if loop == 0 {
            let hasGivenUp = isLate && SocketProbe.hasHungUp(descriptor)
            clients.adopt(descriptor, listener: listener, peer: peer, hasGivenUp: hasGivenUp)
        } else {
            let since = isLate ? Instant(nanoseconds: 0) : shared.clock.now
            shared.inboxes[loop].post(
                .adopt(descriptor: descriptor, listener: listener, peer: peer, since: since))
        }
    }

    /// Asks all loops to close connections that have not completed TLS or login, so that they
    /// cannot crowd out real clients.
    private func askForRoom() {
        guard shared.accounts != nil || shared.tls != nil else { return }
        for inbox in shared.inboxes { inbox.post(.makeRoom) }
    }

    /// Rejects a connection with memcached's "too many connections" error.
    private func refuse(_ descriptor: Int32, isPlain: Bool) {
        let text: StaticString = "ERROR Too many open connections\r\n"
        if isPlain {
            _ = send(descriptor, text.utf8Start, text.utf8CodeUnitCount, Int32(MSG_NOSIGNAL))
        }
        Glibc.close(descriptor)
        counters.add(.rejectedConnections, 1)
        guard shared.clientCount.total >= shared.connectionLimit else { return }
        shared.warnings.warnOfConnectionLimit(shared.connectionLimit, at: shared.clock.now)
    }

    // MARK: Pauses

    /// Stops accepting until the next tick, since `accept` keeps failing without free descriptors.
    private mutating func pause() {
        guard pausedAt == nil else { return }
        counters.add(.acceptPauses, 1)
        counters.set(.acceptsPaused, to: 1)
        pausedAt = shared.clock.now
        shared.logger.warning("out of file descriptors: no new connections until some are closed")
        setListening(0)
    }

    /// Resumes accepting after a pause.
    mutating func resume() {
        guard let pausedAt = pausedAt.take() else { return }
        counters.set(.acceptsPaused, to: 0)
        let pause = shared.clock.now.nanoseconds - pausedAt.nanoseconds
        counters.add(.acceptPausedMicroseconds, Int(pause / 1000))
        if !shared.isStopping.load(ordering: .relaxed) { setListening(EPOLLIN.rawValue) }
    }

    /// Leaves new clients in the backlog until ``release(isLate:)``.
    mutating func hold() { isHeld = true }

    /// Accepts clients again; `isLate` is true if those in the backlog may have given up.
    mutating func release(isLate: Bool) {
        isHeld = false
        if isLate { noteStall() }
        setListening(EPOLLIN.rawValue)
    }

    /// Records that the clients in the backlog may have given up.
    mutating func noteStall() {
        guard !shared.isStopping.load(ordering: .relaxed) else { return }
        overdue = shared.listeners.indices.filter {
            SocketProbe.hasBacklog(shared.listeners[$0].descriptor)
        }
    }

    private func setListening(_ events: UInt32) {
        for (position, listener) in shared.listeners.enumerated() {
            _ = kiln_epoll_modify(epoll, listener.descriptor, events, UInt64(position + 1))
        }
    }

    /// Closes the listeners.
    func stop() {
        for listener in shared.listeners {
            epoll_ctl(epoll, EPOLL_CTL_DEL, listener.descriptor, nil)
            Glibc.close(listener.descriptor)
        }
    }
}
