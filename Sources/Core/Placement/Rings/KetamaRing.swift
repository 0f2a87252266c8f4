// The ring that standard memcached clients compute themselves. With this placement no request needs
// forwarding, because the server that a client picks is the key's owner.
//
// This reproduces libmemcached's weighted ketama exactly. A server's points come from MD5 digests
// of its name, four per digest, and a key belongs to the first point at or after its position,
// wrapping around. The rounding has to match too: a server's share is computed in single precision,
// so one of n equal servers sometimes gets 39 digests instead of 40.

/// A consistent hash ring as libmemcached builds it with `MEMCACHED_BEHAVIOR_KETAMA_WEIGHTED`
/// (`ketama_weighted` in its clients).
///
/// Consistent hashing is described in Karger et al., STOC 1997. The construction is libketama's, as
/// implemented in libmemcached 1.1.4. Creating a ring sorts at most 160 points per server. A lookup
/// does not allocate. It takes one MD5 of the key (120 ns for up to 55 bytes) and, on average,
/// fewer than two steps from a bucket table (10 ns).
public struct KetamaRing: Sendable {
    /// A server as it appears in a client's configuration.
    public struct Server: Equatable, Sendable {
        /// The server's name or address, spelled exactly as in the clients' configuration, because
        /// clients hash this text.
        public var host: String

        /// The port, 1 through 65535.
        public var port: Int

        /// The server's share relative to the other servers; 0 leaves it out of the ring.
        public var weight: Int

        /// Creates a server.
        public init(host: String, port: Int, weight: Int = 1) {
            self.host = host
            self.port = port
            self.weight = weight
        }
    }

    /// The maximum number of servers in a ring: 163,840 points, 1.3 MB.
    public static let serverLimit = 1_024

    /// The highest weight.
    ///
    /// It is far below 2^24, so that single precision represents any weight exactly.
    public static let weightLimit = 1_000_000

    /// The maximum length of a host name, as in the DNS (RFC 1035, section 2.3.4).
    public static let hostLimit = 255

    /// The points in order of position, then of server.
    private let points: [Point]
    /// For each bucket of positions, the index of the first point at or after its start.
    private let firstPoints: [UInt32]
    /// The number of bits by which a position is shifted right to get its bucket.
    private let bucketShift: UInt32

    /// Creates the ring.
    ///
    /// A server of weight 0 owns nothing and is ignored. (libmemcached would treat 0 as 1, but such
    /// servers are never listed to clients.) If two points coincide, the server listed first owns
    /// the keys, as in libmemcached. A server that is listed twice therefore acts as one server
    /// with duplicate points.
    ///
    /// - Parameter servers: The servers in the order in which clients list them.
    /// - Throws: ``PlacementError/noServers``, ``PlacementError/tooManyServers(count:limit:)``,
    ///   ``PlacementError/noWeight``, or an error for a server's out-of-range field.
    public init(_ servers: [Server]) throws(PlacementError) {
        try Self.check(servers)
        points = Self.points(of: servers)
        assert(!points.isEmpty, "a ring of \(servers.count) servers has no point")
        // Use at least one bucket per point, so that few buckets hold more than two points.
        let bits = UInt32(Int.bitWidth - (points.count - 1).leadingZeroBitCount)
        bucketShift = 32 - bits
        firstPoints = Self.firstPoints(of: points, bits: bits)
    }

    /// Returns the position of a key on the ring: the first 4 bytes of its MD5, little endian.
    public static func position(of key: RawSpan) -> UInt32 {
        MD5Digest(of: key).words.a
    }

    /// Returns the server that owns `key`, as an index into the list given to ``init(_:)``.
    public func serverIndex(forKey key: RawSpan) -> Int {
        serverIndex(at: Self.position(of: key))
    }

    /// Returns the server that owns `position`, which is the server of the first point at or after
    /// it.
    public func serverIndex(at position: UInt32) -> Int {
        var index = Int(firstPoints[Int(position >> bucketShift)])
        while index < points.count {
            if points[index].position >= position { return Int(points[index].server) }
            index &+= 1
        }
        return Int(points[0].server)
    }
}

