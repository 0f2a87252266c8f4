// Connections that this node opens to others: for its clients' requests, and for the messages of
// control planes.
//
//     open ─▶ connecting ─▶ securing, where links are encrypted ─▶ greeting ─▶ proving ─▶ open
//        any of them ─▶ reset: the next attempt is due after a pause, longer each time
internal import CLinux
internal import Glibc
package import Placement
public import Primitives
public import Routing
package import TLS

/// The reason why a connection has ended, or could not be opened.
package struct PeerFailure: Error {
    /// The reason, for the log.
    package let reason: String

    /// Notes a reason.
    package init(_ reason: String) { self.reason = reason }

    fileprivate init(code: Int32) { reason = NodeError.text(code) }
}

/// A connection that a thread opens to another node, again and again.
///
/// It is open for the threads' own kinds of it; all else is the package's.
open class PeerConnection {
    /// The state of a connection.
    @usableFromInline
    package enum State {
        case down, connecting, securing, greeting, proving, open
    }

    /// The outcome of an event.
    package enum Progress {
        case waiting
        /// The greeting is over; the far end's last frame tells the version and its clock.
        case opened(PeerFrame)
        /// Something can be received.
        case readable
    }

    private static let greetingTime: Duration = .seconds(2)
    /// More than a session gives at once.
    private static let greetingRoom = 64 << 10
    private static let (shortestRetry, longestRetry): (Int64, Int64) = (10_000_000, 1_000_000_000)
    /// A name that is looked up for the first time has no address for a moment.
    private static let resolvingTime: Duration = .seconds(3)
    /// Milliseconds after which messages that nobody confirms end a connection of control planes.
    private static let silenceMilliseconds: Int32 = 1_500
    /// Sent bytes are cut off when they are so many, and half of all.
    private static let cuttingBytes = 1 << 20
    /// A larger buffer is given back when it is empty.
    private static let keptBytes = 4 << 20

    /// The state and the input, which other rooms use for each request.
    @usableFromInline
    struct Flow: ~Copyable {
        @usableFromInline var state = State.down
        @usableFromInline var input = InputBuffer()
    }

    @exclusivity(unchecked) @usableFromInline final var flow = Flow()
    @usableFromInline final let outgoing: SendBuffer
    private let caller: PeerCaller
    /// The address by which the node is to be reached.
    package final let place: NodeAddress
    /// The number by which epoll tells of the connection; nil for that of its descriptor.
    private let number: UInt64?
    /// The address of the name that was tried last.
    package final private(set) var target: SocketAddress?
    @exclusivity(unchecked) package final private(set) var descriptor: Int32 = -1
    /// The session that its bytes come and go by; nil where they travel as they are.
    @exclusivity(unchecked) package final private(set) var tls: TLSStream?
    /// True if the node has answered that it does not speak TLS, for this attempt.
    private var isPlain = false
    /// True while epoll tells when the kernel takes more; it does so for a connection that opens.
    @exclusivity(unchecked) private var watchesOutput = true
    /// The caller's greeting, until the exchange is over.
    private var greeting: PeerGreeting?
    /// The time by which the greeting has to be over, or at which the next attempt is due.
    package final private(set) var due = Instant(nanoseconds: 0)
    /// Attempts that failed in a row.
    private var failures = 0
    /// The time since which its name has no address.
    private var unresolvedSince: Instant?
    /// The reason of its last failure; empty while it is open.
    package final private(set) var lastFailure = ""
    /// The reason that was logged last.
    private var loggedReason = ""

    /// Describes a connection, which is opened by ``open(at:)``.
    package init(
        _ caller: PeerCaller, to place: NodeAddress, number: UInt64? = nil,
        _ output: SendBuffer = SendBuffer()
    ) {
        outgoing = output
        self.caller = caller
        self.place = place
        self.number = number
    }

    deinit { input.release() }

    // MARK: Opening

