// The update that the control plane sends to a node's event loops.

public import Placement
public import Primitives

/// A routing table for all event loops, with the prefix flushes that they must know.
public struct TableUpdate: Equatable, Sendable {
    /// The members and the placement of keys.
    public let topology: Topology
    /// The prefix flushes so far.
    public let flushes: ClusterFlushes
    /// In a process's first update, the prefixes that its log backs up beyond this table.
    public var expectedBackups: BackupList?
    /// The fencing tokens that had ended when the update was made.
    public var endedTokens = EndedTokens()

    /// Creates an update.
    public init(_ topology: Topology, flushes: ClusterFlushes = ClusterFlushes()) {
        self.topology = topology
        self.flushes = flushes
    }
}

extension ControlPlaneInstance {
    /// Returns the update for a table of the state that this node has applied.
    func update(to topology: Topology) -> TableUpdate {
        var update = TableUpdate(topology, flushes: knownFlushes)
        update.endedTokens = EndedTokens(
            through: appliedIndex, except: state.locks.locks.map(\.token))
        return update
    }
}
