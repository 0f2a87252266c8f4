// A node that was removed for a stall still has its backups. They count again once it has been sent
// the keys that have changed, which takes far less time than sending all items.
//
// 1. The removal *suspends* its whole roles. The arcs remember them, and their owners list the keys
//    that change (`MissedChanges`).
// 2. If the same process returns, it becomes these owners' backup node again, with new roles.
// 3. Each owner sends its list, and reports that. The new roles then get the old bounds back.
// 4. A suspended role is forgotten if its arc moves, or if its owner or its node restarts.
public import Primitives

extension Topology {
    /// The first peer protocol whose nodes record suspended roles.
    private static let resumingVersion: UInt16 = 25

    /// True if all members would record the same suspended roles.
    var maySuspendRoles: Bool { members.allSatisfy { $0.protocolVersion >= Self.resumingVersion } }

    /// Returns true if a process has suspended roles, which its admission would not resume yet.
    public func mayResumeBackups(on member: Member) -> Bool {
        memberIndex(of: member.id) == nil && member.weight > 0
            && previousOwners.contains {
                $0.id == member.id && $0.bootID == member.bootID && !$0.resumesBackups
            } && backedUpArcs.contains { $0.suspended?.node == member.id }
    }

    /// Returns the topology in which the admission of a node resumes its roles; nil if it does now.
    ///
    /// This is a step of its own, so that a node of 0.5.0 stops instead of deriving another table.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func resumingBackups(on node: NodeID) throws(PlacementError) -> Topology? {
        guard let index = previousOwners.firstIndex(where: { $0.id == node && !$0.resumesBackups })
        else { return nil }
        var next = try inNextEpoch()
        next.previousOwners[index].resumesBackups = true
        return next
    }

    /// Returns the topology in which an owner's suspended roles count again, if that changes any.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func restoringRoles(_ id: UInt64, of owner: NodeID) throws(PlacementError) -> Topology? {
        guard hasBackupRoles, backup(of: owner)?.id == id else { return nil }
        let sender = memberIndex(of: owner)
        let arcs = backupPieces.map { piece in
            var arc = piece.backups
            guard piece.sender == sender, let old = arc.suspended,
                let index = arc.roles.firstIndex(where: { $0.node == old.node })
            else { return arc }
            (arc.roles[index].state, arc.roles[index].boundEpoch) = (old.state, old.boundEpoch)
            arc.suspended = nil
            return arc
        }
        guard case let compacted = BackedUpArc.compact(arcs), compacted != backedUpArcs else {
            return nil
        }
        var next = try inNextEpoch()
        next.backedUpArcs = compacted
        return next
    }
}

extension BackupReview {
    /// The backups with which the choice begins; a returning node gets its owners back.
    var keptBackups: [Backup] {
        guard
            let node = before.previousOwners.last(where: {
                $0.resumesBackups && before.memberIndex(of: $0.id) == nil
                    && table.lists($0.id, bootID: $0.bootID)
            })?.id
        else { return table.backups }
        let owners = before.backupPieces.filter { $0.backups.suspended?.node == node }
            .map { before.members[$0.owner].id }
        return table.backups.map { backup in
            var kept = backup
            if owners.contains(backup.owner) { kept.node = node }
            return kept
        }
    }

    /// Returns the suspended role of a piece, whose other roles are up to date.
    func suspendedRole(from old: BackupPiece, to new: BackupPiece) -> BackupRole? {
        let owner = before.members[old.owner]
        guard table.placement == before.placement, table.ring.backups == before.ring.backups,
            old.handOff == nil, new.handOff == nil, table.members[new.owner].id == owner.id,
            table.members[new.owner].bootID == owner.bootID
        else { return nil }
        if let lost = table.previousOwners.last, lost.epoch == table.epoch {
            guard lost.mayReturnQuickly, before.maySuspendRoles,
                var role = old.backups.roles.first(where: { $0.node == lost.id }),
                role.state == .complete || role.state == .refreshing
            else { return nil }
            role.since = table.epoch
            return role
        }
        guard let role = old.backups.suspended else { return nil }
        let absent = table.previousOwners.first { $0.epoch == role.since && $0.mayReturnQuickly }
        guard table.memberIndex(of: role.node) != nil else { return absent == nil ? nil : role }
        let bootID =
            before.members.first { $0.id == role.node }?.bootID
            ?? absent.flatMap { $0.resumesBackups ? $0.bootID : nil }
        let isResuming =
            bootID.map { table.lists(role.node, bootID: $0) } == true
            && new.backups.roles.contains { $0.node == role.node && !$0.isWhole }
        return isResuming ? role : nil
    }
}
