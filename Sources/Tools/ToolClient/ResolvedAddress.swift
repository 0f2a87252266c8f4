// Resolves a server's name and opens sockets to it.
import Glibc

/// A server's address as a `sockaddr`.
package struct ResolvedAddress: Sendable {
    /// A failed name lookup or connection attempt.
    package struct Problem: Error {
        /// The system's error message.
        package let reason: String
        /// True if creating the socket failed, for example for lack of file descriptors.
        package var isOfProcess = false
        /// True if the server's name could not be resolved.
        var isOfLookUp = false
    }

    private let family: Int32
    private let bytes: [UInt8]

    /// Tries each of a server's addresses in turn, and returns the first blocking connection that
    /// succeeds.
    package static func open(
        _ location: ServerTarget.Location, within milliseconds: Int
    ) throws(Problem) -> (address: ResolvedAddress, descriptor: Int32) {
        var problem = Problem(reason: "no address")
        for address in try all(of: location) {
            do throws(Problem) {
                return (address, try address.open(within: milliseconds))
            } catch { problem = error }
        }
        throw problem
    }

    private static func all(of location: ServerTarget.Location) throws(Problem) -> [ResolvedAddress]
    {
        switch location {
        case .unix(let path): [try unix(path)]
        case .network(let host, let port): try resolve(host, port)
        }
    }

    private static func unix(_ path: String) throws(Problem) -> ResolvedAddress {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        guard path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) else {
            throw Problem(reason: "the path is too long for a unix socket", isOfLookUp: true)
        }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        return ResolvedAddress(family: AF_UNIX, bytes: withUnsafeBytes(of: address, Array.init))
    }

    private static func resolve(
        _ host: String, _ port: Int
    ) throws(Problem) -> [ResolvedAddress] {
        var hints = addrinfo()
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        let failure = getaddrinfo(host, String(port), &hints, &found)
        guard failure == 0 else {
            throw Problem(reason: String(cString: gai_strerror(failure)), isOfLookUp: true)
        }
        defer { freeaddrinfo(found) }
        var addresses: [ResolvedAddress] = []
        var entry = found
        while let info = entry?.pointee {
            let bytes = UnsafeRawBufferPointer(start: info.ai_addr, count: Int(info.ai_addrlen))
            addresses.append(ResolvedAddress(family: info.ai_family, bytes: Array(bytes)))
            entry = info.ai_next
        }
        return addresses
    }

    /// The port if this is a loopback address of this machine; nil for any other.
    package var loopbackPort: Int? {
        bytes.withUnsafeBytes { bytes -> Int? in
            switch family {
            case AF_INET where bytes.count >= MemoryLayout<sockaddr_in>.size:
                let address = bytes.loadUnaligned(as: sockaddr_in.self)
                let isLoopback = UInt32(bigEndian: address.sin_addr.s_addr) >> 24 == 127
                return isLoopback ? Int(UInt16(bigEndian: address.sin_port)) : nil
            case AF_INET6 where bytes.count >= MemoryLayout<sockaddr_in6>.size:
                let address = bytes.loadUnaligned(as: sockaddr_in6.self)
                let isLoopback = withUnsafeBytes(of: address.sin6_addr) { octets in
                    octets.dropLast().allSatisfy { $0 == 0 } && octets.last == 1
                }
                return isLoopback ? Int(UInt16(bigEndian: address.sin6_port)) : nil
            default: return nil
            }
        }
    }

    /// Opens a blocking connection, using `milliseconds` as the timeout for connecting, sending and
    /// receiving.
    package func open(within milliseconds: Int) throws(Problem) -> Int32 {
        let descriptor = try socket()
        Self.limitWaits(of: descriptor, milliseconds: milliseconds)
        guard connect(descriptor) == 0 else {
            let code = errno
            close(descriptor)
            // On Linux, a blocking `connect` fails with EINPROGRESS when the send timeout expires.
            guard code == EINPROGRESS else { throw Problem(reason: systemText(code)) }
            let tenths = milliseconds / 100
            let seconds = tenths % 10 == 0 ? "\(tenths / 10)" : "\(tenths / 10).\(tenths % 10)"
            throw Problem(reason: "no answer within \(seconds) s")
        }
        return descriptor
    }

    /// Starts to connect without blocking; the socket becomes writable once it is connected.
    package func startConnecting() throws(Problem) -> Int32 {
        let descriptor = try socket()
        Self.makeNonblocking(descriptor)
        if connect(descriptor) != 0, errno != EINPROGRESS, errno != EAGAIN {
            let code = errno
            close(descriptor)
            throw Problem(reason: systemText(code))
        }
        return descriptor
    }

    /// Makes `descriptor` non-blocking.
    package static func makeNonblocking(_ descriptor: Int32) {
        _ = fcntl(descriptor, F_SETFL, fcntl(descriptor, F_GETFL) | O_NONBLOCK)
    }

    private func socket() throws(Problem) -> Int32 {
        let kind = Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue)
        let descriptor = Glibc.socket(family, kind, 0)
        guard descriptor >= 0 else {
            let advice = errno == EMFILE ? ": raise `ulimit -n` or use fewer --clients" : ""
            throw Problem(reason: systemText(errno) + advice, isOfProcess: true)
        }
        if family != AF_UNIX {
            var on: Int32 = 1
            let size = socklen_t(MemoryLayout<Int32>.size)
            setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, size)
        }
        return descriptor
    }

    private func connect(_ descriptor: Int32) -> Int32 {
        bytes.withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress else { return -1 }
            return Glibc.connect(
                descriptor, base.assumingMemoryBound(to: sockaddr.self), socklen_t(bytes.count))
        }
    }

    /// Sets the send and receive timeouts of a blocking socket.
    package static func limitWaits(of descriptor: Int32, milliseconds: Int) {
        let milliseconds = max(1, milliseconds)
        var limit = timeval(tv_sec: milliseconds / 1_000, tv_usec: milliseconds % 1_000 * 1_000)
        let size = socklen_t(MemoryLayout<timeval>.size)
        setsockopt(descriptor, SOL_SOCKET, SO_RCVTIMEO, &limit, size)
        setsockopt(descriptor, SOL_SOCKET, SO_SNDTIMEO, &limit, size)
    }
}

/// Returns the system's error message for an `errno` value.
package func systemText(_ code: Int32) -> String {
    strerror(code).map { String(cString: $0) } ?? "errno \(code)"
}
