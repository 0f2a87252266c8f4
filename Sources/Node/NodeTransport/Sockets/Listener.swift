// Opens listening sockets.
internal import CLinux
internal import Glibc
package import Handover
internal import Platform
package import TLS

/// Selects between listening on an address and only validating it.
package enum Opening {
    /// Listen on the address, with the given accept backlog.
    case listen(backlog: Int)
    /// Only check that the address is usable, without taking a port that a running node may hold.
    case lookUp
    /// Check that this process can bind the address and its port now.
    case probe
    /// Use the previous process's socket if it has one for the address, and listen otherwise.
    case inherit(InheritedSockets, HandedSocket.Role, backlog: Int)

    /// Selects the sockets that a process inherits, if any.
    package init(_ role: HandedSocket.Role, from sockets: InheritedSockets?, backlog: Int) {
        self = sockets.map { .inherit($0, role, backlog: backlog) } ?? .listen(backlog: backlog)
    }

    /// The accept backlog; nil if the address is only validated.
    package var backlog: Int? {
        switch self {
        case .listen(let backlog): backlog
        case .lookUp, .probe: nil
        case .inherit(let sockets, _, let backlog): sockets.isRehearsal ? nil : backlog
        }
    }

    /// The previous process's sockets.
    package var inherited: InheritedSockets? {
        if case .inherit(let sockets, _, _) = self { sockets } else { nil }
    }
}

/// A listening socket.
package struct Listener: Sendable {
    package let descriptor: Int32
    package let name: String
    package let port: Int
    package let isUnix: Bool
    /// True if the socket is reachable only from this machine.
    package let isLocal: Bool
    /// True if connections use TLS.
    package var usesTLS = false
    /// True if the service manager holds the socket, which then outlives the process.
    package var isManaged = false
    /// The client certificate policy, or nil for the node's default.
    package var clientCheck: TLSSettings.ClientCheck?
    /// The protocol that clients must use.
    package var spoken = ClientProtocol.auto

    package init(descriptor: Int32, name: String, port: Int, isUnix: Bool, isLocal: Bool) {
        self.descriptor = descriptor
        self.name = name
        self.port = port
        self.isUnix = isUnix
        self.isLocal = isLocal
    }
}

extension Listener {
    /// Throws if this user cannot create a file in the directory of `path`.
    package static func checkFolder(of path: String) throws(NodeError) {
        let folder = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        guard access(folder, W_OK | X_OK) == 0 else { throw .cannotWrite(path: path, code: errno) }
    }

    /// The number of attempts to find a port that is free for both IPv4 and IPv6.
    private static let freePortAttempts = 16

    /// Opens a TCP port at every address of a host.
    package static func openTCP(
        _ host: String, port: Int, _ opening: Opening
    ) throws(NodeError) -> [Listener] {
        if case .inherit(let sockets, let role, let backlog) = opening {
            return try sockets.openTCP(role, host, port: port, backlog: backlog)
        }
        let isWildcard = host.isEmpty || host == "*"
        let found: [SocketAddress]
        do { found = try SocketAddress.all(of: isWildcard ? nil : host, port: port) } catch {
            throw .unknownAddress(address: host, code: error.code)
        }
        var open: [Listener] = []
        var lastError = EADDRNOTAVAIL
        var attempts = 1
        var rest = found[...]
        while let address = rest.popFirst() {
            let known = opening.backlog == nil ? port : open.first?.port ?? port
            if let listener = openOne(address, host, port: known, opening, &lastError) {
                open.append(listener)
                continue
            }
            // An unsupported address family is fine. But fail if another program uses the port in
            // one family, because some clients would reach that program.
            guard isWildcard, lastError == EADDRINUSE else { continue }
            for listener in open { close(listener.descriptor) }
            open = []
            guard port == 0, attempts < freePortAttempts else { break }
            attempts += 1
            rest = found[...]
        }
        guard !open.isEmpty else {
            throw .cannotListen(address: "\(host):\(port)", code: lastError)
        }
        return open
    }

