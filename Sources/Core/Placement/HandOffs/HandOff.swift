// Migration of arcs from one owner to another, as recorded in the table.
public import Primitives

/// A hand-off: the migration of arcs and their items from one member to another.
///
/// A hand-off has two phases. While the target is copying, the source owns and serves the arcs, and
/// the hand-off can be aborted at any time. After the switch, the target is the owner. It starts
/// serving the arcs once it has the final changes, which the source sends after it has stopped
/// serving.
public struct HandOff: Hashable, Sendable {
    /// The phase of a hand-off.
    public enum Phase: UInt8, CaseIterable, Sendable {
        /// The source owns the arcs and streams their items and all changes to the target.
        case copying = 1
        /// The target owns the arcs and is waiting for the source to send its last writes.
        case switched
    }

    /// The hand-off's ID, which is the epoch of the routing table in which it started.
    ///
    /// IDs are unique because at most one hand-off starts per epoch.
    public var id: UInt64
    /// The arcs being moved, in order.
    public var arcs: [Arc]
    /// The member that has the items.
    public var source: NodeID
    /// The boot ID of the source, recorded because a restart of the source loses the items.
    public var sourceBootID: UInt64
    /// The member that gets the arcs.
    public var target: NodeID
    /// The boot ID of the target.
    public var targetBootID: UInt64
    /// The current phase.
    public var phase: Phase
    /// The target's earlier holdings, once a quick return has switched.
    public internal(set) var restored: PreviousOwner?

    /// The ends of the arcs, and of those that the end of the hand-off tells apart.
    var marks: [ArcMark] { arcs.flatMap(\.marks) + (restored?.marks ?? []) }

    /// Creates a hand-off that starts in epoch `id`.
    public init(id: UInt64, arcs: [Arc], from source: Member, to target: Member) {
        self.id = id
        self.arcs = arcs
        self.source = source.id
        sourceBootID = source.bootID
        self.target = target.id
        targetBootID = target.bootID
        phase = .copying
    }

    /// Creates a hand-off from the fields stored in a routing table.
    init(
        id: UInt64, arcs: [Arc], source: NodeID, sourceBootID: UInt64, target: NodeID,
        targetBootID: UInt64, phase: Phase
    ) {
        self.id = id
        self.arcs = arcs
        self.source = source
        self.sourceBootID = sourceBootID
        self.target = target
        self.targetBootID = targetBootID
        self.phase = phase
    }
}

// MARK: Encoding

// Protobuf encoding of hand-offs and arcs; the schema is HandOff in proto/topology.proto.

extension HandOff: ProtobufMessage {
    package static var blank: Self {
        Self(
            id: 0, arcs: [], source: NodeID(0), sourceBootID: 0, target: NodeID(0), targetBootID: 0,
            phase: .copying)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &id)
        try fields.parts(2, &arcs, limit: Self.arcLimit)
        try fields.id(3, &source)
        try fields.varint(4, &sourceBootID)
        try fields.id(5, &target)
        try fields.varint(6, &targetBootID)
        // An unknown phase is an error, because the phase determines who owns the arcs.
        try fields.code(7, &phase)
        try fields.part(8, &restored)
        try fields.require(7)
    }
}

extension Arc: ProtobufPart {
    /// The marks at the ends of an arc.
    private struct Ends: ProtobufMessage {
        static var blank: Ends { Ends() }
        var (begin, end): (ArcMark?, ArcMark?)

        mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
            try fields.part(1, &begin)
            try fields.part(2, &end)
        }
    }

    package func write(_ writer: inout ProtobufWriter) {
        switch self {
        case .positions(let before, let last):
            Ends(begin: .position(before), end: .position(last)).write(&writer)
        case .keys(let first, let end):
            Ends(begin: .boundary(first), end: end.map { .boundary($0) }).write(&writer)
        }
    }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        let ends = try Ends(&reader)
        switch (ends.begin, ends.end) {
        case (.position(let before), .position(let last)):
            self = .positions(after: before, through: last)
        case (.boundary(let first), .boundary(let end)): self = .keys(from: first, to: end)
        case (.boundary(let first), nil): self = .keys(from: first, to: nil)
        default: throw .missingField(field: ends.begin == nil ? 1 : 2, offset: reader.offset)
        }
    }
}
