// The routing table's part of a quick return; docs/internals/failover.md has the rules.
//
// The target of the hand-off has kept its old items as they are, and has been sent every key that
// has changed. So the arcs get back the minimum versions that they had before its removal.
import Primitives

extension Topology {
    /// Returns the record of a hand-off's target if all the arcs can go back to it quickly.
    public func quickReturn(of handOff: HandOff) -> PreviousOwner? {
        guard handOff.phase == .copying, crossing == nil, hasBackupRoles || ring.backups.isEmpty,
            supportsFastFailover,
            let former = previousOwners.first(where: { $0.id == handOff.target }),
            former.mayReturnQuickly, former.bootID == handOff.targetBootID
        else { return nil }
        let arcs = ArcSet(handOff.arcs, on: placement)
        let marks = ArcLayout.union(layout.marks, (handOff.marks + former.marks).sorted())
        return marks.allSatisfy { !arcs.contains($0) || mayReturn($0, to: former) } ? former : nil
    }

    /// Returns the topology in which the target of a quick return owns the arcs.
    ///
    /// Returns nil if the hand-off is not, or no longer, one that can be quick.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded or epochs are exhausted.
    public func switchingQuickly(_ id: UInt64) throws(PlacementError) -> Topology? {
        guard let index = handOffs.firstIndex(where: { $0.id == id }),
            let former = quickReturn(of: handOffs[index])
        else { return nil }
        var next = try switchingHandOff(at: index, restoring: former)
        guard hasBackupRoles else { return next }
        let arcs = backupPieces.map { piece in
            var arc = piece.backups
            guard piece.handOff?.id == id else { return arc }
            for role in arc.roles.indices where arc.roles[role].node == former.id {
                (arc.roles[role].state, arc.roles[role].boundEpoch) = (.complete, 0)
            }
            return arc
        }
        next.backedUpArcs = BackedUpArc.compact(arcs)
        return next
    }

    /// Returns this topology with the records that follow a quick return; `before` has the return.
    func restoring(_ id: UInt64, of before: Topology) throws(PlacementError) -> Topology {
        let updated = before.backupPieces.map {
            $0.handOff?.id == id ? $0.restoredRecord : $0.record.moved(to: $0.mark)
        }
        return try recording(updated, handOffs: handOffs)
    }
}

extension BackupPiece {
    /// The record under which the items count that the target of a quick return has kept.
    ///
    /// A minimum version stays if a flush or a discarded address has raised it since the removal.
    var restoredRecord: ArcRecord {
        var next = record.moved(to: mark)
        guard let former = handOff?.restored,
            let holding = former.holdings.first(where: { $0.arc.contains(mark) })
        else { return next }
        if record.minVersion == former.bound { next.minVersion = holding.minVersion }
        let isFlushed = record.lowestVersion > former.bound
        let lowest = isFlushed ? record.lowestVersion : holding.lowestVersion
        next.minBackedUpVersion = lowest < next.minVersion ? lowest : nil
        return next
    }
}
