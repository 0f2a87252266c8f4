// Usage statistics by key prefix, which nodes exchange to answer an operator's query.
package import Primitives

extension CoherenceMessage {
    /// The maximum number of prefixes in a reply to a usage query.
    public static let accountPrefixLimit = 256

    /// The storage and traffic of the keys with one prefix, estimated from samples.
    public struct PrefixUsage: Equatable, Sendable {
        /// The key prefix.
        public var prefix: [UInt8]
        /// The number of items stored.
        public var items = 0.0
        /// The total size of the items in bytes.
        public var bytes = 0.0
        /// The size of their values on flash, in addition to ``bytes``.
        public var flashBytes = 0.0
        /// Hits per second.
        public var hits = 0.0
        /// Evictions per second.
        public var evictions = 0.0

        /// Creates an entry with zero usage.
        public init(_ prefix: [UInt8]) {
            self.prefix = prefix
        }

        /// Adds another node's usage for the same prefix.
        public mutating func add(_ other: PrefixUsage) {
            items += other.items
            bytes += other.bytes
            flashBytes += other.flashBytes
            hits += other.hits
            evictions += other.evictions
        }
    }
}

extension CoherenceMessage.PrefixUsage: ProtobufMessage {
    package static var blank: Self { Self([]) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &prefix, limit: CoherenceMessage.keyLimit)
        try fields.double(2, &items)
        try fields.double(3, &bytes)
        try fields.double(4, &hits)
        try fields.double(5, &evictions)
        try fields.double(6, &flashBytes)
        flashBytes = Self.possible(flashBytes)
        (items, bytes) = (Self.possible(items), Self.possible(bytes))
        (hits, evictions) = (Self.possible(hits), Self.possible(evictions))
    }

    /// Clamps a number from another node so that even the sum over all nodes fits in an integer.
    private static func possible(_ number: Double) -> Double { min(max(0, number), 1e15) }
}
