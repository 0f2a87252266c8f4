// An owner's part in a guest's tunnel to another owner; `Detour` has the rules.
//
//     guest ──▶ this node's client port: TLS, login, `kiln guest … tunnel … OWNER`
//               this node ──▶ the owner's peer port: the nodes' greeting, with the guest's address
//     guest ◀────────────────▶ the owner: TLS, login and `kiln guest`, as on its client port
//
// Both outer TLS sessions end without a word after their welcome, so nothing is encrypted twice.
internal import CLinux
internal import Glibc
package import NodeTransport
package import Placement
internal import Primitives
internal import Synchronization
internal import TLS

/// Passes guests' connections on to other owners, in a thread that starts with the first of them.
package final class Tunnels: Sendable {
    /// A guest's connection that has been welcomed.
    package struct Order: Sendable {
        let descriptor: Int32
        let origin: PeerAddress
        let owner: Member
        let onClose: @Sendable (_ failure: String?) -> Void

        /// Takes over `descriptor`; `onClose` gets the reason if the owner was never reached.
        package init(
            _ descriptor: Int32, from origin: PeerAddress, to owner: Member,
            onClose: @escaping @Sendable (_ failure: String?) -> Void
        ) {
            (self.descriptor, self.origin, self.owner) = (descriptor, origin, owner)
            self.onClose = onClose
        }

        func close(_ failure: String?) {
            Glibc.close(descriptor)
            onClose(failure)
        }
    }

    private let mailbox = Mutex<Mailbox<Order>?>(nil)

    /// Opens a tunnel; the caller limits their number.
    package func open(_ order: Order, in cluster: ClusterShared, _ clock: NodeClock) {
        do throws(NodeError) {
            try mailbox.withLock { mailbox throws(NodeError) in
                if mailbox == nil { mailbox = try TunnelThread.start(cluster, clock) }
                mailbox?.post(order) { _ in true }
            }
        } catch { order.close("\(error)") }
    }
}

/// Copies bytes between the two sockets of each tunnel.
private final class TunnelThread {
    /// The most that is read at once, and so the most that waits for a socket.
    private static let chunkBytes = 64 << 10
    /// The time after which a silent tunnel is closed; even an idle link asks for the time.
    private static let idleTime = Interval.seconds(30)

    private final class Tunnel {
        let order: Tunnels.Order
        /// The connection to the owner, until that has welcomed it.
        var greeting: PeerConnection?
        var end: Instant

        init(_ order: Tunnels.Order, _ greeting: PeerConnection) {
            (self.order, self.greeting, end) = (order, greeting, greeting.due)
        }
    }

    /// One socket of a tunnel.
    private struct Side {
        let tunnel: Tunnel
        let other: Int32
        /// The bytes from the other socket that this one has not taken yet.
        var unsent: [UInt8] = []
    }

    private let (cluster, clock): (ClusterShared, NodeClock)
    private let mailbox: Mailbox<Tunnels.Order>
    private let events: GuestEvents
    private let caller: PeerCaller
    private var sides: [Int32: Side] = [:]
    private var chunk = [UInt8](repeating: 0, count: chunkBytes)

    private init(_ cluster: ClusterShared, _ clock: NodeClock, _ mailbox: Mailbox<Tunnels.Order>)
        throws(NodeError)
    {
        (self.cluster, self.clock, self.mailbox) = (cluster, clock, mailbox)
        events = try GuestEvents(wakeup: mailbox.wakeup.descriptor)
        caller = cluster.caller(events.epoll, for: .tunnel, TLSWorkspace())
    }

    static func start(_ cluster: ClusterShared, _ clock: NodeClock) throws(NodeError)
        -> Mailbox<Tunnels.Order>
    {
        let mailbox = try Mailbox<Tunnels.Order>()
        let thread = try TunnelThread(cluster, clock, mailbox)
        pthread_detach(try NodeThread.start("kiln-tunnels", servesClients: true) { thread.run() })
        return mailbox
    }

    private func run() {
        var nextReview = clock.now
        while true {
            let ready = events.wait(milliseconds: sides.isEmpty ? -1 : 1_000)
            let now = clock.now
            for (descriptor, events) in ready { handle(events, of: descriptor, at: now) }
            // A new socket must not get the events of a closed one with the same number.
            if ready.contains(where: { $0.descriptor == mailbox.wakeup.descriptor }) {
                for order in mailbox.takeAll() { begin(order, at: now) }
            }
            guard now >= nextReview else { continue }
            nextReview = now + .seconds(1)
            for (descriptor, side) in sides where now >= side.tunnel.end {
                close(descriptor, "no answer in time")
            }
        }
    }

