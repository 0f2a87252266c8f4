// The part of a table that exists only in a cluster that follows its clients.
import Primitives

/// The position function and the homes of a cluster that follows its clients.
///
/// This type and its parts are classes, so that computing a position copies none of their arrays.
final class Following: Sendable {
    /// The function in use; during a crossing, the old one.
    let function: PositionFunction
    /// The members at which clients ask for the positions of `function`.
    let homes: ClientHomes
    let crossing: Crossing?

    /// Creates the value, or returns nil if there is nothing to follow.
    init?(_ function: PositionFunction, _ homes: ClientHomes, crossing: Crossing? = nil) {
        guard function != .xxh3 || crossing != nil else { return nil }
        self.function = function
        self.homes = function == .xxh3 ? .none : homes
        self.crossing = crossing
    }

    func position(of key: RawSpan, _ hash: KeyHash) -> UInt64 {
        let position = function.position(of: key, hash)
        guard let crossing, let grid = crossing.grid else { return position }
        return grid.position(old: position, new: crossing.function.position(of: key, hash), hash)
    }
}

extension Following: Hashable {
    static func == (lhs: Following, rhs: Following) -> Bool {
        lhs === rhs
            || lhs.function == rhs.function && lhs.homes == rhs.homes
                && lhs.crossing == rhs.crossing
    }

    func hash(into hasher: inout Hasher) { hasher.combine(function) }
}

// MARK: Encoding

// Protobuf encoding of what a cluster follows; the schema is Following in proto/topology.proto.

/// The fields of a ``Following``, before they are validated together.
struct WrittenFollowing: ProtobufMessage {
    static var blank: Self { Self() }

    private var function = PositionFunction.xxh3
    private var homes = ClientHomes.none
    private var nextFunction: PositionFunction?
    private var nextHomes: ClientHomes?
    private var rows: [Lanes.Stretch] = []
    private var columns: [Lanes.Stretch] = []

    private init() {}

    init(_ following: Following) {
        (function, homes) = (following.function, following.homes)
        (nextFunction, nextHomes) = (following.crossing?.function, following.crossing?.homes)
        rows = following.crossing?.grid?.rows.stretches ?? []
        columns = following.crossing?.grid?.columns.stretches ?? []
    }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &function)
        try fields.part(2, &homes)
        try fields.part(3, &nextFunction)
        try fields.part(4, &nextHomes)
        try fields.parts(5, &rows, limit: Lanes.stretchLimit)
        try fields.parts(6, &columns, limit: Lanes.stretchLimit)
    }

    /// Returns the decoded value; `offset` is the place in the message, for errors.
    ///
    /// - Throws: ``ProtobufError`` if the rows and columns do not form the grid of a crossing.
    func validated(at offset: Int) throws(ProtobufError) -> Following? {
        var grid: CrossingGrid?
        if !rows.isEmpty || !columns.isEmpty {
            if let rows = Lanes(rows), let columns = Lanes(columns), nextFunction != nil {
                grid = CrossingGrid(rows: rows, columns: columns)
            }
            guard grid != nil else {
                throw .outOfRange(field: 5, value: UInt64(rows.count), offset: offset)
            }
        }
        let crossing = nextFunction.map { Crossing($0, nextHomes ?? .none, grid: grid) }
        return Following(function, homes, crossing: crossing)
    }
}

extension Lanes.Stretch: ProtobufMessage {
    static var blank: Self { Self(last: 0, lane: Lanes.Lane(member: NodeID(0))) }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &last)
        try fields.id(2, &lane.member)
        try fields.bool(3, &lane.isHome)
    }
}
