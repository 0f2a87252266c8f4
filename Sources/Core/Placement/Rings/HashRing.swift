// Consistent hashing, which moves as few keys as possible when nodes join or leave.
//
// Each node has many points on a circle, at the hashes of its name plus a sequence number. A key
// has a position on the same circle and belongs to the first point at or after that position
// (Karger et al., STOC 1997). When a node leaves, its arcs go to the next points. When a node
// joins, it takes parts of other nodes' arcs. No key moves between two nodes that stay. Using many
// points per node evens out the shares: with 160 points they differ by about 8 %.

import Primitives

/// The sorted ring points of all members that own keys.
///
/// The ring depends only on names, weights and settings, so it is the same on every node, machine
/// and release.
public struct HashRing: Equatable, Sendable {
    /// A point on the ring: the end of an arc, with the member that owns the arc.
    public struct Point: Equatable, Sendable {
        /// The position on the ring; under ketama, the 32-bit position is stored in the high bits.
        public var position: UInt64
        /// The owner, as an index into the members.
        public var member: Int
    }

    /// The maximum number of points on the ring.
    ///
    /// This many take 4 MB, and are about 1.5 times what 1,024 nodes of weight 1 need.
    public static let pointLimit = 1 << 18
    /// The maximum number of members, including those of weight 0.
    public static let memberLimit = 1_024

    /// All points in order of position, without duplicates.
    public let points: [Point]

    /// Creates the ring from the members whose weight is above 0.
    ///
    /// If two members' points coincide, the member listed first owns the arc. Range placement uses
    /// the same ring as `xxh3`, and places each range at the hash of its boundary.
    ///
    /// - Throws: ``PlacementError`` if no member would own anything, or a limit is exceeded.
    public init(_ members: [Member], _ settings: RingSettings) throws(PlacementError) {
        try settings.check()
        try Self.check(members)
        if settings.placement.clientsComputeOwners {
            points = Self.ketamaPoints(of: members)
        } else {
            points = try Self.hashedPoints(of: members, settings.virtualNodes)
        }
    }

    /// Returns the owner of `position`, which is the member of the first point at or after it.
    public func member(at position: UInt64) -> Int {
        points[pointIndex(at: position)].member
    }

    /// Returns the index of the first point at or after `position`, wrapping around.
    func pointIndex(at position: UInt64) -> Int {
        let index = points.partitioningIndex { $0.position >= position }
        return index < points.count ? index : 0
    }
}

extension HashRing {
    private static func check(_ members: [Member]) throws(PlacementError) {
        guard !members.isEmpty else { throw .noServers }
        guard members.count <= memberLimit else {
            throw .tooManyServers(count: members.count, limit: memberLimit)
        }
        for member in members { try member.check() }
        guard members.contains(where: { $0.weight > 0 }) else { throw .noWeight }
    }

    /// Returns the points of all members, in proportion to their weights; each point is the hash of
    /// a member's name plus a sequence number.
    private static func hashedPoints(
        of members: [Member], _ virtualNodes: Int
    ) throws(PlacementError) -> [Point] {
        let count = members.reduce(0) { $0 + $1.weight * virtualNodes }
        guard count <= pointLimit else { throw .tooManyPoints(count: count, limit: pointLimit) }
        var points: [Point] = []
        points.reserveCapacity(count)
        for (index, member) in members.enumerated() {
            for number in 0..<member.weight * virtualNodes {
                let text = Array("\(member.name)-\(number)".utf8)
                let position = KeyHash(of: text.span.bytes).value
                points.append(Point(position: position, member: index))
            }
        }
        points.sort { ($0.position, $0.member) < ($1.position, $1.member) }
        return distinct(points)
    }

    private static func ketamaPoints(of members: [Member]) -> [Point] {
        let servers = members.map {
            KetamaRing.Server(host: $0.client.host, port: $0.client.port, weight: $0.weight)
        }
        return distinct(
            KetamaRing.points(of: servers).map {
                Point(position: UInt64($0.position) &<< 32, member: Int($0.server))
            })
    }

    /// Removes points whose position equals that of an earlier one.
    private static func distinct(_ points: [Point]) -> [Point] {
        var result: [Point] = []
        result.reserveCapacity(points.count)
        for point in points where result.last?.position != point.position { result.append(point) }
        return result
    }
}
