package import Primitives

/// The state of a shard that is not stored with its items.
package struct HandedShard: Equatable, Sendable {
    /// The highest fencing token that a key was written with.
    package struct Fence: Equatable, Sendable {
        package var hash: UInt64
        package var token: UInt64

        package init(hash: UInt64, token: UInt64) { (self.hash, self.token) = (hash, token) }
    }

    /// One client's permission to fill a missing key.
    package struct Fill: Equatable, Sendable {
        package var hash: UInt64
        package var token: UInt64
        package var millisecondsLeft: UInt32
        /// The number of times that a lease on this key has timed out.
        package var timeouts: UInt16

        package init(hash: UInt64, token: UInt64, millisecondsLeft: UInt32, timeouts: UInt16) {
            (self.hash, self.token) = (hash, token)
            (self.millisecondsLeft, self.timeouts) = (millisecondsLeft, timeouts)
        }
    }

    /// The maximum length of each list; a shard keeps a sixteenth as many fences or fills.
    package static let listLimit = 65_536

    /// The state of the index, in a format that `Storage` defines; empty if it is not passed on.
    package var index: [UInt64] = []
    package var fences: [Fence] = []
    /// The highest fencing token that the shard has forgotten.
    package var fenceFloor: UInt64 = 0
    package var fills: [Fill] = []

    package init() {}
}

extension HandedShard: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64s(1, &index, limit: Self.listLimit)
        try fields.parts(2, &fences, limit: Self.listLimit)
        try fields.varint(3, &fenceFloor)
        try fields.parts(4, &fills, limit: Self.listLimit)
    }
}

extension HandedShard.Fence: ProtobufMessage {
    package static var blank: Self { Self(hash: 0, token: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &hash)
        try fields.varint(2, &token)
    }
}

extension HandedShard.Fill: ProtobufMessage {
    package static var blank: Self { Self(hash: 0, token: 0, millisecondsLeft: 0, timeouts: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &hash)
        try fields.varint(2, &token)
        try fields.count(3, &millisecondsLeft)
        try fields.count(4, &timeouts)
    }
}
