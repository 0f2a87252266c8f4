// Protobuf encoding of hand-offs and arcs; the schema is HandOff in proto/topology.proto.
package import Primitives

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
