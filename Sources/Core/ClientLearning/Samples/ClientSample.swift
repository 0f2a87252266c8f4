// The message in which a node tells the leader what its clients ask for.
internal import Placement
package import Primitives

/// Some of the keys that clients asked one node for in about a second.
public struct ClientSample: Equatable, Sendable {
    /// The maximum number of keys in a sample.
    public static let keyLimit = 1_024
    /// The maximum number of names in a sample.
    public static let nameLimit = 32
    /// The maximum length of a key.
    static let keyBytesLimit = 250

    /// The sampled keys.
    public var keys: [[UInt8]]
    /// For each key, a tag of its connection.
    public var connections: [UInt8]
    /// The number of keys per second that the node's clients ask for.
    public var keyRate: Int
    /// The number of these that the node forwards.
    public var forwardedRate: Int
    /// The ways in which clients may spell the node, as `HOST:PORT`, the likeliest first.
    public var names: [String]

    /// Creates a sample, leaving out invalid names and whatever exceeds the limits.
    public init(
        keys: [[UInt8]], connections: [UInt8] = [], keyRate: Int, forwardedRate: Int = 0,
        names: [String] = []
    ) {
        self.connections = Array(connections.suffix(Self.keyLimit))
        self.keys = Array(keys.suffix(Self.keyLimit))
        self.keyRate = keyRate
        self.forwardedRate = forwardedRate
        self.names = Array(names.filter(ClientRule.isValid(name:)).prefix(Self.nameLimit))
    }
}

// In Protobuf's wire format; the schema is ClientSample in proto/clients.proto.
extension ClientSample: ProtobufMessage {
    package static var blank: Self { Self(keys: [], keyRate: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &keys, limit: Self.keyLimit, length: Self.keyBytesLimit)
        try fields.int(2, &keyRate, limit: ClientReport.countLimit)
        try fields.int(3, &forwardedRate, limit: ClientReport.countLimit)
        var spelled = fields.isWriting ? names.map { Array($0.utf8) } : []
        try fields.bytes(4, &spelled, limit: Self.nameLimit, length: ClientRule.nameBytesLimit)
        try fields.bytes(5, &connections, limit: Self.keyLimit)
        guard !fields.isWriting, names.count < Self.nameLimit else { return }
        names += spelled.map { String(decoding: $0, as: UTF8.self) }
            .filter(ClientRule.isValid(name:))
    }
}
