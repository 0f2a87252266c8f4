// Exceptions to the ownership that the ring assigns.
public import Primitives

/// Assigns an arc to a different owner than the ring does, replicates the arc, or splits it.
///
/// An override's mark is always an arc boundary, even if the ring has no point there, so an
/// override can split an arc. The mark is a fixed position. If a new member's ring point falls
/// inside the arc, that member gets the part before the point, and the override still applies to
/// the rest.
public struct Override: Hashable, Sendable, Marked {
    /// The mark of the arc that the override applies to.
    public var mark: ArcMark
    /// The arc's owner, or nil to keep the owner it would have without this override.
    ///
    /// The override is ignored unless its owner is a member with a weight above 0, so the arcs of a
    /// lost node immediately fall back to the ring.
    public var owner: NodeID?
    /// The nodes that hold read-only replicas of the whole arc.
    public var replicas: [NodeID]

    /// The maximum number of replicas of an arc.
    public static let replicaLimit = 16

    /// Creates an override.
    public init(_ mark: ArcMark, owner: NodeID? = nil, replicas: [NodeID] = []) {
        self.mark = mark
        self.owner = owner
        self.replicas = replicas
    }
}
