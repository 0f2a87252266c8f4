// A new key can belong to any owner, so owners share what they learn about patterns of keys.
package import Primitives

extension CoherenceMessage {
    /// A pattern of keys whose first fill an owner has seen.
    public struct FilledPattern: Equatable, Sendable {
        /// The hash of the pattern.
        public var pattern: UInt64
        /// The hash of the key's family, or 0 if it has none.
        public var family: UInt64
        /// The time that the fill took.
        public var milliseconds: UInt16

        /// Creates the message.
        public init(pattern: UInt64, family: UInt64, milliseconds: UInt16) {
            self.pattern = pattern
            self.family = family
            self.milliseconds = milliseconds
        }
    }
}

// In Protobuf's wire format; the schema is FilledPattern in proto/coherence.proto.
extension CoherenceMessage.FilledPattern: ProtobufMessage {
    package static var blank: Self { Self(pattern: 0, family: 0, milliseconds: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &pattern)
        try fields.fixed64(2, &family)
        try fields.int(3, &milliseconds, limit: Int(UInt16.max))
    }
}