extension KetamaRing {
    /// A point on the ring, with the server that owns the arc ending there.
    struct Point: Comparable {
        var position: UInt32
        var server: UInt32

        static func < (lhs: Point, rhs: Point) -> Bool {
            (lhs.position, lhs.server) < (rhs.position, rhs.server)
        }
    }

    /// libmemcached's default port; a server on this port is hashed by its host name alone.
    fileprivate static let defaultPort = 11_211
    /// The average number of points per server.
    private static let pointsPerServer: Float = 160

    /// Checks that the servers can form a ring.
    private static func check(_ servers: [Server]) throws(PlacementError) {
        guard !servers.isEmpty else { throw .noServers }
        guard servers.count <= serverLimit else {
            throw .tooManyServers(count: servers.count, limit: serverLimit)
        }
        for server in servers { try server.check() }
        guard servers.contains(where: { $0.weight > 0 }) else { throw .noWeight }
    }

    /// Returns all points of `servers`, in order.
    static func points(of servers: [Server]) -> [Point] {
        let members = servers.filter { $0.weight > 0 }
        let totalWeight = members.reduce(0) { $0 + $1.weight }
        var points: [Point] = []
        points.reserveCapacity(members.count * Int(pointsPerServer))
        for (index, server) in servers.enumerated() where server.weight > 0 {
            let digests = digestCount(
                weight: server.weight, totalWeight: totalWeight, servers: members.count)
            server.appendPoints(digests: digests, server: UInt32(index), to: &points)
        }
        points.sort()
        return points
    }

    /// Returns the number of digests that a server gets; each digest yields four points.
    ///
    /// The computation uses single precision and libmemcached's order of operations. Otherwise some
    /// shares would round differently and the rings would not match.
    static func digestCount(weight: Int, totalWeight: Int, servers: Int) -> Int {
        let share = Float(weight) / Float(totalWeight)
        let digests = share * pointsPerServer / 4 * Float(servers) + 0.0000000001
        return Int(digests)  // Truncation rounds down, as the value is never negative.
    }

    /// Returns, for each bucket, the index of the first point at or after its start.
    private static func firstPoints(of points: [Point], bits: UInt32) -> [UInt32] {
        var table: [UInt32] = []
        table.reserveCapacity(1 << Int(bits))
        var index = 0
        for bucket in 0..<UInt64(1) << UInt64(bits) {
            let start = bucket << UInt64(32 - bits)
            while index < points.count && UInt64(points[index].position) < start { index += 1 }
            table.append(UInt32(index))
        }
        return table
    }
}

extension KetamaRing.Server {
    /// Checks that the host, port and weight are in range.
    fileprivate func check() throws(PlacementError) {
        guard (1...KetamaRing.hostLimit).contains(host.utf8.count) else {
            throw .hostLengthOutOfRange(count: host.utf8.count, limit: KetamaRing.hostLimit)
        }
        guard (1...65_535).contains(port) else {
            throw .portOutOfRange(server: host, port: port)
        }
        guard (0...KetamaRing.weightLimit).contains(weight) else {
            throw .weightOutOfRange(
                server: "\(host):\(port)", weight: weight, limit: KetamaRing.weightLimit)
        }
    }

    /// Appends this server's points, four from each digest of its name plus a sequence number.
    fileprivate func appendPoints(
        digests: Int, server: UInt32, to points: inout [KetamaRing.Point]
    ) {
        let name = port == KetamaRing.defaultPort ? host : "\(host):\(port)"
        for number in 0..<digests {
            let digest = MD5Digest(of: Array("\(name)-\(number)".utf8).span.bytes).words
            for position in [digest.a, digest.b, digest.c, digest.d] {
                points.append(KetamaRing.Point(position: position, server: server))
            }
        }
    }
}
