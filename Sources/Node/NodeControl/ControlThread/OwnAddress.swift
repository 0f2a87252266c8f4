// Resolves this node's advertised name, because auto-discovery clients need both name and IP.
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Placement
internal import Platform
internal import Primitives

/// Resolves the node's client address periodically, because DNS records can appear late or change.
struct OwnAddress {
    /// The lookup intervals after a successful and after a failed lookup.
    private static let (knownSeconds, unknownSeconds): (Int64, Int64) = (60, 5)
    /// The most members to which the route is looked up.
    private static let memberLimit = 8

    private let client: NodeAddress
    /// The numeric listen address; nil for a wildcard.
    private let bound: String?
    /// True if the node is meant to be reached only from this machine.
    private let isLocal: Bool
    private var text = ""
    private var nextLook = Instant(nanoseconds: .min)

    /// Creates the lookup for an advertised client address.
    init(_ client: NodeAddress, _ listener: Listener) {
        self.client = client
        let near = PeerAddress(nearEndOf: listener.descriptor)
        bound = near.isWildcard ? nil : near.hostText
        isLocal = listener.isLocal || client.host == "localhost"
    }

    /// Returns the IP address if it has changed since the last call, without blocking.
    ///
    /// If the name has only loopback addresses, it is the one from which `members` are reached.
    mutating func change(_ resolver: Resolver, members: [Member], at now: Instant) -> String? {
        guard !NodeAddress.isNumeric(client.host), now >= nextLook,
            let found = resolver.lastAnswer(for: client.host, port: client.port)
        else { return nil }
        var next = Self.choose(
            among: found.map(\.host), present: text, bound: bound, isLocal: isLocal)
        if next.isEmpty, !found.isEmpty {
            let others = members.prefix(Self.memberLimit).compactMap {
                resolver.address(of: $0.client.host, port: $0.client.port)
            }
            next = Self.choose(
                among: others.compactMap(Self.source(towards:)), present: text, bound: bound,
                isLocal: isLocal)
        }
        let seconds = found.isEmpty || next.isEmpty ? Self.unknownSeconds : Self.knownSeconds
        nextLook = now.advanced(by: .seconds(seconds))
        guard next != text else { return nil }
        text = next
        return next
    }

    /// Returns the address from which this machine reaches `target`, without sending a packet.
    private static func source(towards target: SocketAddress) -> String? {
        let type = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue)
        let descriptor = socket(target.family, type, 0)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        guard target.withPointer({ connect(descriptor, $0, $1) }) == 0 else { return nil }
        return PeerAddress(nearEndOf: descriptor).hostText
    }

    /// Chooses the address to advertise among those found; empty if none is usable.
    ///
    /// Many machines resolve their own name to a loopback address, which is useless to other hosts.
    static func choose(
        among found: [String], present: String, bound: String?, isLocal: Bool
    ) -> String {
        let useful = found.filter { host in
            let address = PeerAddress(numbers: host)
            return !address.isWildcard && (isLocal || !address.isOfThisMachine)
        }
        // Keep the current choice, because DNS servers rotate the order of addresses.
        if useful.contains(present) { return present }
        if let bound, useful.isEmpty || useful.contains(bound) { return bound }
        let isIPv6 = { (host: String) in host.utf8.contains(UInt8(ascii: ":")) }
        return useful.min { (isIPv6($0) ? 1 : 0, $0) < (isIPv6($1) ? 1 : 0, $1) } ?? ""
    }
}
