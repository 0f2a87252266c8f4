// Checks that a key's items become invalid when it changes owner without them. The new owner may
// still store an item from an earlier time, but replies rarely show that.

import Placement
import Primitives

extension WholeCluster {
    /// Compares a table that is seen for the first time with the one before it.
    ///
    /// Earlier versions of a key may stay valid only if its new owner has the latest one, and
    /// only a quick return may make a version valid again.
    mutating func judgeBounds(of topology: Topology, on node: ClusterNode) throws(Finding) {
        guard topologies[topology.epoch] == nil, let previous = topologies[topology.epoch - 1]
        else { return }
        let (before, after): (RoutingTable, RoutingTable)
        do throws(PlacementError) {
            before = try RoutingTable(previous, for: node.id)
            after = try RoutingTable(topology, for: node.id)
        } catch { throw Finding("every topology makes a table", "\(node.name): \(error)") }
        for key in keys.indices {
            try judgeBackup(of: key, from: before, to: after)
            let bytes = keys[key]
            let route = after.route(bytes.span.bytes, hashes[key])
            let owner = topology.members[Int(route.owner)]
            let loser = previous.members[Int(before.route(bytes.span.bytes, hashes[key]).owner)]
            let lowest = after.minVersion(of: bytes.span.bytes, hashes[key])
            if lowest < before.minVersion(of: bytes.span.bytes, hashes[key]) {
                guard isReturningQuickly(key, in: previous) else {
                    throw Finding(
                        "an invalid item stays invalid",
                        "table \(topology.epoch) lowers the minimum version of key-\(key)")
                }
                try judgeRestoring(key, by: after)
            }
            guard owner.id != loser.id || owner.bootID != loser.bootID,
                lowest < Version(epoch: topology.epoch, counter: 0)
            else { continue }
            let handOff = previous.handOffs.first {
                ArcSet($0.arcs, on: previous.placement).contains(bytes.span.bytes, hashes[key])
            }
            let isHandedOver = topology.handOffs.contains {
                $0.id == handOff?.id && $0.phase == .switched && $0.target == owner.id
            }
            // The target of a switched hand-off may have exited without the final changes.
            let isInherited =
                owner.id == loser.id && owner.heirOf == loser.bootID
                && handOff?.phase != .switched
            let backup = before.backup(of: bytes.span.bytes, hashes[key])
            // No backed-up key changes after a switch, so the source still has its item.
            let isSource =
                backup?.sender.map { previous.members[$0].isSame(as: owner) } == true
                && handOff?.phase == .switched
            let hasItems = previous.members.contains {
                $0.id == owner.id && [owner.bootID, owner.heirOf].contains($0.bootID)
            }
            let isPromoted =
                isSource
                || hasItems && backup?.role(of: owner.id).map { lowest >= $0.bound } == true
            guard !isHandedOver, !isInherited, !isPromoted else { continue }
            throw Finding(
                "a key that moves without its item starts empty",
                "table \(topology.epoch) moves key-\(key) from \(loser.name) to \(owner.name),"
                    + " and version \(lowest.value) stays valid")
        }
    }
}
