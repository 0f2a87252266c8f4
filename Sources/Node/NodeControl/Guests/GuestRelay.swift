// A guest passes locks, flushes and verbs to a member, which checks them like any client's.
internal import CLinux
internal import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

/// A pool of client connections to the cluster, each of which carries one request at a time.
final class GuestRelay {
    /// The most connections, and the most of them on which a client waits for a lock.
    private static let (connectionLimit, waiterLimit) = (256, 224)
    /// The most requests that wait for a connection.
    private static let queueLimit = 1_024
    /// The most connections that are opened at once.
    private static let openingLimit = 8
    /// The longest times until a request is sent, and then answered beyond its own wait.
    private static let (sendTimeout, answerTimeout) = (Interval.seconds(3), Interval.seconds(15))
    private static let idleTimeout = Interval.seconds(10)
    /// The idle time after which a connection is checked before use, and the wait for the answer.
    ///
    /// A firewall may have forgotten the connection, and a request cannot be sent a second time.
    private static let checkTime = Interval.seconds(1)
    private static let receiveBytes = 64 << 10

    private final class Connection: PeerConnection {
        var request: ControlRequest?
        /// The time at which the request fails, or the idle connection is closed.
        var end = Instant.distantPast
        /// The time of the last answer; nil if the connection is new.
        var answeredAt: Instant?
        /// The time at which the check in flight fails.
        var checkEnd: Instant?

        var isPending: Bool { state != .open || checkEnd != nil }
        var isIdle: Bool { !isPending && request == nil }
    }

    private let access: GuestAccess
    private let caller: PeerCaller
    private let complete: (ControlRequest, ControlAnswer) -> Void
    private var connections: [Connection] = []
    private var queue: [(request: ControlRequest, end: Instant)] = []
    private var nextOpening = Instant.distantPast
    /// The address and the reason of the last failure to connect.
    private var lastFailure: (text: String, time: Instant)?
    /// The reason why a request could not be sent, until the log takes it.
    var problem: String?

    init(
        _ access: GuestAccess, _ cluster: ClusterShared, _ events: GuestEvents,
        complete: @escaping (ControlRequest, ControlAnswer) -> Void
    ) {
        self.access = access
        self.complete = complete
        caller = events.caller(cluster) { cluster.clusterID.load(ordering: .acquiring) }
    }

    private var requests: [ControlRequest] {
        queue.map(\.request) + connections.compactMap(\.request)
    }

    /// True while a request is unanswered, other than a wait for a lock.
    var isBusy: Bool { requests.contains { $0.question.wait == .zero } }

    func add(_ request: ControlRequest, at now: Instant) {
        guard queue.count < Self.queueLimit,
            request.question.wait == .zero
                || requests.count(where: { $0.question.wait > .zero }) < Self.waiterLimit
        else { return complete(request, .failed("too many requests under way")) }
        queue.append((request, now + Self.sendTimeout))
    }

    /// Cancels a wait for a lock as its client has done, by closing the connection.
    ///
    /// A lock that has been granted in the meantime is released.
    func abandon(_ request: ControlRequest, at now: Instant) {
        queue.removeAll { $0.request === request }
        for connection in connections where connection.request === request {
            handle(connection.descriptor, EPOLLIN.rawValue, at: now)
            if connection.request != nil, connection.state == .open { close(connection, at: now) }
        }
        guard case .lock(.held(let token))? = request.take(),
            case .lock(var lock) = request.question,
            case .acquire(let opaque, _, _) = lock.action,
            // With a long opaque, the client may have tried again and got the same token.
            opaque.count < LockClaim.uniqueOpaqueBytes
        else { return }
        lock.action = .release(token: token)
        add(ControlRequest(.lock(lock), loop: nil), at: now)
    }