    private static func openOne(
        _ address: SocketAddress, _ host: String, port: Int, _ opening: Opening,
        _ lastError: inout Int32
    ) -> Listener? {
        let isLocal = address.isLoopback
        let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        let descriptor = socket(address.family, type, 0)
        guard descriptor >= 0 else {
            lastError = errno
            return nil
        }
        var one: Int32 = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &one, 4)
        if address.family == AF_INET6 {
            setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &one, 4)
        }
        var address = address
        // When only validating, bind to any free port: another node may be using the real one.
        if case .lookUp = opening { address.port = 0 } else { address.port = port }
        guard address.withPointer({ bind(descriptor, $0, $1) }) == 0 else {
            lastError = errno
            close(descriptor)
            return nil
        }
        guard case .listen(let backlog) = opening else {
            close(descriptor)
            // No port was bound, so report 1 as a placeholder if the configured port is 0.
            return Listener(
                descriptor: -1, name: host, port: max(1, port), isUnix: false, isLocal: isLocal)
        }
        guard Glibc.listen(descriptor, Int32(backlog)) == 0 else {
            lastError = errno
            close(descriptor)
            return nil
        }
        return Listener(
            descriptor: descriptor, name: host, port: boundPort(descriptor), isUnix: false,
            isLocal: isLocal)
    }

    private static func boundPort(_ descriptor: Int32) -> Int {
        var address = SocketAddress()
        _ = address.withMutablePointer { getsockname(descriptor, $0, $1) }
        return address.port
    }

    /// Returns true if a program is listening on a Unix socket, even if its backlog is full.
    private static func isServed(_ address: sockaddr_un) -> Bool {
        [0, EAGAIN, EACCES].contains(connectionError(address, SOCK_STREAM))
    }

    /// Returns true if a program has bound a Unix socket, even if it is not listening yet.
    private static func isBound(_ address: sockaddr_un) -> Bool {
        // A socket of another type fails with EPROTOTYPE, and a leftover file with ECONNREFUSED.
        connectionError(address, SOCK_DGRAM) == EPROTOTYPE
    }

    /// Returns the `errno` of an attempt to connect to a Unix socket, or 0 if it succeeds.
    private static func connectionError(_ address: sockaddr_un, _ type: __socket_type) -> Int32 {
        let caller = socket(
            AF_UNIX, Int32(type.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard caller >= 0 else { return errno }
        defer { close(caller) }
        var address = address
        let failure = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(caller, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        return failure == 0 ? 0 : errno
    }

    /// Makes a socket accept connections; does nothing if it already does.
    package func listen(backlog: Int) throws(NodeError) {
        guard Glibc.listen(descriptor, Int32(backlog)) == 0 else {
            throw .cannotListen(address: name, code: errno)
        }
    }

    /// Opens a Unix socket whose file has the mode `mask`.
    ///
    /// If `backlog` is nil, the socket refuses connections until ``listen(backlog:)`` is called.
    package static func openUnix(
        _ path: String, mask: Int, backlog: Int?
    ) throws(NodeError) -> Listener {
        let descriptor = socket(
            AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue), 0
        )
        guard descriptor >= 0 else { throw .system(call: "socket", code: errno) }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: Array(path.utf8)) }
        var status = stat()
        // Replace a stale socket from an earlier run. Never remove a socket that is in use, or a
        // file that is not a socket.
        if lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFSOCK {
            guard !isServed(address), !isBound(address) else {
                close(descriptor)
                throw .cannotListen(address: path, code: EADDRINUSE)
            }
            unlink(path)
        }
        // Set the mode with umask, so that no other user can connect between a bind and a chmod.
        let oldMask = umask(mode_t(0o777 & ~mask))
        let bound = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        umask(oldMask)
        guard bound == 0, backlog.map({ Glibc.listen(descriptor, Int32($0)) == 0 }) ?? true else {
            let code = errno
            close(descriptor)
            throw .cannotListen(address: path, code: code)
        }
        return Listener(
            descriptor: descriptor, name: path, port: 0, isUnix: true, isLocal: true)
    }
}
