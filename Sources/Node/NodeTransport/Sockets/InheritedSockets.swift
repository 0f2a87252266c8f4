// The listening sockets that the previous process has passed on in a restart in place.
internal import CLinux
internal import Glibc
package import Handover

/// Hands out the previous process's sockets to the addresses that are still configured.
///
/// Reusing a socket keeps its queue of pending connections, and needs no privilege for its port.
package final class InheritedSockets {
    private var unused: [HandedSocket]
    /// The sockets that were given up to free their port.
    private var released: [HandedSocket] = []
    /// The UDP socket of each listener that is still open.
    private var datagrams: [Int32: Int32]
    /// True if the previous process still runs, and this process only checks the settings.
    package let isRehearsal: Bool

    /// The sockets that no longer exist, but whose ports are still the node's.
    private let closed: [HandedSocket]
    /// Called when a socket is given up, so that its other descriptors are closed too.
    private let didRelease: (HandedSocket) -> Void

    package init(
        _ sockets: [HandedSocket], closed: [HandedSocket] = [], isRehearsal: Bool,
        didRelease: @escaping (HandedSocket) -> Void = { _ in }
    ) {
        (unused, self.closed, self.didRelease) = (sockets, closed, didRelease)
        datagrams = sockets.reduce(into: [:]) { $0[$1.descriptor] = $1.datagram }
        self.isRehearsal = isRehearsal
    }

    /// Removes and returns the sockets of a TCP address; port 0 matches any port.
    func take(_ role: HandedSocket.Role, _ host: String, port: Int) -> [Listener] {
        let first = unused.first {
            $0.role == role && $0.name == host && !$0.isUnix && (port == 0 || $0.port == port)
        }
        return take { $0.role == role && $0.name == host && $0.port == first?.port }
    }

    /// Removes and returns the Unix socket at `path`, unless its file has been deleted.
    package func takeUnix(_ path: String) -> Listener? {
        guard access(path, F_OK) == 0 || errno != ENOENT else { return nil }
        return take { $0.isUnix && $0.name == path }.first
    }

    private func take(where isMeant: (HandedSocket) -> Bool) -> [Listener] {
        defer { unused.removeAll(where: isMeant) }
        return unused.filter(isMeant).map {
            var listener = Listener(
                descriptor: isRehearsal ? -1 : $0.descriptor, name: $0.name, port: $0.port,
                isUnix: $0.isUnix, isLocal: $0.isLocal)
            listener.isManaged = $0.isManaged
            return listener
        }
    }

    /// Returns the UDP socket that came with a listener.
    func datagram(of listener: Listener) -> Int32? { datagrams[listener.descriptor] }

    /// Closes the unused sockets on a port, and returns true if that may have freed it for `host`.
    func release(port: Int, for host: String) -> Bool {
        let found = unused.filter { $0.port == port }
        unused.removeAll { $0.port == port }
        found.forEach(close)
        found.forEach(didRelease)
        released += found
        return released.contains { $0.port == port }
            && !released.contains { $0.port == port && $0.name == host && !found.contains($0) }
    }

    /// Closes the sockets of the addresses that are no longer configured.
    package func closeUnused() {
        unused.forEach(close)
        unused = []
    }

    private func close(_ socket: HandedSocket) {
        guard !isRehearsal else { return }
        Glibc.close(socket.descriptor)
        if let datagram = datagrams.removeValue(forKey: socket.descriptor) { Glibc.close(datagram) }
    }
}

extension InheritedSockets {
    /// Returns the inherited listeners of an address, or opens new ones.
    func openTCP(
        _ role: HandedSocket.Role, _ host: String, port: Int, backlog: Int
    ) throws(NodeError) -> [Listener] {
        let found = take(role, host, port: port)
        guard found.isEmpty else {
            for listener in found where !isRehearsal { try listener.listen(backlog: backlog) }
            return found
        }
        let port = port == 0 ? closed.first { $0.role == role && $0.name == host }?.port ?? 0 : port
        let opening = isRehearsal ? Opening.probe : .listen(backlog: backlog)
        do throws(NodeError) { return try Listener.openTCP(host, port: port, opening) } catch {
            guard case .cannotListen(_, EADDRINUSE) = error, release(port: port, for: host) else {
                throw error
            }
            return try Listener.openTCP(host, port: port, isRehearsal ? .lookUp : opening)
        }
    }
}
