// Outgoing connections to other nodes, for forwarded requests and for control plane messages.
//
//     open ─▶ connecting ─▶ securing (only with TLS) ─▶ greeting ─▶ proving ─▶ open
//        any state ─▶ reset, then retry with exponential backoff
internal import CLinux
internal import Glibc
package import Placement
package import Platform
public import Primitives
public import Routing
package import TLS

/// The reason why a connection closed or could not be opened.
package struct PeerFailure: Error {
    /// The reason, for the log.
    package let reason: String
    /// True if the peer answered, but the two nodes' settings do not fit together.
    package private(set) var isMismatch = false

    /// Creates a failure with the given reason.
    package init(_ reason: String) { self.reason = reason }

    init(mismatch reason: String) { (self.reason, isMismatch) = (reason, true) }

    fileprivate init(code: Int32) { reason = systemText(code) }
}

/// An outgoing connection to another node, which is reopened after each failure.
///
/// The class is `open` only so that other modules can subclass it. All its members have at most
/// package access.
open class PeerConnection {
    /// The state of a connection.
    @usableFromInline
    package enum State {
        case down, connecting, securing, greeting, proving, open
    }

    /// The result of handling an epoll event on the connection.
    package enum Progress {
        case waiting
        /// The greeting is complete; the peer's last frame carries its protocol version and clock.
        case opened(PeerFrame)
        /// Data is available to read.
        case readable
    }

    private static let greetingTime: Duration = .seconds(2)
    /// The milliseconds for a guest's greeting, if the owner is there but may be busy.
    ///
    /// An owner works through its connections in order. If guests left that queue early, it would
    /// spend all its time on attempts that are about to end.
    private static let patientGreetingTime: ClosedRange<Int64> = 12_000...18_000
    /// The receive buffer size during the greeting, large enough for anything one TLS read returns.
    private static let greetingRoom = 64 << 10
    /// The most that one read takes beyond its room, because a partial frame is moved afterwards.
    private static let readAheadBytes = 256 << 10
    private static let (shortestRetry, longestRetry): (Int64, Int64) = (10_000_000, 1_000_000_000)
    /// The time to wait before logging a host name as unresolved, so that its first lookup can
    /// finish.
    private static let resolvingTime: Duration = .seconds(3)
    /// The time that sent data may stay unacknowledged before a control connection is closed.
    private static let silenceMilliseconds: Int32 = 1_500

    /// The connection's state and input buffer, grouped so that other modules can inline access.
    @usableFromInline
    struct Flow: ~Copyable {
        @usableFromInline var state = State.down
        @usableFromInline var input = InputBuffer()
    }

    @exclusivity(unchecked) @usableFromInline final var flow = Flow()
    @usableFromInline final let outgoing: SendBuffer
    private let caller: PeerCaller
    /// The address of the peer.
    package final private(set) var place: NodeAddress
    /// A guest's way in through the client port; nil on a member.
    package final let guest: GuestDialer?
    /// The connection's epoll identifier, or nil to use its descriptor.
    private let number: UInt64?
    /// The resolved address used in the latest attempt.
    package final private(set) var target: SocketAddress?
    @exclusivity(unchecked) package final private(set) var descriptor: Int32 = -1
    /// The TLS session, or nil if the link is not encrypted.
    @exclusivity(unchecked) package final private(set) var tls: TLSStream?
    /// True if this attempt has fallen back to plaintext because the peer does not use TLS.
    private var isPlain = false
    /// True if this node has a cluster key, and the peer of the latest greeting has none.
    package final private(set) var isKeyless = false
    /// True while epoll watches for writability, as it does while connecting.
    @exclusivity(unchecked) private var watchesOutput = true
    /// This node's greeting, kept until the exchange is complete.
    private var greeting: PeerGreeting?
    /// The deadline for the greeting or, if the connection is down, the time of the next attempt.
    package final private(set) var due = Instant(nanoseconds: 0)
    /// The number of consecutive failed attempts.
    private var failures = 0
    /// The time since which the peer's host name has failed to resolve.
    private var unresolvedSince: Instant?
    /// The reason for the last failure, or an empty string while the connection is open.
    package final private(set) var lastFailure = ""
    /// The reason that was logged last.
    private var loggedReason = ""
    /// The address of the guest for which a member opens this connection as a tunnel.
    package final var origin = ""

