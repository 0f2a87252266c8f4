// Resolves a server's name and opens sockets to it.
import Glibc
import Platform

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

    private let address: SocketAddress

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
        case .unix(let path):
            guard let address = SocketAddress(path: path) else {
                throw Problem(reason: "the path is too long for a unix socket", isOfLookUp: true)
            }
            return [ResolvedAddress(address: address)]
        case .network(let host, let port):
            do { return try SocketAddress.all(of: host, port: port).map(Self.init) } catch {
                throw Problem(reason: String(cString: gai_strerror(error.code)), isOfLookUp: true)
            }
        }
    }

    /// The port if this is a loopback address of this machine; nil for any other.
    package var loopbackPort: Int? { address.isLoopback ? address.port : nil }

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
        let descriptor = Glibc.socket(address.family, kind, 0)
        guard descriptor >= 0 else {
            let advice = errno == EMFILE ? ": raise `ulimit -n` or use fewer --clients" : ""
            throw Problem(reason: systemText(errno) + advice, isOfProcess: true)
        }
        if address.family != AF_UNIX {
            var on: Int32 = 1
            let size = socklen_t(MemoryLayout<Int32>.size)
            setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &on, size)
        }
        return descriptor
    }

    private func connect(_ descriptor: Int32) -> Int32 {
        address.withPointer { Glibc.connect(descriptor, $0, $1) }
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
