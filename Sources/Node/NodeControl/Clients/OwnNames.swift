// Lists the ways in which clients may spell this node, because pymemcache hashes that spelling.
internal import CLinux
internal import ClientLearning
internal import Glibc
internal import NodeTransport
internal import Placement
internal import Platform
internal import Synchronization

/// The names of this node's client address, the likeliest first.
final class OwnNames: Sendable {
    /// The maximum number of the machine's addresses that are used.
    private static let addressLimit = 6

    private let names: Mutex<[String]>
    private let port: Int

    /// Starts with the names that the configuration gives.
    init(_ member: Member, knownAs: [NodeAddress]) {
        port = member.client.port
        let given = knownAs.map { "\($0.host):\($0.port == 0 ? member.client.port : $0.port)" }
        let hosts = [member.client.host] + (member.name == member.client.text ? [] : [member.name])
        names = Mutex(Self.distinct(given + Self.spellings(of: hosts, port: port)))
    }

    /// The names that are known so far.
    var all: [String] {
        // Return a real copy, because the thread sanitizer does not see copy-on-write.
        names.withLock { $0.map(\.self) }
    }

    /// Adds the names of the machine and its addresses on another thread, as DNS may be slow.
    func lookUp(_ listeners: [Listener]) throws(NodeError) {
        let bound = listeners.filter { !$0.isUnix }.map { PeerAddress(nearEndOf: $0.descriptor) }
        let thread = try NodeThread.start("kiln-own-names") {
            let hosts = bound.flatMap { $0.isWildcard ? Self.machineAddresses : [$0.hostText] }
            let addresses = Array(Self.distinct(hosts).prefix(Self.addressLimit))
            let remote = addresses.filter { !PeerAddress(numbers: $0).isOfThisMachine }
            self.add(addresses + (remote == addresses ? [] : ["localhost"]) + [Self.hostName])
            self.add(remote.compactMap(Self.name(of:)))
        }
        pthread_detach(thread)
    }

    /// Returns `HOST:PORT` for each host and, unless it is numeric, for its parts up to each dot.
    static func spellings(of hosts: [String], port: Int) -> [String] {
        hosts.flatMap { host in
            let labels = host.split(separator: ".")
            let shorter = NodeAddress.isNumeric(host) ? 0..<0 : 1..<max(1, labels.count)
            return [host] + shorter.map { labels[..<$0].joined(separator: ".") }
        }.map { "\($0):\(port)" }
    }

    private func add(_ hosts: [String]) {
        names.withLock { $0 = Self.distinct($0 + Self.spellings(of: hosts, port: port)) }
    }

    private static func distinct(_ names: [String]) -> [String] {
        var seen: Set<String> = []
        let valid = names.filter { ClientRule.isValid(name: $0) && seen.insert($0).inserted }
        return Array(valid.prefix(ClientSample.nameLimit))
    }

    private static var hostName: String {
        text { gethostname($0, Int(NI_MAXHOST) - 1) } ?? "localhost"
    }

    /// The addresses of the machine's interfaces, those for IPv4 first.
    private static var machineAddresses: [String] {
        var list: UnsafeMutablePointer<ifaddrs>?
        guard getifaddrs(&list) == 0, let first = list else { return [] }
        defer { freeifaddrs(first) }
        let addresses = sequence(first: first) { $0.pointee.ifa_next }.compactMap(
            \.pointee.ifa_addr)
        let families = [
            (AF_INET, MemoryLayout<sockaddr_in>.size), (AF_INET6, MemoryLayout<sockaddr_in6>.size),
        ]
        return families.flatMap { family, size in
            addresses.filter { $0.pointee.sa_family == family }.compactMap { address in
                text {
                    getnameinfo(
                        address, socklen_t(size), $0, socklen_t(NI_MAXHOST), nil, 0, NI_NUMERICHOST)
                }
            }
        }.filter { !$0.hasPrefix("fe80:") }
    }

    /// Returns the name that reverse DNS has for a numeric address.
    private static func name(of host: String) -> String? {
        SocketAddress(numeric: host, port: 0)?.withPointer { address, length in
            text { getnameinfo(address, length, $0, socklen_t(NI_MAXHOST), nil, 0, NI_NAMEREQD) }
        }
    }

    /// Returns the host that `fill` writes, or nil if it does not return 0.
    private static func text(_ fill: (UnsafeMutablePointer<CChar>) -> Int32) -> String? {
        var buffer = [CChar](repeating: 0, count: Int(NI_MAXHOST))
        guard fill(&buffer) == 0 else { return nil }
        return String(
            decoding: buffer.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    }
}
