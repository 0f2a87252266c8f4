// A node's identity, which is stored across restarts.

import Placement
public import Primitives
import Raft

/// A node's name, cluster and boot ID.
public struct Identity: Equatable, Sendable {
    /// The peer protocol version from which a node reports ``isNew``.
    static let protocolVersion: UInt16 = 26

    /// The unique name, from which the node's ID is derived.
    public var name: String
    /// The cluster's ID; 0 until the node has joined one.
    public var cluster: UInt64
    /// The boot ID, which is higher than that of every earlier process with this name.
    public var bootID: UInt64
    /// The node's last SWIM incarnation, or an upper bound on it.
    public var incarnation: UInt64
    /// True if a previous process may have cast votes or acknowledged entries that are missing from
    /// this disk.
    ///
    /// The node may not vote until a leader has confirmed that it is not a voter and it has caught
    /// up with that leader's log.
    public var isVoteVoid = false
    /// True until a routing table has listed a process with this identity.
    public var isNew = false

    /// The node's ID.
    public var id: NodeID { Member.id(ofName: name) }

    /// Creates an identity.
    public init(name: String, cluster: UInt64 = 0, bootID: UInt64, incarnation: UInt64 = 1) {
        self.name = name
        self.cluster = cluster
        self.bootID = bootID
        self.incarnation = incarnation
    }
}

extension Identity: ProtobufMessage {
    package static var blank: Self { Self(name: "", bootID: 0, incarnation: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.string(1, &name, limit: 255)
        try fields.fixed64(2, &cluster)
        try fields.varint(3, &bootID)
        try fields.varint(4, &incarnation)
        try fields.bool(5, &isVoteVoid)
        try fields.bool(6, &isNew)
    }

    /// The identity as the bytes of a file, framed like a record of the log.
    public var framed: [UInt8] { RecordFrame.encode(protobuf) }

    /// Decodes an identity from the bytes of ``framed``; nil if they are invalid.
    public init?(framed bytes: [UInt8]) {
        guard case .record(let content) = RecordFrame.read(bytes, at: 0) else { return nil }
        do throws(ProtobufError) {
            try self.init(protobuf: Array(bytes[content]))
        } catch { return nil }
    }
}
