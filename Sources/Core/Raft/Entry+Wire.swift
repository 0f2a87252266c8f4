// Protobuf encoding of log entries and configurations, used both in messages and on disk.

package import Primitives

extension RaftInstance.Entry: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) {
        writer.varints(term, index)
        switch payload {
        case .noOperation: writer.message(field: 3) { _ in }
        case .command(let bytes): writer.presentBytes(bytes, field: 4)
        case .configuration(let members): writer.part(members, field: 5)
        }
    }

    /// Reads an entry.
    ///
    /// An unknown payload is an error, because skipping it would make this server's state diverge.
    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        var term: UInt64 = 0
        var index: UInt64 = 0
        var payload: Payload?
        while let field = try reader.nextField() {
            switch field.number {
            case 1: term = try reader.varint(field)
            case 2: index = try reader.varint(field)
            case 3:
                _ = try reader.message(field)
                payload = .noOperation
            case 4: payload = .command(try reader.bytes(field, limit: WireLimits.payloadBytes))
            case 5: payload = .configuration(try reader.part(field))
            default: try reader.skip(field)
            }
        }
        guard let payload else { throw .missingField(field: 3, offset: reader.offset) }
        self.init(term: term, index: index, payload: payload)
    }
}

extension RaftInstance.Configuration: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        var (voters, learners) = (voters, learners)
        try fields.ids(1, &voters, limit: WireLimits.members)
        try fields.ids(2, &learners, limit: WireLimits.members)
        if !fields.isWriting { self = Self(voters: voters, learners: learners) }
    }
}
