// What a node has seen go wrong, which it reports with its load for `kiln status`.
public import Primitives

/// A node's recent failures, and the state of its links, certificates and flash.
public struct NodeHealth: Equatable, Sendable {
    /// The maximum number of unreachable nodes in a report.
    public static let unreachableLimit = 16

    /// The outcomes of the last few seconds.
    public var outcomes = RequestOutcomes()
    /// The nodes from which a link of this node gets no reply.
    public var unreachable: [NodeID] = []
    /// The earliest expiry of the node's certificates, in seconds since 1970; nil if it has none.
    public var certificateExpiry: Int?
    /// The written bytes of the flash file, and its size; 0 without flash.
    public var (flashBytes, flashLimitBytes) = (0, 0)
    /// The flash file's latest problem, as the end of a sentence; empty if it has none.
    public var flashProblem = ""
    /// The size of the backed-up items, including those that the node holds for others.
    public var backupBytes = 0
    /// The size up to which backed-up items are not evicted; nil if the node has not reported.
    public var reserveBytes: Int?
    /// The backed-up items that the node's process has evicted.
    public var backupEvictions = 0
    /// True in a guest's last report before it stops or restarts.
    public var isStopping = false

    /// Creates a report without any problem.
    public init() {}
}

/// Counts of requests by outcome; each key of a multi-key read is one request.
public struct RequestOutcomes: Equatable, Sendable {
    /// The requests of the node's clients.
    public var requests = 0
    /// The requests that the node refused, because no node could serve their keys.
    public var ownerless = 0
    /// The forwarded requests that no owner executed, and those that got no reply.
    public var (refused, unanswered) = (0, 0)
    /// The failed writes that got a soft answer.
    public var soft = 0
    /// The writes of the node's own keys, and those of them for which it had no memory.
    public var (writes, withoutMemory) = (0, 0)

    /// Creates counts of zero.
    public init() {}
}

// In Protobuf's wire format; the schema is Health in proto/coherence.proto.
extension NodeHealth: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.count(1, &outcomes.requests)
        try fields.count(2, &outcomes.ownerless)
        try fields.count(3, &outcomes.refused)
        try fields.count(4, &outcomes.unanswered)
        try fields.count(5, &outcomes.soft)
        try fields.count(6, &outcomes.writes)
        try fields.count(7, &outcomes.withoutMemory)
        try fields.ids(8, &unreachable, limit: Self.unreachableLimit)
        try fields.count(9, &certificateExpiry)
        try fields.count(10, &flashBytes)
        try fields.count(11, &flashLimitBytes)
        try fields.string(12, &flashProblem, limit: CoherenceMessage.wordLimit)
        try fields.count(20, &backupBytes)
        try fields.count(21, &reserveBytes)
        try fields.count(22, &backupEvictions)
        try fields.bool(30, &isStopping)
    }
}