    /// Creates a closed connection; call ``open(at:)`` to connect.
    package init(
        _ caller: PeerCaller, to place: NodeAddress, number: UInt64? = nil,
        _ output: SendBuffer = SendBuffer(), guest: GuestDialer? = nil
    ) {
        self.guest = guest
        outgoing = output
        self.caller = caller
        self.place = place
        self.number = number
        // A weak reference would make every retain and release of this object take the slow path.
        output.sendAtOnce = { [unowned self] in sendAtOnce($0, $1) }
    }

    deinit {
        outgoing.sendAtOnce = nil
        input.release()
        if descriptor >= 0 { close(descriptor) }
    }

    // MARK: Opening

    /// Returns true if a closed connection should be tried again.
    package final func isDue(at now: Instant) -> Bool {
        now >= due || guest?.hasNewCredentials == true
    }

    /// True if an attempt cannot even leave this machine, for lack of an address or a route.
    package final var isUnroutable: Bool {
        caller.resolver.isUnroutable(place.host, port: place.port)
    }

    /// Starts a nonblocking connection attempt.
    package final func open(at now: Instant) throws(PeerFailure) {
        guest?.beginAttempt()
        if let guest { place = guest.address }
        target = caller.resolver.address(of: place.host, port: place.port)
        guard let target else {
            unresolvedSince = unresolvedSince ?? now
            throw PeerFailure("its name does not resolve")
        }
        unresolvedSince = nil
        let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        descriptor = socket(target.family, type, 0)
        guard descriptor >= 0 else { throw PeerFailure(code: errno) }
        set(Int32(IPPROTO_TCP), TCP_NODELAY, 1)
        set(SOL_SOCKET, SO_KEEPALIVE, 1)
        if caller.purpose == .control {
            set(Int32(IPPROTO_TCP), Int32(TCP_USER_TIMEOUT), Self.silenceMilliseconds)
        } else {
            Self.retryPromptly(descriptor)
        }
        let failure = target.withPointer { connect(descriptor, $0, $1) }
        guard failure == 0 || errno == EINPROGRESS else { throw PeerFailure(code: errno) }
        try awaitConnection(at: now)
    }

    /// Starts an attempt over the socket of `tunnel`, which another owner has just welcomed.
    package final func open(overTunnel tunnel: PeerConnection, at now: Instant) throws(PeerFailure)
    {
        hangUp()
        guest?.beginAttempt()
        guest?.enter(tunnel.guest)
        descriptor = tunnel.takeSocket()
        try awaitConnection(at: now)
    }

    /// Gives up the socket of an open connection; its TLS session ends without a notification.
    package final func takeSocket() -> Int32 {
        epoll_ctl(caller.epoll, EPOLL_CTL_DEL, descriptor, nil)
        defer { hangUp() }
        return exchange(&descriptor, with: -1)
    }

