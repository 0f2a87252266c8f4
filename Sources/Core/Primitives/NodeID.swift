// The identity of a node in all messages and logs of the cluster.

/// A node's identity, which survives restarts and is unique within a cluster.
///
/// Successive processes of a node have the same ID but different boot IDs.
public struct NodeID: Hashable, Comparable, Sendable {
    /// The numeric ID, derived from the node's unique name.
    public var value: UInt64

    /// Wraps a numeric ID.
    @inlinable
    public init(_ value: UInt64) {
        self.value = value
    }

    /// Orders IDs numerically, so that output can be sorted instead of depending on hash order.
    @inlinable
    public static func < (lhs: NodeID, rhs: NodeID) -> Bool {
        lhs.value < rhs.value
    }
}

extension NodeID: CustomStringConvertible {
    /// The letter `n` followed by the ID in hexadecimal.
    public var description: String { "n\(String(value, radix: 16))" }
}
