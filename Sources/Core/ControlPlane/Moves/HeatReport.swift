// The load that a node reports to the leader, for load-based rebalancing.

public import Placement
package import Primitives

/// The load of a node, and its busiest arcs.
public struct HeatReport: Equatable, Sendable {
    /// One arc that the node owns.
    public struct Arc: Equatable, Sendable {
        /// The arc's identifier, which stays valid across table changes.
        public var mark: ArcMark
        /// Operations per second on the arc.
        public var operations: UInt64
        /// Operations per second on the arc's hottest key.
        public var largestKey: UInt64

        /// Creates an arc's entry.
        public init(_ mark: ArcMark, operations: UInt64, largestKey: UInt64) {
            (self.mark, self.operations, self.largestKey) = (mark, operations, largestKey)
        }
    }

    /// The maximum number of arcs per report.
    public static let arcLimit = 64

    /// The reporting node's boot ID.
    public var bootID: UInt64
    /// The node's total operations per second.
    public var operations: UInt64
    /// The node's busiest arcs, busiest first.
    public var arcs: [Arc]

    /// Creates a report.
    public init(bootID: UInt64, operations: UInt64, arcs: [Arc]) {
        (self.bootID, self.operations, self.arcs) = (bootID, operations, arcs)
    }
}

// In Protobuf's wire format; the schema is HeatReport in proto/control.proto.
extension HeatReport: ProtobufMessage {
    package static var blank: Self { Self(bootID: 0, operations: 0, arcs: []) }

    /// Rates are clamped to this, so that their sum over all nodes fits in 64 bits.
    fileprivate static let operationLimit: UInt64 = 1 << 44

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &bootID)
        try fields.varint(2, &operations)
        operations = min(operations, Self.operationLimit)
        try fields.parts(3, &arcs, limit: Self.arcLimit)
    }
}

extension HeatReport.Arc: ProtobufMessage {
    package static var blank: Self { Self(.position(0), operations: 0, largestKey: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &mark)
        try fields.varint(2, &operations)
        try fields.varint(3, &largestKey)
        operations = min(operations, HeatReport.operationLimit)
        largestKey = min(largestKey, HeatReport.operationLimit)
        try fields.require(1)
    }
}
