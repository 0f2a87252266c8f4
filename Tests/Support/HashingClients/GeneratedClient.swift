// An application with a client library and a server list.
public import Placement
public import Primitives

/// Generates keys and chooses a server for each, as a memcached client does.
public struct GeneratedClient: Sendable {
    /// The way in which a client chooses a server.
    public enum Library: CaseIterable, Sendable {
        case django, pylibmc, sessions, pecl, dalli, gomemcache, ketama, dskit, spymemcached
        /// A client that picks a random server for each request.
        case anyNode
    }

    /// The library.
    public let library: Library
    /// The text before the number in each key.
    public var prefix: String
    /// The number of different keys.
    public var keyCount: Int
    /// True if a few keys get most of the requests.
    public var isSkewed = false
    /// The server that the client believes to be down.
    public var down: Int?
    /// The numbers of the listed servers; negative for servers that are not cluster nodes.
    public let servers: [Int]

    private let function: PositionFunction
    /// The points of a ring, in ascending order.
    private let points: [(position: UInt64, server: Int)]

    /// Creates a client that lists `servers`.
    public init(_ library: Library, servers: [Int], keyCount: Int = 50_000, prefix: String? = nil) {
        (self.library, self.servers, self.keyCount) = (library, servers, keyCount)
        self.prefix =
            prefix ?? [.django: ":1:page.", .sessions: "memc.sess.key."][library] ?? "key:"
        let rule = Self.rule(library, servers, isASCII: self.prefix.allSatisfy(\.isASCII))
        function = PositionFunction(checked: [rule])
        points = servers.flatMap { server -> [(position: UInt64, server: Int)] in
            var random = SeededGenerator(seed: UInt64(bitPattern: Int64(server)) &* 7_919)
            let count = !rule.isRingLike ? 0 : library == .sessions ? 100 : 160
            return (0..<count).map { _ in (random.next() >> 32, server) }
        }.sorted { $0.position < $1.position }
    }

    /// Returns the name under which clients list a server.
    public static func name(of server: Int) -> String { "cache\(server):11211" }

    /// The rule by which the client hashes.
    public var rule: ClientRule { function.rules[0] }

    private static func rule(_ library: Library, _ servers: [Int], isASCII: Bool) -> ClientRule {
        switch library {
        case .django: ClientRule(.murmur3, .rendezvous(servers.map(name(of:))))
        case .pylibmc, .anyNode: ClientRule(isASCII ? .oaat : .oaatSigned, .modulo(servers.count))
        case .sessions: ClientRule(.oaat, .ring, prefix: Array("memc.sess.key.".utf8), skip: 14)
        case .pecl: ClientRule(.crc32, .modulo(1_024))
        case .dalli: ClientRule(.crc32, .ring)
        case .gomemcache: ClientRule(.crc32, .modulo(servers.count))
        case .ketama: ClientRule(.md5, .ring)
        case .dskit: ClientRule(.xxh64, .jump(servers.count))
        case .spymemcached: ClientRule(.java, .modulo(servers.count))
        }
    }

    /// Returns the key with this number.
    public func key(_ number: Int) -> [UInt8] { Array((prefix + String(number)).utf8) }

    /// Returns the key of the next request.
    public func nextKey(_ random: inout SeededGenerator) -> [UInt8] {
        // Drawing the range first gives each doubling of the rank the same traffic, as in Zipf's
        // law.
        let shift = isSkewed ? random.next() % UInt64(64 - keyCount.leadingZeroBitCount) : 0
        return key(Int(random.next() % UInt64(keyCount >> shift)))
    }

    /// Returns the server for a key, or nil if the request is dropped because that server is down.
    ///
    /// Clients with a ring go on to the next point instead.
    public func server(for key: [UInt8], _ random: inout SeededGenerator) -> Int? {
        let bucket = function.bucket(of: key.span.bytes)?.bucket ?? 0
        guard !points.isEmpty else {
            let index = library == .anyNode ? random.next() % UInt64(servers.count) : bucket
            return servers[Int(index)] == down ? nil : servers[Int(index)]
        }
        let position = library == .pecl ? bucket << 22 : bucket
        var (low, high) = (0, points.count)
        while low < high {
            let middle = (low + high) / 2
            if points[middle].position < position { low = middle + 1 } else { high = middle }
        }
        while points[low % points.count].server == down { low += 1 }
        return points[low % points.count].server
    }
}
