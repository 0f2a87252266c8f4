// Migration of arcs from one owner to another, as recorded in the table.
public import Primitives

/// A hand-off: the migration of arcs and their items from one member to another.
///
/// A hand-off has two phases. While the target is copying, the source owns and serves the arcs, and
/// the hand-off can be aborted at any time. After the switch, the target is the owner. It starts
/// serving the arcs once it has the final changes, which the source sends after it has stopped
/// serving.
public struct HandOff: Hashable, Sendable {
    /// The phase of a hand-off.
    public enum Phase: UInt8, CaseIterable, Sendable {
        /// The source owns the arcs and streams their items and all changes to the target.
        case copying = 1
        /// The target owns the arcs and is waiting for the source to send its last writes.
        case switched
    }

    /// The hand-off's ID, which is the epoch of the routing table in which it started.
    ///
    /// IDs are unique because at most one hand-off starts per epoch.
    public var id: UInt64
    /// The arcs being moved, in order.
    public var arcs: [Arc]
    /// The member that has the items.
    public var source: NodeID
    /// The boot ID of the source, recorded because a restart of the source loses the items.
    public var sourceBootID: UInt64
    /// The member that gets the arcs.
    public var target: NodeID
    /// The boot ID of the target.
    public var targetBootID: UInt64
    /// The current phase.
    public var phase: Phase

    /// Creates a hand-off that starts in epoch `id`.
    public init(id: UInt64, arcs: [Arc], from source: Member, to target: Member) {
        self.id = id
        self.arcs = arcs
        self.source = source.id
        sourceBootID = source.bootID
        self.target = target.id
        targetBootID = target.bootID
        phase = .copying
    }

    /// Creates a hand-off from the fields stored in a routing table.
    init(
        id: UInt64, arcs: [Arc], source: NodeID, sourceBootID: UInt64, target: NodeID,
        targetBootID: UInt64, phase: Phase
    ) {
        self.id = id
        self.arcs = arcs
        self.source = source
        self.sourceBootID = sourceBootID
        self.target = target
        self.targetBootID = targetBootID
        self.phase = phase
    }
}
