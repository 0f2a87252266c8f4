// A compact, 20-byte representation of a socket address.
internal import CLinux
internal import Glibc
internal import Primitives

/// The address of one end of a connection.
package struct PeerAddress: Sendable {
    private enum Family: UInt8 {
        case unknown, ipv4, ipv6, unix
    }

    private var family = Family.unknown
    /// The port, or 0 if there is none.
    package private(set) var port: UInt16 = 0
    private var words: (UInt64, UInt64) = (0, 0)

    private init() {}

    /// Reads the remote address of a socket.
    package init(farEndOf descriptor: Int32) {
        self.init(descriptor, getpeername)
    }

    /// Reads the local address of a socket.
    package init(nearEndOf descriptor: Int32) {
        self.init(descriptor, getsockname)
    }

    private init(
        _ descriptor: Int32,
        _ name: (Int32, UnsafeMutablePointer<sockaddr>?, UnsafeMutablePointer<socklen_t>?) -> Int32
    ) {
        var storage = sockaddr_storage()
        var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
        let failure = withUnsafeMutablePointer(to: &storage) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                name(descriptor, $0, &length)
            }
        }
        guard failure == 0 else { return }
        let kind = Int32(storage.ss_family)
        withUnsafeBytes(of: &storage) { bytes in
            switch kind {
            case AF_INET:
                family = .ipv4
                port = UInt16(bigEndian: bytes.load(fromByteOffset: 2, as: UInt16.self))
                words.0 = UInt64(bytes.load(fromByteOffset: 4, as: UInt32.self))
            case AF_INET6:
                family = .ipv6
                port = UInt16(bigEndian: bytes.load(fromByteOffset: 2, as: UInt16.self))
                words.0 = bytes.load(fromByteOffset: 8, as: UInt64.self)
                words.1 = bytes.load(fromByteOffset: 16, as: UInt64.self)
            case AF_UNIX:
                family = .unix
            default: break
            }
        }
    }

    package var isUnix: Bool { family == .unix }

    /// Identifies a client machine by its address.
    package struct Host: Hashable, Sendable {
        fileprivate var first: UInt64
        fileprivate var second: UInt64
    }

    /// The machine that has this address, or nil for a Unix socket.
    ///
    /// Only the first 64 bits of an IPv6 address are used, because one machine can own a whole /64.
    package var host: Host? {
        switch family {
        case .ipv4: Host(first: 0, second: words.0)
        // For `::ffff:1.2.3.4` and `::1`, the last 64 bits identify the client.
        case .ipv6: Host(first: words.0, second: words.0 == 0 ? words.1 : 0)
        case .unix, .unknown: nil
        }
    }

    /// The address, in which `::ffff:1.2.3.4` is the same as `1.2.3.4`.
    private var unmapped: (UInt64, UInt64) {
        let isMapped =
            family == .ipv6 && words.0 == 0 && UInt32(truncatingIfNeeded: words.1) == 0xFFFF_0000
        return isMapped ? (words.1 >> 32, 0) : words
    }

    /// A hash of the IP address that is the same on every node.
    package var hostHash: UInt64 { withUnsafeBytes(of: unmapped) { KeyHash(of: $0.bytes).value } }

    /// True for `::1` and the addresses that begin with 127.
    package var isLoopback: Bool {
        let (first, second) = unmapped
        return (first, second) == (0, 1 << 56) || second == 0 && first & ~0xFFFF_FF00 == 127
    }

    /// Returns the host for a numeric IP address, or nil if `text` is not one.
    package static func host(_ text: String) -> Host? { PeerAddress(numbers: text).host }

    /// Parses a numeric IP address; invalid text gives an address of unknown family.
    package init(numbers text: String) {
        var address = PeerAddress()
        if inet_pton(AF_INET, text, &address.words) == 1 {
            address.family = .ipv4
        } else if inet_pton(AF_INET6, text, &address.words) == 1 {
            address.family = .ipv6
        }
        self = address
    }

    /// True if the address is certainly on this machine: a Unix socket or a loopback address.
    package var isOfThisMachine: Bool {
        switch family {
        case .unix: true
        case .ipv4: words.0 & 0xFF == 127
        case .ipv6: words.0 == 0 && words.1 == UInt64(1).bigEndian
        case .unknown: false
        }
    }

    /// True for an address of a private network (RFC 1918 and RFC 4193).
    package var isPrivate: Bool {
        let (first, second) = (words.0 & 0xFF, words.0 >> 8 & 0xFF)
        return switch family {
        case .ipv4: first == 10 || first == 172 && second >> 4 == 1 || first == 192 && second == 168
        case .ipv6: first >> 1 == 0x7E
        case .unix, .unknown: false
        }
    }

    /// True for the wildcard address, `0.0.0.0` or `::`.
    package var isWildcard: Bool {
        (family == .ipv4 || family == .ipv6) && words.0 == 0 && words.1 == 0
    }

    /// The numeric IP address, without the port.
    package var hostText: String {
        guard family == .ipv4 || family == .ipv6 else { return "unknown" }
        var words = words
        var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        inet_ntop(family == .ipv4 ? AF_INET : AF_INET6, &words, &text, socklen_t(text.count))
        return String(
            decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// The address as `stats conns` shows it; a client on a Unix socket has no address.
    package var connectionText: String {
        switch family {
        case .ipv4: "tcp:\(hostText):\(port)"
        case .ipv6: "tcp6:[\(hostText)]:\(port)"
        case .unix, .unknown: "?:<AF 0>"
        }
    }
}
