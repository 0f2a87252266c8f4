public import Placement
internal import Primitives

/// The hand-offs in a routing table that involve one node.
public struct OwnHandOffs: Sendable {
    /// A hand-off from this node.
    struct Outgoing: Sendable {
        let handOff: HandOff
        let arcs: ArcSet
        /// The epoch in which this node took over arcs from the target, or nil if the target never
        /// owned any of these arcs.
        let inheritedSince: UInt64?
        /// True if the table allows a quick return.
        let mayBeQuick: Bool
    }

    /// A hand-off to this node, in a class so that a turn need not copy it to see if there is one.
    final class Incoming: Sendable {
        let handOff: HandOff
        let arcs: ArcSet
        /// The arcs that this node owned before.
        let returning: [ReturningArcs]
        /// True if the source is still a member and has not restarted since the hand-off began.
        let hasSource: Bool
        /// True if some keys are backed up.
        let hasBackups: Bool

        init(
            handOff: HandOff, arcs: ArcSet, returning: [ReturningArcs], hasSource: Bool,
            hasBackups: Bool
        ) {
            (self.handOff, self.arcs, self.returning) = (handOff, arcs, returning)
            (self.hasSource, self.hasBackups) = (hasSource, hasBackups)
        }
    }

    private(set) var outgoing: [Outgoing] = []
    /// The incoming hand-off; a node receives at most one at a time.
    private(set) var incoming: Incoming?
    /// The epoch in which this node took over arcs from a node that may yet return, or nil if none.
    let inheritedSince: UInt64?
    /// The restamping of this node's items that a crossing waits for, if any.
    private(set) var restamping: Restamping?
    /// The ID and sending node of every hand-off in the routing table.
    let sources: [(id: UInt64, node: NodeID)]
    /// The routing table, which determines the lowest valid version of each key.
    let table: RoutingTable

    /// Collects the hand-offs in `table` that involve this node's current process, `bootID`.
    ///
    /// After a restart, the table may still list hand-offs of the previous process. They are
    /// ignored because their unsent items are lost, so the new process must not report them as
    /// complete.
    public init(_ table: RoutingTable, bootID: UInt64) {
        self.table = table
        let topology = table.topology
        sources = topology.handOffs.map { ($0.id, $0.source) }
        guard let index = table.ownIndex, topology.members[index].bootID == bootID else {
            inheritedSince = nil
            return
        }
        let own = topology.members[index]
        inheritedSince = topology.inheritance(of: own.id)
        restamping = Relabelling(topology).restampings[index]
        for handOff in topology.handOffs {
            let isSource = handOff.source == own.id && handOff.sourceBootID == own.bootID
            let isTarget = handOff.target == own.id && handOff.targetBootID == own.bootID
            guard isSource || isTarget else { continue }
            let arcs = ArcSet(handOff.arcs, on: topology.placement)
            let returning = topology.returningArcs(of: handOff)
            if isSource {
                outgoing.append(
                    Outgoing(
                        handOff: handOff, arcs: arcs,
                        inheritedSince: returning.map(\.epoch).min(),
                        mayBeQuick: topology.quickReturn(of: handOff) != nil))
            } else {
                let hasSource = topology.members.contains {
                    $0.id == handOff.source && $0.bootID == handOff.sourceBootID
                }
                incoming = Incoming(
                    handOff: handOff, arcs: arcs, returning: returning, hasSource: hasSource,
                    hasBackups: topology.hasBackupRoles)
            }
        }
    }

    /// The arcs whose changed keys are listed for a quick return.
    var listedArcs: ArcSet? {
        let former = table.topology.previousOwners.first { $0.epoch == inheritedSince }
        guard let former, former.mayReturnQuickly else { return nil }
        return ArcSet(former.holdings.map(\.arc), on: table.placement)
    }

    /// True if the node is not involved in any hand-off.
    var isEmpty: Bool { outgoing.isEmpty && incoming == nil }
}