    private func begin(_ order: Tunnels.Order, at now: Instant) {
        let greeting = PeerConnection(caller, to: order.owner.peer)
        greeting.origin = order.origin.hostText
        do throws(PeerFailure) { try greeting.open(at: now) } catch {
            _ = greeting.reset(error.reason, at: now)
            return order.close(error.reason)
        }
        sides[greeting.descriptor] = Side(tunnel: Tunnel(order, greeting), other: order.descriptor)
    }

    private func handle(_ events: UInt32, of descriptor: Int32, at now: Instant) {
        guard let side = sides[descriptor] else { return }
        guard side.tunnel.greeting == nil else { return greet(descriptor, events, at: now) }
        side.tunnel.end = now + Self.idleTime
        let isOpen =
            events & (EPOLLERR.rawValue | EPOLLHUP.rawValue) == 0
            && (side.unsent.isEmpty || send(side.unsent[...], to: descriptor))
            && (events & EPOLLIN.rawValue == 0 || pass(from: descriptor, to: side.other))
        if !isOpen { close(descriptor) }
    }

    private func greet(_ descriptor: Int32, _ events: UInt32, at now: Instant) {
        guard let side = sides[descriptor], let greeting = side.tunnel.greeting else { return }
        let tunnel = side.tunnel
        do throws(PeerFailure) {
            let progress = try greeting.handle(events, at: now) { [tunnel.order.owner.name] }
            guard case .opened = progress else {
                // A fallback to plaintext makes a new socket.
                sides[descriptor] = nil
                return sides[greeting.descriptor] = side
            }
        } catch { return close(descriptor, error.reason) }
        _ = greeting.takeSocket()
        tunnel.greeting = nil
        tunnel.end = now + Self.idleTime
        sides[side.other] = Side(tunnel: tunnel, other: descriptor)
        for socket in [descriptor, side.other] {
            let added = kiln_epoll_add(self.events.epoll, socket, EPOLLIN.rawValue, UInt64(socket))
            guard added == 0 else { return close(descriptor) }
        }
    }

    /// Copies what one socket has received to the other; returns false if either has ended.
    private func pass(from source: Int32, to target: Int32) -> Bool {
        guard sides[target]?.unsent.isEmpty == true else { return true }
        let count = recv(source, &chunk, chunk.count, 0)
        guard count > 0 else { return count < 0 && (errno == EAGAIN || errno == EINTR) }
        return send(chunk[..<count], to: target)
    }

    /// Sends bytes and keeps the rest, during which the other socket is not read.
    private func send(_ bytes: ArraySlice<UInt8>, to target: Int32) -> Bool {
        let count = bytes.withUnsafeBytes {
            Glibc.send(target, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
        }
        guard count >= 0 || errno == EAGAIN || errno == EINTR, let side = sides[target] else {
            return false
        }
        guard count < bytes.count || !side.unsent.isEmpty else { return true }
        sides[target]?.unsent = Array(bytes.dropFirst(max(0, count)))
        return watch(target, beside: side.other) && watch(side.other, beside: target)
    }

    private func watch(_ socket: Int32, beside other: Int32) -> Bool {
        let reads = sides[other]?.unsent.isEmpty == true ? EPOLLIN.rawValue : 0
        let writes = sides[socket]?.unsent.isEmpty == false ? EPOLLOUT.rawValue : 0
        return kiln_epoll_modify(events.epoll, socket, reads | writes, UInt64(socket)) == 0
    }

    /// Closes the tunnel that has this socket; `failure` counts only during the greeting.
    private func close(_ descriptor: Int32, _ failure: String? = nil) {
        guard let side = sides.removeValue(forKey: descriptor) else { return }
        sides[side.other] = nil
        let order = side.tunnel.order
        if let greeting = side.tunnel.greeting {
            _ = greeting.reset("", at: clock.now)
            return order.close(failure)
        }
        // Closing alone leaves a socket in epoll while a child process has a copy.
        for socket in [descriptor, side.other] {
            epoll_ctl(events.epoll, EPOLL_CTL_DEL, socket, nil)
        }
        Glibc.close(descriptor == order.descriptor ? side.other : descriptor)
        order.close(nil)
    }
}