    /// Begins to open the connection.
    package final func open(at now: Instant) throws(PeerFailure) {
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
        }
        let failure = target.withPointer { connect(descriptor, $0, $1) }
        guard failure == 0 || errno == EINPROGRESS else { throw PeerFailure(code: errno) }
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

    /// Goes on with what epoll tells.
    ///
    /// - Parameters:
    ///   - events: What it tells.
    ///   - now: The time.
    ///   - names: The nodes that may be there; none for any.
    /// - Returns: What came of it.
    /// - Throws: The reason why the connection can't go on.
    package final func handle(
        _ events: UInt32, at now: Instant, asOneOf names: () -> [String]
    ) throws(PeerFailure) -> Progress {
        if state == .connecting, events & ~EPOLLIN.rawValue != 0 {
            var code: Int32 = 0
            var count = socklen_t(4)
            getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &count)
            guard code == 0 else { throw PeerFailure(code: code) }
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
        // Nothing is asked for over it: the far end may only refuse what comes.
        case .open: return try receiveGreeting()
        }
        return .waiting
    }

    /// Begins to speak: TLS comes first.
    private func begin() throws(PeerFailure) {
        guard let tls = caller.tls, !isPlain else { return sayHello() }
        self.tls = caller.workspace.flatMap { PeerHandshake.begin(tls, $0, descriptor) }
        guard self.tls != nil else { throw PeerFailure("no encrypted link can be begun") }
        state = .securing
    }

    private func secure(asOneOf names: [String], at now: Instant) throws(PeerFailure) {
        guard let tls = caller.tls, let stream = self.tls else { return }
        switch PeerHandshake.step(tls, stream, descriptor, asOneOf: names) {
        case .waiting: return
        case .done:
            sayHello()
            try transmit()
        case .plain:
            guard tls.allowsPlain else { throw PeerFailure(tls.plainListener) }
            // Still the same attempt: what waits for the connection goes on waiting.
            hangUp()
            isPlain = true
            try open(at: now)
        case .failed(let reason): throw PeerFailure(reason)
        }
    }

    // MARK: Greeting

    private func sayHello() {
        let greeting = PeerGreeting(
            cluster: caller.cluster(), life: caller.life, purpose: caller.purpose,
            nonce: SecureRandom.bytes(PeerGreeting.nonceBytes), name: caller.name)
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
        guard try receive(Self.greetingRoom) else { return .waiting }
        while input.count >= PeerFrame.headerBytes, let base = input.base {
            guard let frame = PeerFrame(at: base), frame.payloadCount <= 1_024 else {
                throw PeerFailure(stranger)
            }
            let total = PeerFrame.headerBytes + frame.payloadCount
            guard input.count >= total else { break }
            let payload = UnsafeRawBufferPointer(
                start: base + PeerFrame.headerBytes, count: frame.payloadCount)
            try take(frame, payload)
            input.consume(total)
            if state == .open { return .opened(frame) }
        }
        return .waiting
    }

    private func take(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer
    ) throws(PeerFailure) {
        switch (frame.kind, state) {
        case (.challenge, .greeting):
            guard let greeting, let proof = caller.keyring.proof(payload, greeting) else {
                throw PeerFailure("its cluster key is another one")
            }
            state = .proving
            append(.proof, proof)
            try transmit()
        case (.welcome, .proving):
            state = .open
            greeting = nil
            failures = 0
            lastFailure = ""
            loggedReason = ""
        case (.refused, _):
            throw PeerFailure("it refuses this node: \(String(decoding: payload, as: UTF8.self))")
        default: throw PeerFailure(PeerFrameError.unasked.description)
        }
    }

    /// The kind of server that answers, where it is no node.
    private var stranger: String {
        let start = UnsafeRawBufferPointer(start: input.base, count: input.count)
        let isClientPort = ["ERROR", "CLIENT_ERROR", "SERVER_ERROR"].contains { word in
            start.starts(with: word.utf8)
        }
        return isClientPort
            ? "it is a client port: \(Self.portHint)"
            : "it does not speak the protocol of kiln's nodes"
    }

    /// The advice where a client port may have been called.
    package static let portHint =
        "--join takes peer ports: client ports + 10000, unless --peer-listen says otherwise"

    // MARK: Sending and receiving

    /// Sends what the kernel takes.
    package final func transmit() throws(PeerFailure) {
        guard state != .down else { return }
        let bytes = output.unsafeBytes
        while sent < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[sent...])
            let count =
                tls?.send(descriptor, rest)
                ?? send(descriptor, rest.baseAddress, rest.count, Int32(MSG_NOSIGNAL))
            if count < 0 && errno == EINTR { continue }
            if count < 0 && errno == EAGAIN { break }
            guard count >= 0 else { throw failure }
            sent += count
        }
        let isDone = sent == bytes.count
        dropSent()
        guard watchesOutput == isDone else { return }
        watchesOutput = !isDone
        _ = kiln_epoll_modify(caller.epoll, descriptor, interest, identifier)
    }

    /// Receives what has come, with room for so many bytes at least; returns false if that is
    /// nothing yet.
    ///
    /// There is more room than can come at once through a session: nothing is left behind in it, of
    /// which the socket would not tell.
    package final func receive(_ room: Int) throws(PeerFailure) -> Bool {
        input.reserve(room)
        guard let base = input.base else { return false }
        let space = UnsafeMutableRawBufferPointer(
            start: base + input.count, count: input.capacity - input.count)
        let count =
            tls?.receive(descriptor, into: space)
            ?? recv(descriptor, space.baseAddress, space.count, 0)
        if count < 0 && (errno == EAGAIN || errno == EINTR) { return false }
        guard count != 0 else { throw PeerFailure("it hung up") }
        guard count > 0 else { throw failure }
        input.count += count
        return true
    }

    /// The reason of the error that the last call has left.
    private var failure: PeerFailure {
        let code = errno
        guard code == EPROTO, let stream = tls, let tls = caller.tls else {
            return PeerFailure(code: code)
        }
        return PeerFailure(tls.explanation(of: stream.failure))
    }

    /// Lets go of what the kernel has taken: where there is always more, nothing else would.
    package final func dropSent() {
        if sent == output.count { return clearOutput() }
        guard sent >= Self.cuttingBytes, sent * 2 >= output.count else { return }
        output.removeFirst(sent)
        sent = 0
    }

    private func clearOutput() {
        output.removeAll()
        if output.capacity > Self.keptBytes { output = ByteWriter(capacity: 4_096) }
        sent = 0
    }

    // MARK: Ends

    private func hangUp() {
        if descriptor >= 0 { close(descriptor) }
        descriptor = -1
        tls = nil
        state = .down
    }

    /// Forgets the connection and sets the time of the next attempt.
    ///
    /// - Returns: True if the reason is news for the log.
    package final func reset(_ reason: String, at now: Instant) -> Bool {
        caller.resolver.doubt(place.host, port: place.port, state == .open ? nil : target)
        hangUp()
        isPlain = false
        clearOutput()
        input.release()
        let wait = min(Self.longestRetry, Self.shortestRetry << Int64(min(failures, 7)))
        failures += 1
        due = now.advanced(by: .nanoseconds(Int64.random(in: wait / 2...wait)))
        lastFailure = reason
        let isEarly = unresolvedSince.map { now < $0.advanced(by: Self.resolvingTime) } ?? false
        guard loggedReason != reason, !isEarly else { return false }
        loggedReason = reason
        return true
    }
}

// Other rooms would have each access to a stored property checked while the program runs: these
// are inlined there.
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

    /// The number of these that the kernel has taken.
    @inlinable
    package final var sent: Int {
        get { outgoing.sent }
        set { outgoing.sent = newValue }
    }

    /// The number of those that it has not taken yet.
    @inlinable
    package final var unsent: Int { outgoing.unsent }

    /// The bytes that were received and not used yet.
    @inlinable
    package final var input: InputBuffer {
        get { flow.input }
        _modify { yield &flow.input }
    }
}
