// Queries of a socket's state, which neither wait nor read.
internal import CLinux
internal import Glibc

/// Asks the kernel about sockets whose input has not been read.
enum SocketProbe {
    /// Glibc hides POLLRDHUP, which has the same value.
    private static let hangUp = Int16(truncatingIfNeeded: EPOLLRDHUP.rawValue)

    /// Returns true if the other end has closed its sending side, even behind unread input.
    static func hasHungUp(_ descriptor: Int32) -> Bool { isReady(descriptor, for: hangUp) }

    /// Returns the connections that have input or have hung up, with one system call.
    static func ready(among connections: [ConnectionPointer])
        -> [(connection: ConnectionPointer, hasHungUp: Bool)]
    {
        var requests = connections.map {
            pollfd(fd: $0.pointee.descriptor, events: hangUp | Int16(POLLIN), revents: 0)
        }
        guard poll(&requests, nfds_t(requests.count), 0) >= 0 else {
            return connections.map { ($0, hasHungUp($0.pointee.descriptor)) }
        }
        return zip(connections, requests).filter { $1.revents != 0 }
            .map { ($0, $1.revents != Int16(POLLIN)) }
    }

    /// Returns true if a listener has connections to accept, or a connection has input.
    static func hasBacklog(_ descriptor: Int32) -> Bool { isReady(descriptor, for: Int16(POLLIN)) }

    private static func isReady(_ descriptor: Int32, for events: Int16) -> Bool {
        var request = pollfd(fd: descriptor, events: events, revents: 0)
        return poll(&request, 1, 0) > 0
    }
}
