// Socket addresses in the kernel's format.
internal import CLinux
package import Glibc
internal import Placement

/// A numeric address and a port.
package struct SocketAddress: Sendable {
    private(set) var storage = sockaddr_storage()
    private(set) var length: socklen_t = 0

    package var family: Int32 { Int32(storage.ss_family) }

    package init() { length = socklen_t(MemoryLayout<sockaddr_storage>.size) }

    /// Copies an address returned by `getaddrinfo`.
    package init(_ found: addrinfo) {
        length = found.ai_addrlen
        memcpy(&storage, found.ai_addr, Int(length))
    }

    /// Parses a numeric host, or returns nil if it is a name.
    package init?(numeric host: String, port: Int) {
        self.init(host, port, flags: AI_NUMERICHOST | AI_NUMERICSERV)
    }

    /// Resolves a name to all its addresses, blocking until the lookup finishes.
    package static func all(of host: String, port: Int) -> [SocketAddress] {
        find(host, port, flags: AI_NUMERICSERV)
    }

    private init?(_ host: String, _ port: Int, flags: Int32) {
        guard let first = Self.find(host, port, flags: flags).first else { return nil }
        self = first
    }

    private static func find(_ host: String, _ port: Int, flags: Int32) -> [SocketAddress] {
        var hints = addrinfo()
        hints.ai_flags = flags
        hints.ai_socktype = Int32(SOCK_STREAM.rawValue)
        var found: UnsafeMutablePointer<addrinfo>?
        guard getaddrinfo(host, String(port), &hints, &found) == 0, let first = found else {
            return []
        }
        defer { freeaddrinfo(first) }
        var addresses: [SocketAddress] = []
        while let next = found, addresses.count < addressLimit {
            addresses.append(SocketAddress(next.pointee))
            found = next.pointee.ai_next
        }
        return addresses
    }

    /// The maximum number of addresses used for one name.
    private static let addressLimit = 16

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

    /// The numeric `HOST:PORT`.
    package var text: String { parts.text }

    /// The numeric host.
    package var host: String { parts.host }

    private var parts: NodeAddress {
        // Every datagram needs this, and `getnameinfo` takes longer than receiving one.
        if family == AF_INET {
            return withUnsafeBytes(of: storage) { bytes in
                NodeAddress(
                    host: "\(bytes[4]).\(bytes[5]).\(bytes[6]).\(bytes[7])",
                    port: Int(bytes[2]) << 8 | Int(bytes[3]))
            }
        }
        var host = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        var port = [CChar](repeating: 0, count: 32)
        let failure = withPointer {
            getnameinfo(
                $0, $1, &host, socklen_t(host.count), &port, socklen_t(port.count),
                NI_NUMERICHOST | NI_NUMERICSERV)
        }
        guard failure == 0 else { return NodeAddress(host: "unknown", port: 0) }
        let name = String(
            decoding: host.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        let number = String(
            decoding: port.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return NodeAddress(host: name, port: Int(number) ?? 0)
    }

    /// True for a loopback address.
    var isLoopback: Bool {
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
