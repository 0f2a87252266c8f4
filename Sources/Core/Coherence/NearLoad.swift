// The parts of a load report that describe near nodes. The schema is proto/coherence.proto.
public import Primitives

/// The reads of a near node's clients, per second.
public struct NearLoad: Equatable, Sendable {
    /// Reads that programs served from shared memory.
    public var memoryReads = 0.0
    /// Reads through a socket that a copy answered.
    public var socketReads = 0.0
    /// Reads that went to another node.
    public var forwardedReads = 0.0
    /// Bytes of keys and values that copies kept off the network.
    public var savedBytes = 0.0
    /// The number of copies that the node holds now.
    public var copies = 0

    /// Creates a report without traffic.
    public init() {}
}

/// The writes at one owner that waited for one holder, per second.
public struct WriteWaits: Equatable, Sendable {
    /// The maximum number of holders in one report, which keeps them under 8 KiB.
    public static let limit = 256

    /// The node that was waited for.
    public var holder: NodeID
    /// The invalidations that the holder was sent.
    public var writes: Double
    /// The total time until it acknowledged them, or until its lease expired.
    public var nanoseconds: Double

    /// Creates an entry.
    public init(holder: NodeID, writes: Double, nanoseconds: Double) {
        self.holder = holder
        self.writes = writes
        self.nanoseconds = nanoseconds
    }
}

extension NearLoad: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.double(1, &memoryReads)
        try fields.double(2, &socketReads)
        try fields.double(3, &forwardedReads)
        try fields.double(4, &savedBytes)
        try fields.count(5, &copies)
    }
}

extension WriteWaits: ProtobufMessage {
    package static var blank: Self { Self(holder: NodeID(0), writes: 0, nanoseconds: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &holder)
        try fields.double(2, &writes)
        try fields.double(3, &nanoseconds)
    }
}
