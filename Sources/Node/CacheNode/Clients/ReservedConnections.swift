// Lets a local administrator reach a node that is at its connection limit.
//
// Applications connect from the same machine, too, and must be refused as memcached refuses them.
// The first bytes of a connection show which of the two it is.
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Primitives

/// The local connections above the limit whose first bytes have not arrived.
struct ReservedConnections {
    /// The number of administrators above the limit, and of connections that may wait here.
    static let limit = 4
    /// The time after which a silent connection is refused.
    private static let timeout: Duration = .milliseconds(300)
    /// The start of every administrative command.
    private static let verb = Array("kiln ".utf8)
    /// The line that a client sends first if it must begin with a TLS handshake or a login.
    private static let request = Array("kiln reserve\r\n".utf8)

    /// A connection that has been accepted, but not yet given to a loop.
    struct Waiting {
        let descriptor: Int32
        let listener: Int
        let peer: PeerAddress
        let since: Instant
    }

    private var waiting: [Waiting] = []

    /// Adds a connection; its input makes `epoll` report its listener.
    mutating func add(_ connection: Waiting, to epoll: Int32) {
        let events = EPOLLIN.rawValue | EPOLLET.rawValue
        // If this fails, the next tick finds the input.
        _ = kiln_epoll_add(epoll, connection.descriptor, events, UInt64(connection.listener + 1))
        waiting.append(connection)
    }

    /// Removes and returns the connections whose purpose is known, or that may wait no longer.
    mutating func takeDecided(
        from epoll: Int32, at now: Instant
    ) -> [(connection: Waiting, isAdministrator: Bool)] {
        var decided: [(connection: Waiting, isAdministrator: Bool)] = []
        let excess = waiting.count - Self.limit
        waiting = waiting.enumerated().compactMap { place, connection in
            let isOverdue = place < excess || now >= connection.since.advanced(by: Self.timeout)
            let answer = Self.isAdministrator(connection.descriptor)
            guard answer != nil || isOverdue else { return connection }
            epoll_ctl(epoll, EPOLL_CTL_DEL, connection.descriptor, nil)
            decided.append((connection, answer == true))
            return nil
        }
        return decided
    }

    /// Inspects the first bytes without consuming them; nil if more are needed.
    private static func isAdministrator(_ descriptor: Int32) -> Bool? {
        guard let start = peek(descriptor) else { return false }
        if start.count < request.count, request.starts(with: start) { return nil }
        return start.starts(with: verb)
    }

    /// Returns the first bytes that have arrived, or nil if the connection has ended.
    private static func peek(_ descriptor: Int32) -> ArraySlice<UInt8>? {
        var bytes = request
        let count = recv(descriptor, &bytes, bytes.count, Int32(MSG_PEEK) | Int32(MSG_DONTWAIT))
        return count > 0 || count < 0 && errno == EAGAIN ? bytes.prefix(max(0, count)) : nil
    }

    /// Consumes and confirms `kiln reserve`, if an administrator has sent it.
    static func confirm(_ descriptor: Int32) {
        guard peek(descriptor)?.elementsEqual(request) == true else { return }
        var bytes = request
        _ = recv(descriptor, &bytes, bytes.count, Int32(MSG_DONTWAIT))
        _ = send(descriptor, "OK\r\n", 4, Int32(MSG_NOSIGNAL))
    }
}
