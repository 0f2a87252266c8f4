// Socket addresses in the kernel's format, and the only call that looks up a name.
package import Glibc

/// A numeric address and a port, or the path of a Unix socket.
package struct SocketAddress: Sendable {
    /// A failed lookup.
    package struct LookupFailure: Error {
        /// The error from `getaddrinfo`.
        package let code: Int32
    }

    private var storage = sockaddr_storage()
    private var length = socklen_t(MemoryLayout<sockaddr_storage>.size)

    package var family: Int32 { Int32(storage.ss_family) }

    /// Creates space for an address that a system call returns.
    package init() {}

    private init(_ address: UnsafeRawBufferPointer) {
        length = socklen_t(address.count)
        withUnsafeMutableBytes(of: &storage) { $0.copyMemory(from: address) }
    }

    /// Creates the address of a Unix socket, or returns nil if the path is too long.
    package init?(path: String) {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        guard path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) else { return nil }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        self = withUnsafeBytes(of: address) { SocketAddress($0) }
    }

    /// Parses a numeric host, or returns nil if it is a name.
    package init?(numeric host: String, port: Int) {
        guard let first = try? Self.find(host, port, flags: AI_NUMERICHOST).first else {
            return nil
        }
        self = first
    }

    /// Returns all addresses of a host, or the wildcard addresses for nil; this may block.
    package static func all(of host: String?, port: Int) throws(LookupFailure) -> [SocketAddress] {
        try find(host, port, flags: AI_PASSIVE)
    }

    private static func find(
        _ host: String?, _ port: Int, flags: Int32
    ) throws(LookupFailure) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_flags = flags | AI_NUMERICSERV
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        let code = getaddrinfo(host, String(port), &hints, &found)
        guard code == 0, let found else { throw LookupFailure(code: code) }
        defer { freeaddrinfo(found) }
        return sequence(first: found.pointee) { $0.ai_next?.pointee }.map {
            SocketAddress(UnsafeRawBufferPointer(start: $0.ai_addr, count: Int($0.ai_addrlen)))
        }
    }

    package func withPointer<R>(_ body: (UnsafePointer<sockaddr>, UInt32) -> R) -> R {
        withUnsafePointer(to: storage) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, length) }
        }
    }

    package mutating func withMutablePointer<R>(
        _ body: (UnsafeMutablePointer<sockaddr>, UnsafeMutablePointer<UInt32>) -> R
    ) -> R {
        withUnsafeMutablePointer(to: &storage) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { body($0, &length) }
        }
    }

    /// The port, which IPv4 and IPv6 have at the same offset.
    package var port: Int {
        get { withUnsafeBytes(of: storage) { Int($0[2]) << 8 | Int($0[3]) } }
        set {
            withUnsafeMutableBytes(of: &storage) {
                $0.storeBytes(of: in_port_t(newValue).bigEndian, toByteOffset: 2, as: UInt16.self)
            }
        }
    }

    /// The numeric host.
    package var host: String {
        // Every datagram needs this, and `getnameinfo` takes longer than receiving one.
        if family == AF_INET {
            return withUnsafeBytes(of: storage) { "\($0[4]).\($0[5]).\($0[6]).\($0[7])" }
        }
        var host = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        let failure = withPointer {
            getnameinfo($0, $1, &host, socklen_t(host.count), nil, 0, NI_NUMERICHOST)
        }
        guard failure == 0 else { return "unknown" }
        return String(
            decoding: host.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// True for a loopback address.
    package var isLoopback: Bool {
        withUnsafeBytes(of: storage) { bytes in
            switch family {
            case AF_INET: return bytes[4] == 127
            case AF_INET6:
                return bytes[8..<23].allSatisfy { $0 == 0 } && bytes[23] == 1
            default: return false
            }
        }
    }
}