    /// Sends the requests that wait, and ends those that have timed out.
    func tend(at now: Instant) {
        guard !queue.isEmpty || !connections.isEmpty else { return }
        let reached = Set(access.welcomes.map(\.node))
        let serving = access.servingOwners
        let lately = access.unreachable().map(\.owner.id)
        let lost = access.unreachable(for: Interval(RestartStage.longestPause)).map(\.owner.id)
        for connection in connections {
            let isLost = connection.guest?.welcome.map {
                lost.contains($0.node)
                    || !reached.isEmpty && !reached.contains($0.node) && !lately.contains($0.node)
            }
            let isDoubted = connection.guest?.welcome.map { !serving.contains($0.node) } == true
            if now >= connection.checkEnd ?? connection.end || isLost == true {
                close(connection, at: now)
            } else if isDoubted, connection.request == nil,
                serving.contains(where: reached.contains)
            {
                close(connection, at: now)
            }
        }
        while let first = queue.first, now >= first.end {
            var reason = "no node can be reached"
            // Links outlast a change of certificate, so nothing else shows the cause.
            if let lastFailure, now < lastFailure.time + Self.sendTimeout {
                reason += " (\(lastFailure.text))"
                problem = lastFailure.text
            }
            complete(queue.removeFirst().request, .failed(reason))
        }
        for connection in connections where !queue.isEmpty && connection.isIdle {
            guard now < (connection.answeredAt ?? now) + Self.checkTime else { continue }
            send(queue.removeFirst().request, over: connection, at: now)
        }
        for connection in connections where !queue.isEmpty && connection.isIdle {
            check(connection, at: now)
        }
        while connections.count(where: \.isPending) < min(queue.count, Self.openingLimit),
            connections.count < Self.connectionLimit, now >= nextOpening
        {
            let dialer = GuestDialer(access, .commands, at: nil)
            let connection = Connection(caller, to: dialer.address, guest: dialer)
            connections.append(connection)
            do throws(PeerFailure) { try connection.open(at: now) } catch {
                fail(connection, error, at: now)
            }
            // Leave time for another node.
            connection.end = now + Self.sendTimeout / 2
        }
    }

    /// Handles a socket's events if it is one of the pool.
    func handle(_ descriptor: Int32, _ events: UInt32, at now: Instant) {
        guard let connection = connections.first(where: { $0.descriptor == descriptor }) else {
            return
        }
        do throws(PeerFailure) {
            guard case .readable = try connection.handle(events, at: now, asOneOf: { [] }),
                try connection.receive(Self.receiveBytes)
            else { return }
        } catch { return fail(connection, error, at: now) }
        let bytes = UnsafeRawBufferPointer(
            start: connection.input.base, count: connection.input.count)
        if connection.checkEnd != nil, bytes.count <= Self.receiveBytes {
            guard bytes.last == UInt8(ascii: "\n") else { return }
            connection.input.release()
            (connection.checkEnd, connection.answeredAt) = (nil, now)
            return
        }
        guard let request = connection.request, bytes.count <= ControlThread.messageLimit else {
            return close(connection, at: now)
        }
        guard let answer = ControlAnswer(bytes, to: request.question) else { return }
        connection.input.release()
        (connection.request, connection.end) = (nil, now + Self.idleTimeout)
        connection.answeredAt = now
        complete(request, answer)
    }

    private func check(_ connection: Connection, at now: Instant) {
        let line = Array("mn\r\n".utf8)
        connection.checkEnd = now + Self.checkTime
        connection.output.append(line.span.bytes)
        do throws(PeerFailure) { try connection.transmit() } catch { close(connection, at: now) }
    }

    private func send(_ request: ControlRequest, over connection: Connection, at now: Instant) {
        let line = request.question.line(of: access.greeting) + "\r\n".utf8
        connection.request = request
        connection.end = now + Self.answerTimeout + request.question.wait
        connection.output.append(line.span.bytes)
        do throws(PeerFailure) { try connection.transmit() } catch { close(connection, at: now) }
    }

    private func fail(_ connection: Connection, _ failure: PeerFailure, at now: Instant) {
        if connection.state != .open {
            lastFailure = ("\(connection.place.text): \(failure.reason)", now)
        }
        close(connection, at: now)
        // A refusal would only be repeated, and each one costs the owner a handshake.
        if failure.isMismatch { nextOpening = now + .seconds(1) }
    }

    private func close(_ connection: Connection, at now: Instant) {
        if connection.state != .open { nextOpening = now + .milliseconds(50) }
        _ = connection.reset("", at: now)
        connections.removeAll { $0 === connection }
        if let request = connection.request { complete(request, .failed("outcome unknown")) }
    }
}
