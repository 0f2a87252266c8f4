// The note on a forwarded write that is sent again, although it may have been executed.
public import Primitives

/// The first attempt of a write.
public struct RepeatedWrite: Equatable, Sendable {
    /// The ID of its receipt.
    public var id: UInt64
    /// The epoch of the sender's table at that time.
    public var epoch: UInt64

    /// Describes a first attempt.
    public init(id: UInt64, epoch: UInt64) {
        self.id = id
        self.epoch = epoch
    }

    /// Returns the ID of a write, which both nodes derive from the header of its first frame.
    public static func id(from sender: NodeID, request: UInt64, deadline: Instant, _ key: KeyHash)
        -> UInt64
    {
        withUnsafeBytes(of: (sender.value, request, deadline.nanoseconds, key.value)) {
            KeyHash(of: $0.bytes).value
        }
    }
}

// In Protobuf's wire format; the schema is RepeatedWrite in proto/coherence.proto.
extension RepeatedWrite: ProtobufMessage {
    package static var blank: Self { Self(id: 0, epoch: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &id)
        try fields.varint(2, &epoch)
    }
}
