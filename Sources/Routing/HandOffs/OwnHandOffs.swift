public import Placement
internal import Primitives

/// The hand-offs of a table in which one node takes part.
public struct OwnHandOffs: Sendable {
    /// Arcs that leave the node.
    struct Outgoing: Sendable {
        let handOff: HandOff
        let arcs: ArcSet
        /// The epoch since which it has had what of them was the target's before; nil if nothing
        /// was.
        let inheritedSince: UInt64?
    }

    /// Arcs that come to the node.
    struct Incoming: Sendable {
        let handOff: HandOff
        let arcs: ArcSet
        /// The part of them that was the node's before.
        let returning: [ReturningArcs]
        /// True if the node that they come from is a member, in the life that began to send.
        let hasSource: Bool
    }

    private(set) var outgoing: [Outgoing] = []
    /// The arcs that come; there is one hand-off at a time.
    private(set) var incoming: Incoming?
    /// The epoch since which the node has had arcs of one that may come back; nil if it has none.
    let inheritedSince: UInt64?
    /// The sources of all hand-offs.
    let sources: [(id: UInt64, node: NodeID)]
    /// The table, by which versions are judged.
    let table: RoutingTable

    /// Looks for the hand-offs of the node that a table was made for, in this life of it.
    ///
    /// Until the table knows of its restart it names the former process, which took all that it had
    /// to send along: this one, which has nothing, must not tell a target that it has it all.
    public init(_ table: RoutingTable, life: UInt64) {
        self.table = table
        let topology = table.topology
        sources = topology.handOffs.map { ($0.id, $0.source) }
        guard let index = table.ownIndex, topology.members[index].incarnation == life else {
            inheritedSince = nil
            return
        }
        let own = topology.members[index]
        inheritedSince = topology.inheritance(of: own.id)
        for handOff in topology.handOffs {
            let isSource = handOff.source == own.id && handOff.sourceLife == own.incarnation
            let isTarget = handOff.target == own.id && handOff.targetLife == own.incarnation
            guard isSource || isTarget else { continue }
            let arcs = ArcSet(handOff.arcs, on: topology.ring.kind)
            let returning = topology.returningArcs(of: handOff)
            if isSource {
                outgoing.append(
                    Outgoing(
                        handOff: handOff, arcs: arcs,
                        inheritedSince: returning.map(\.epoch).min()))
            } else {
                let hasSource = topology.members.contains {
                    $0.id == handOff.source && $0.incarnation == handOff.sourceLife
                }
                incoming = Incoming(
                    handOff: handOff, arcs: arcs, returning: returning, hasSource: hasSource)
            }
        }
    }

    /// True if the node takes part in none.
    var isEmpty: Bool { outgoing.isEmpty && incoming == nil }
}
