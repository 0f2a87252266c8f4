// The backups of a table without roles, as 0.3.0 derives them. These rules apply to old logs, and
// to the first table of every backup:
//
// 1. Each owner has one backup node, if another member may own keys.
// 2. An arc is either moving or backed up. If it stays after all, it gets a new epoch, because its
//    backup has missed changes.
// 3. A backup begins again when its owner or its node restarts.
import Primitives

extension Topology {
    /// Returns the role that an owner's backup node has for an arc that does not move.
    func ownerRoles(of owner: Int, _ record: ArcRecord) -> [BackupRole] {
        guard let backup = backup(of: members[owner].id) else { return [] }
        let bound = record.bound(in: backup).epoch
        // The table does not say whether the node has all items, so every scan sends them.
        return [BackupRole(node: backup.node, state: .refreshing, boundEpoch: bound, since: .max)]
    }

    /// Returns true if the scan of backup `copied` has sent the items of a piece.
    func isCopied(_ piece: BackupPiece, by copied: UInt64) -> Bool {
        guard let backup = backup(of: members[piece.owner].id) else { return false }
        return backup.since <= copied && (copied == backup.id || piece.record.epoch < copied)
    }

    /// Returns this topology with its backups brought up to date.
    func reviewingOwnerBackups(after before: Topology) throws(PlacementError) -> Topology {
        var next = try renewingArcs(thatStayedSince: before)
        let lasting = members.filter { before.lists($0.id, bootID: $0.bootID) }.map(\.id)
        let kept = backups.filter { lasting.contains($0.owner) && lasting.contains($0.node) }
        var choice = BackupChoice(self, keeping: kept)
        choice.complete()
        if choice.owners != before.members.filter({ $0.weight > 0 }) { choice.improve() }
        let isWider = ring.backups.isWider(than: before.ring.backups)
        let changed = next.owners(changedSince: before)
        next.backups = next.backups(as: choice) { fresh in
            guard !isWider, var backup = before.backup(of: fresh.owner), backup.node == fresh.node,
                lasting.contains(backup.owner), lasting.contains(backup.node)
            else { return nil }
            if changed.contains(backup.owner) { backup.id = epoch }
            return backup
        }
        return next
    }

    /// Returns the chosen backups, which begin in this epoch unless `continued` has an older one.
    private func backups(as choice: BackupChoice, continued: (Backup) -> Backup?) -> [Backup] {
        zip(choice.owners, choice.nodes).compactMap { owner, node in
            let fresh = node.map {
                Backup(owner: owner.id, node: choice.owners[$0].id, since: epoch, id: epoch)
            }
            return fresh.map { continued($0) ?? $0 }
        }
    }

    /// Gives this epoch to the arcs of the hand-offs that were cancelled before their switch.
    private func renewingArcs(thatStayedSince before: Topology) throws(PlacementError) -> Topology {
        let arcs = before.handOffs.filter { cancelled in
            cancelled.phase == .copying && !handOffs.contains { $0.id == cancelled.id }
        }.flatMap(\.arcs)
        guard !arcs.isEmpty else { return self }
        let stayed = ArcSet(arcs, on: placement)
        let marks = ArcLayout.union(records.map(\.mark), arcs.flatMap(\.marks).sorted())
        let updated = zip(marks, records.indices(covering: marks)).map { mark, index in
            records[index].moved(to: mark, epoch: stayed.contains(mark) ? epoch : nil)
        }
        return try recording(updated, handOffs: handOffs)
    }

    /// Returns the members whose backed-up keys or bounds may differ from those in `before`.
    private func owners(changedSince before: Topology) -> Set<NodeID> {
        guard placement == before.placement, ring.backups == before.ring.backups else {
            return Set(members.map(\.id))
        }
        let moves =
            handOffs.filter { !before.handOffs.contains($0) }
            + before.handOffs.filter { !handOffs.contains($0) }
        var changed = Set(moves.map(\.owner))
        let marks = ArcLayout.union(layout.marks, before.layout.marks)
        for (old, new) in zip(before.tenures(at: marks), tenures(at: marks)) where old != new {
            changed.formUnion([old.owner, new.owner])
        }
        return changed
    }

    /// Returns the owner of each of the sorted `marks`, and the epoch since which it has been.
    private func tenures(at marks: [ArcMark]) -> [(owner: NodeID, epoch: UInt64)] {
        zip(layout.indices(covering: marks), records.indices(covering: marks)).map {
            (members[layout.owners[$0]].id, records[$1].epoch)
        }
    }
}
