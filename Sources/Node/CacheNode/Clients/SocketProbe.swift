// Queries of a socket's state, which neither wait nor read.
internal import CLinux
internal import Glibc

/// Asks the kernel about sockets whose input has not been read.
enum SocketProbe {
    /// Glibc hides POLLRDHUP, which has the same value.
    private static let hangUp = Int16(truncatingIfNeeded: EPOLLRDHUP.rawValue)

    /// Returns true if the other end has closed its sending side, even behind unread input.
    static func hasHungUp(_ descriptor: Int32) -> Bool { isReady(descriptor, for: hangUp) }

    /// Returns the connections for which ``hasHungUp(_:)`` is true, with one system call.
    static func hungUp(among connections: [ConnectionPointer]) -> [ConnectionPointer] {
        var requests = connections.map {
            pollfd(fd: $0.pointee.descriptor, events: hangUp, revents: 0)
        }
        guard poll(&requests, nfds_t(requests.count), 0) >= 0 else {
            return connections.filter { hasHungUp($0.pointee.descriptor) }
        }
        return zip(connections, requests).filter { $1.revents != 0 }.map(\.0)
    }

    /// Returns true if a listener has connections to accept.
    static func hasBacklog(_ descriptor: Int32) -> Bool { isReady(descriptor, for: Int16(POLLIN)) }

    private static func isReady(_ descriptor: Int32, for events: Int16) -> Bool {
        var request = pollfd(fd: descriptor, events: events, revents: 0)
        return poll(&request, 1, 0) > 0
    }
}
