// Converts a loop's connection to its record for the heir, and back.
internal import DataPlane
internal import Glibc
internal import Handover
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Storage

extension HandedConnection {
    /// Records a plaintext client connection, none of whose commands is being executed.
    ///
    /// `unread` is the result of ``UnreadReplies/store(_:)``.
    init(_ connection: ConnectionPointer, unread: [Extent]) {
        self.init(descriptor: connection.pointee.descriptor)
        port = Int(PeerAddress(nearEndOf: descriptor).port)
        switch connection.state.detectedProtocol {
        case .text: spoken = .text
        case .binary: spoken = .binary
        case .undecided: spoken = .undecided
        }
        var unfinished = Unfinished.nothing
        switch connection.state.phase {
        case .commands: break
        case .login(let isChallenged): phase = isChallenged ? .challenged : .login
        case .swallowing(let bytesLeft): bytesToSwallow = bytesLeft
        case .uploading(let upload): unfinished = upload.pointee.unfinished
        case .streaming(let stream):
            unfinished = .withdrawn(command: stream.pointee.repeatableCommand ?? [])
        case .closing, .closed: phase = .closing
        }
        login = connection.state.access.account?.login
        failedLogins = UInt8(clamping: connection.state.access.failedLogins)
        retrieval = connection.state.partial.retrieval.map {
            Retrieval(
                returnsCAS: $0.verb == .gets || $0.verb == .gats,
                touches: $0.verb == .gat || $0.verb == .gats, exptime: $0.exptime)
        }
        let buffered = UnsafeRawBufferPointer(
            start: connection.pointee.input.base, count: connection.pointee.input.count)
        keepInput(unfinished, buffered: Array(buffered))
        if connection.state.output != nil { self.unread = unread }
    }

    /// Starts serving the connection, or closes it and returns false if the settings forbid it.
    func resume(isLate: Bool, in clients: inout LoopClients, _ router: inout ClusterRouter) -> Bool
    {
        let shared = clients.shared
        let account = login.flatMap { shared.accounts?.account(of: $0) }
        let peer = PeerAddress(farEndOf: descriptor)
        // An optional login binds a client once it has begun to log in.
        let hasBegunLogin = login != nil || phase == .login || phase == .challenged
        let logsIn = shared.accounts != nil && (hasBegunLogin || !shared.transition.allowsAnonymous)
        let next = resumedPhase(requiresLogin: logsIn, isLoginValid: account != nil)
        guard let next, closingKey.isEmpty, shared.restart.inheritedReplies.contains(unread),
            let listener = shared.listeners.firstIndex(where: { isAllowed(by: $0, shared) }),
            shared.clientCount.enter(peer, exceedingLimitBy: ReservedConnections.limit)
        else {
            shared.restart.observers.dismiss(self, at: clients.now.instant)
            return false
        }
        let hasGivenUp = isLate && SocketProbe.hasHungUp(descriptor)
        clients.adopt(descriptor, listener: listener, peer: peer, hasGivenUp: hasGivenUp)
        guard let connection = clients.latest, connection.pointee.descriptor == descriptor else {
            return false
        }
        if logsIn { connection.state.beginLogin(at: clients.now.second) }
        restore(&connection.state, next, account)
        input.withUnsafeBytes { bytes in
            guard let start = bytes.baseAddress, !bytes.isEmpty else { return }
            connection.pointee.input.append(start, count: bytes.count)
        }
        clients.noteInput(connection)
        if !unread.isEmpty {
            clients.deliver(&router)
            for extent in unread {
                clients.reply.splice(external: shared.restart.inheritedReplies.retain(extent))
            }
            clients.sendComposed(to: connection, &router)
        }
        clients.proceed(connection, &router)
        return true
    }

    /// Returns true if a listener would accept this connection.
    private func isAllowed(by listener: Listener, _ shared: NodeShared) -> Bool {
        guard listener.port == port, !listener.usesTLS || shared.transition.allowsPlaintext else {
            return false
        }
        return listener.spoken != (spoken == .text ? .binary : .ascii) || spoken == .undecided
    }

    private func restore(_ state: inout ConnectionState, _ phase: Phase, _ account: Account?) {
        if spoken != .undecided {
            state.detectProtocol(firstByte: spoken == .binary ? BinaryHeader.requestMagic : 0)
        }
        if let account { state.admit(account) }
        for _ in 0..<failedLogins { state.refuseLogin() }
        state.setChallenged(phase == .challenged)
        if bytesToSwallow > 0 { state.beginSwallowing(bytes: bytesToSwallow) }
        if let retrieval {
            let verb: Verb =
                if retrieval.touches {
                    retrieval.returnsCAS ? .gats : .gat
                } else {
                    retrieval.returnsCAS ? .gets : .get
                }
            state.continueRetrieval(LongRetrieval(verb: verb, exptime: retrieval.exptime))
        }
        if phase == .closing { state.beginClosing() }
    }
}

extension PendingUpload {
    /// The part of the command that has been received.
    fileprivate var unfinished: HandedConnection.Unfinished {
        // A binary value has no terminator.
        let terminator = value.request == nil ? [tail.0, tail.1].prefix(tailReceived) : []
        return .upload(
            head: value.head, value: Array(value.destination.prefix(received)),
            terminator: Array(terminator))
    }
}

extension Account {
    /// The name and the password's hash, by which the heir finds this account again.
    var login: HandedConnection.Login {
        switch secret {
        case .plain(let code): HandedConnection.Login(name: name, secret: code)
        case .scrypt(let hash): HandedConnection.Login(name: name, secret: hash.salt + hash.hash)
        }
    }
}
