// The messages about clients, which the control plane carries without reading them.
public import Primitives

/// A message between a node and the leader's learner.
public enum ClientMessage: Equatable, Sendable {
    /// A node's sample, for the leader.
    case sample(ClientSample)
    /// The leader's findings, for every node.
    case report(ClientReport)

    /// The message as bytes; the schema is ClientMessage in proto/clients.proto.
    public var protobuf: [UInt8] {
        var writer = ProtobufWriter(capacity: 256)
        switch self {
        case .sample(let sample): writer.part(sample, field: 1)
        case .report(let report): writer.part(report, field: 2)
        }
        return writer.bytes
    }

    /// Reads a message that another node sent.
    ///
    /// - Throws: ``ProtobufError`` if the bytes are malformed or exceed a limit.
    public init(protobuf bytes: [UInt8]) throws(ProtobufError) {
        var (reader, message) = (ProtobufReader(bytes), Self?.none)
        while let field = try reader.nextField() {
            switch field.number {
            case 1: message = .sample(try reader.part(field))
            case 2: message = .report(try reader.part(field))
            default: try reader.skip(field)
            }
        }
        guard let message else { throw .missingField(field: 1, offset: bytes.count) }
        self = message
    }
}
