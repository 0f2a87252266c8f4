// An owner's backup node, as recorded in the table.
public import Primitives

/// The assignment of one owner's backed-up keys to their backup node.
public struct Backup: Hashable, Sendable {
    /// The member that owns the keys.
    public var owner: NodeID
    /// The member that backs them up.
    public var node: NodeID
    /// The epoch in which the backup began; the backup node's older items are misses.
    public var since: UInt64
    /// The latest epoch in which the set of backed-up keys, or the bound of one of them, changed.
    ///
    /// The two nodes exchange items only while their tables agree on it.
    public var id: UInt64
}

// In Protobuf's wire format; the schema is Backup in proto/topology.proto.
extension Backup: ProtobufMessage {
    package static var blank: Self { Self(owner: NodeID(0), node: NodeID(0), since: 0, id: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &owner)
        try fields.id(2, &node)
        try fields.varint(3, &since)
        try fields.varint(4, &id)
    }
}