    /// Makes TCP resend a link's few packets every 0.2 s at first, instead of backing off at once.
    package static func retryPromptly(_ descriptor: Int32) {
        var one: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), Int32(TCP_THIN_LINEAR_TIMEOUTS), &one, 4)
    }

    private func awaitConnection(at now: Instant) throws(PeerFailure) {
        state = .connecting
        watchesOutput = true
        due = now.advanced(by: Self.greetingTime)
        guard kiln_epoll_add(caller.epoll, descriptor, interest, identifier) == 0 else {
            throw PeerFailure(code: errno)
        }
    }

    private func set(_ level: Int32, _ option: Int32, _ value: Int32) {
        var value = value
        setsockopt(descriptor, level, option, &value, 4)
    }

    private var identifier: UInt64 { number ?? UInt64(descriptor) }

    private var interest: UInt32 {
        watchesOutput ? EPOLLIN.rawValue | EPOLLOUT.rawValue : EPOLLIN.rawValue
    }

    /// Handles epoll events for the connection.
    ///
    /// - Parameters:
    ///   - events: The epoll event mask.
    ///   - now: The current time.
    ///   - names: Returns the names of the nodes expected at this address; an empty list accepts
    ///     any node.
    /// - Returns: Whether the connection has just opened or has data to read.
    /// - Throws: ``PeerFailure`` if the connection has failed.
    package final func handle(
        _ events: UInt32, at now: Instant, asOneOf names: () -> [String]
    ) throws(PeerFailure) -> Progress {
        if state == .connecting, events & ~EPOLLIN.rawValue != 0 {
            var code: Int32 = 0
            var count = socklen_t(4)
            getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &count)
            guard code == 0 else { throw PeerFailure(code: code) }
            if guest?.hasTimedOut == true { waitPatiently(from: now) }
            try begin()
        }
        if events & EPOLLOUT.rawValue != 0 { try transmit() }
        guard events & (EPOLLIN.rawValue | EPOLLHUP.rawValue | EPOLLERR.rawValue) != 0 else {
            return .waiting
        }
        switch state {
        case .down, .connecting: return .waiting
        case .securing: try secure(asOneOf: names(), at: now)
        case .greeting, .proving: return try receiveGreeting()
        case .open where caller.purpose == .data: return .readable
        // The peer never replies on a control link, so any data from it must be a refusal.
        case .open: return try receiveGreeting()
        }
        return .waiting
    }

    private func waitPatiently(from now: Instant) {
        due = now + .milliseconds(.random(in: Self.patientGreetingTime))
    }

    /// Starts the TLS handshake, or sends the greeting if the link is not encrypted.
    private func begin() throws(PeerFailure) {
        if let guest, guest.usesTLS {
            tls = caller.workspace.flatMap(guest.makeSession)
            guard tls?.handshake(descriptor) == true else {
                throw PeerFailure("cannot start a TLS handshake")
            }
            return state = .securing
        }
        guard let tls = caller.tls, !isPlain else { return sayHello() }
        self.tls = caller.workspace.flatMap { PeerHandshake.begin(tls, $0, descriptor) }
        guard self.tls != nil else { throw PeerFailure("cannot start a TLS handshake") }
        state = .securing
    }

    private func secure(asOneOf names: [String], at now: Instant) throws(PeerFailure) {
        if guest != nil {
            guard tls?.hasReceived == true || PeerTLS.isSession(descriptor) != false else {
                throw PeerFailure(mismatch: "it does not use TLS: remove --ca-file")
            }
            do throws(PeerFailure) { _ = try receive(Self.greetingRoom) } catch {
                guard tls?.hasReceived == false else { throw error }
                // A full node cannot say so without the handshake that it wants to spare.
                throw PeerFailure("\(error.reason), perhaps at its connection limit")
            }
            guard tls?.isReady == true else { return }
            waitPatiently(from: now)
            sayHello()
            return try transmit()
        }
        guard let tls = caller.tls, let stream = self.tls else { return }
        switch PeerHandshake.step(tls, stream, descriptor, asOneOf: names) {
        case .waiting: return
        case .done:
            sayHello()
            try transmit()
        case .plain:
            guard tls.allowsPlain else { throw PeerFailure(mismatch: tls.plainListener) }
            // Reconnect in plaintext as part of the same attempt, so that queued requests keep
            // waiting.
            hangUp()
            isPlain = true
            try open(at: now)
        case .failed(let reason): throw PeerFailure(reason)
        case .rejected(let reason): throw PeerFailure(mismatch: reason)
        }
    }

    // MARK: Greeting

    private func sayHello() {
        if let command = guest?.begin() {
            state = .greeting
            return output.append(command.span.bytes)
        }
        let mark = caller.keyring.hasKey ? [] : PeerGreeting.keylessMark
        var greeting = PeerGreeting(
            cluster: caller.cluster(), bootID: caller.bootID, purpose: caller.purpose,
            nonce: mark + SecureRandom.bytes(PeerGreeting.nonceBytes - mark.count),
            name: caller.name)
        greeting.origin = origin
        self.greeting = greeting
        state = .greeting
        append(.hello, greeting.encoded)
    }

    private func append(_ kind: PeerFrame.Kind, _ payload: [UInt8]) {
        PeerFrame(
            kind, payloadCount: payload.count, identifier: UInt64(PeerVersions.newest), epoch: 0
        ).encode(into: &output)
        output.append(payload.span.bytes)
    }

    private func receiveGreeting() throws(PeerFailure) -> Progress {
        do throws(PeerFailure) {
            guard try receive(Self.greetingRoom) else { return .waiting }
        } catch { throw guest?.explain(error) ?? error }
        if let guest, state == .greeting, try !logIn(guest) { return .waiting }
        let limit = guest == nil ? 1_024 : GuestWelcome.byteLimit
        while input.count >= PeerFrame.headerBytes, let base = input.base {
            guard let frame = PeerFrame(at: base), frame.payloadCount <= limit else {
                throw PeerFailure(wrongProtocolMessage)
            }
            let total = PeerFrame.headerBytes + frame.payloadCount
            guard input.count >= total else { break }
            let payload = UnsafeRawBufferPointer(
                start: base + PeerFrame.headerBytes, count: frame.payloadCount)
            try handleGreetingFrame(frame, payload)
            input.consume(total)
            if state == .open { return .opened(frame) }
        }
        return .waiting
    }

    /// Answers a line of the client protocol, and returns true if the welcome comes next.
    private func logIn(_ guest: GuestDialer) throws(PeerFailure) -> Bool {
        let bytes = UnsafeRawBufferPointer(start: input.base, count: input.count)
        guard let end = bytes.firstIndex(of: UInt8(ascii: "\n")) else {
            guard bytes.count < Self.greetingRoom else { throw PeerFailure(wrongProtocolMessage) }
            return false
        }
        let next = try guest.answer(String(decoding: bytes[..<end].dropLast(), as: UTF8.self))
        input.consume(end + 1)
        guard let next else {
            state = .proving
            return true
        }
        output.append(next.span.bytes)
        try transmit()
        return false
    }

    private func handleGreetingFrame(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer
    ) throws(PeerFailure) {
        switch (frame.kind, state) {
        case (.challenge, .greeting):
            guard let proof = prove(payload) else {
                throw PeerFailure(mismatch: "its cluster key is different")
            }
            state = .proving
            append(.proof, proof)
            try transmit()
        case (.welcome, .proving):
            guard PeerVersions.newestVersion(in: frame) >= PeerVersions.oldest else {
                throw PeerFailure(mismatch: PeerVersions.objection(to: frame))
            }
            try guest?.accept(payload, in: caller.cluster())
            state = .open
            greeting = nil
            failures = 0
            lastFailure = ""
            loggedReason = ""
        case (.refused, _):
            let reason = String(decoding: payload, as: UTF8.self)
            throw PeerFailure(mismatch: "it rejected this node: \(reason)")
        default: throw PeerFailure(PeerFrameError.unasked.description)
        }
    }

    /// Returns the answer to a challenge, or nil if the peer's key is not acceptable.
    private func prove(_ challenge: UnsafeRawBufferPointer) -> [UInt8]? {
        guard let greeting else { return nil }
        let proof = caller.keyring.proof(challenge, greeting)
        isKeyless = proof == nil && caller.keyring.admitsKeyless
        return isKeyless ? PeerChallenge.proof(challenge, greeting, .none) : proof
    }

    /// An error message for a peer that replied with something other than the peer protocol.
    private var wrongProtocolMessage: String {
        let start = UnsafeRawBufferPointer(start: input.base, count: input.count)
        let isClientPort = ["ERROR", "CLIENT_ERROR", "SERVER_ERROR"].contains { word in
            start.starts(with: word.utf8)
        }
        return isClientPort
            ? "it is a client port: \(Self.portHint)"
            : "it does not speak Kiln's peer protocol"
    }

    /// Advice for a user who may have given a client port instead of a peer port.
    package static let portHint =
        "--join takes peer ports: the client port + 10000, unless --peer-listen is set"

    // MARK: Sending and receiving

    /// Sends as much pending output as the kernel accepts.
    package final func transmit() throws(PeerFailure) {
        guard state != .down else { return }
        while case let rest = outgoing.unsentBytes, !rest.isEmpty {
            let count =
                tls?.send(descriptor, rest)
                ?? send(descriptor, rest.baseAddress, rest.count, Int32(MSG_NOSIGNAL))
            if count < 0 && errno == EINTR { continue }
            let isFull = count < 0 && errno == EAGAIN
            guard count >= 0 || isFull else { throw failure }
            // TLS may have sent some records although it reports a full socket.
            outgoing.markSent(max(0, count))
            if isFull { break }
        }
        let isDone = unsent == 0
        outgoing.dropSent()
        guard watchesOutput == isDone else { return }
        watchesOutput = !isDone
        _ = kiln_epoll_modify(caller.epoll, descriptor, interest, identifier)
    }

    /// Sends two parts on an open link without TLS, and returns the bytes that the socket took.
    ///
    /// After an error it returns 0, and ``transmit()`` then reports the error.
    private func sendAtOnce(_ first: UnsafeRawBufferPointer, _ second: UnsafeRawBufferPointer)
        -> Int
    {
        guard state == .open, tls == nil else { return 0 }
        var parts = [first, second].map {
            iovec(iov_base: UnsafeMutableRawPointer(mutating: $0.baseAddress), iov_len: $0.count)
        }
        return parts.withUnsafeMutableBufferPointer { parts in
            var message = msghdr()
            (message.msg_iov, message.msg_iovlen) = (parts.baseAddress, parts.count)
            return max(0, sendmsg(descriptor, &message, Int32(MSG_NOSIGNAL)))
        }
    }

    /// Reads available data into the input buffer, and returns false if there was none.
    ///
    /// `room` is the minimum free space to provide, and must exceed what a TLS session can return
    /// in one call. Otherwise decrypted data could be left in the session, and epoll would not
    /// report it.
    package final func receive(_ room: Int) throws(PeerFailure) -> Bool {
        input.reserve(room)
        guard let base = input.base else { return false }
        let space = UnsafeMutableRawBufferPointer(
            start: base + input.count,
            count: min(input.capacity - input.count, max(room, Self.readAheadBytes)))
        let count =
            tls?.receive(descriptor, into: space)
            ?? recv(descriptor, space.baseAddress, space.count, 0)
        if count < 0 && (errno == EAGAIN || errno == EINTR) { return false }
        guard count != 0 else { throw PeerFailure("it closed the connection") }
        guard count > 0 else { throw failure }
        input.count += count
        return true
    }

    /// The failure that corresponds to the current `errno`.
    private var failure: PeerFailure {
        let code = errno
        guard code == EPROTO, let stream = tls else {
            return PeerFailure(code: code)
        }
        guest?.noteRefusal()
        return PeerFailure(
            mismatch: caller.tls?.explanation(of: stream.failure) ?? "TLS failed: \(stream.failure)"
        )
    }

    // MARK: Closing

    private func hangUp() {
        if descriptor >= 0 { close(descriptor) }
        descriptor = -1
        tls = nil
        state = .down
    }

    /// True if a guest has got no connection to the owner, neither now nor in its last attempt.
    package final var cannotConnect: Bool {
        (state == .down || state == .connecting) && guest?.wasGreeting == false
    }

    /// Ends the backoff after a failure, and restarts an attempt that is still connecting.
    package final func retry(at now: Instant) {
        guard failures > 0 || guest != nil, state == .down || state == .connecting else { return }
        hangUp()
        isPlain = false
        due = now
    }

    /// Closes the connection and schedules the next attempt with exponential backoff.
    ///
    /// - Returns: True if the reason is new and should be logged. That is never so if `isExpected`,
    ///   but a later failure with the same reason then counts as new.
    package final func reset(_ reason: String, isExpected: Bool = false, at now: Instant) -> Bool {
        caller.resolver.expireEarly(place.host, port: place.port, state == .open ? nil : target)
        let isGreeting = [.securing, .greeting, .proving].contains(state)
        guest?.wasGreeting = isGreeting
        guest?.hasTimedOut = isGreeting && now >= due
        hangUp()
        isPlain = false
        outgoing.removeAll()
        input.release()
        if guest?.fail(reason, at: now) == true { failures = 0 }
        let usual = min(Self.longestRetry, Self.shortestRetry << Int64(min(failures, 7)))
        let wait = max(usual, guest?.pause.nanoseconds ?? 0)
        failures += 1
        due = now.advanced(by: .nanoseconds(Int64.random(in: wait / 2...wait)))
        lastFailure = reason
        let isEarly = unresolvedSince.map { now < $0.advanced(by: Self.resolvingTime) } ?? false
        // A guest tries several addresses, and logs them together.
        guard loggedReason != reason, !isEarly, !isExpected, guest == nil else { return false }
        loggedReason = reason
        return true
    }
}

// Inlinable accessors. Direct access to the stored properties from other modules would add a
// runtime exclusivity check each time.
extension PeerConnection {
    package internal(set) final var state: State {
        @inlinable get { flow.state }
        set { flow.state = newValue }
    }

    /// The bytes to be sent.
    @inlinable
    package final var output: ByteWriter {
        _read { yield outgoing.bytes }
        _modify { yield &outgoing.bytes }
    }

    /// The number of output bytes not yet sent.
    @inlinable
    package final var unsent: Int { outgoing.unsent }

    /// The bytes received but not yet consumed.
    @inlinable
    package final var input: InputBuffer {
        get { flow.input }
        _modify { yield &flow.input }
    }
}
