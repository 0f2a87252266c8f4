// Brings the backup roles up to date after every change of the table:
//
// 1. An arc's sender has a backup node, which gets a role. So does the target of a hand-off.
// 2. A whole role ends only once the sender's backup node has a whole one.
// 3. When a hand-off ends, the roles stay, and the source gets a complete one in place of the
//    target.
// 4. When an arc changes its owner in any other way, all roles end, because their nodes may differ
//    from the new owner in writes that were never acknowledged.
// 5. A role outlives a restart that keeps the items. After a crash, they are sent again.
// 6. A sender's backup gets a new ID whenever one of these rules changes its roles.
import Primitives

/// The derivation of a table's backups from those of the table before it.
struct BackupReview {
    let table: Topology
    /// The previous table, with the changes that the command itself has made to the roles.
    let before: Topology
    private let places, previousPlaces: [NodeID: Int]

    init(_ table: Topology, after previous: Topology) {
        var before = previous
        before.backedUpArcs = table.backedUpArcs
        self.table = table
        self.before = before
        places = ArcLayout.indices(of: table.members)
        previousPlaces = ArcLayout.indices(of: before.members)
    }

    /// The table with its new roles and backups.
    var result: Topology {
        let nodes = chosenNodes
        var (old, pieces) = alignedPieces
        // A backup node may have stale items under a new prefix.
        if table.ring.backups.isWider(than: before.ring.backups) {
            for index in old.indices {
                old[index].backups = BackedUpArc(mark: old[index].mark, ownerSince: table.epoch)
            }
        }
        for index in pieces.indices {
            pieces[index].backups = carried(from: old[index], to: pieces[index])
            assign(&pieces[index], to: pieces[index].sender.flatMap { nodes[$0] })
            pieces[index].backups.suspended = suspendedRole(from: old[index], to: pieces[index])
        }
        if Relabelling(table).isNext { refreshForCrossing(&pieces) }
        let changed = senders(changedFrom: old, to: pieces)
        var next = table
        next.backedUpArcs = BackedUpArc.compact(pieces.map(\.backups))
        next.leavingMembers.removeAll { places[$0] == nil }
        next.backups = zip(table.members, nodes).compactMap { owner, node in
            guard let node else { return nil }
            if let kept = table.backup(of: owner.id), kept.node == node,
                !changed.contains(owner.id), before.lists(owner.id, bootID: owner.bootID)
            {
                return kept
            }
            return Backup(owner: owner.id, node: node, since: table.epoch, id: table.epoch)
        }
        return next
    }

    /// Each member's backup node, in member order.
    private var chosenNodes: [NodeID?] {
        var choice = BackupChoice(table, keeping: keptBackups)
        choice.complete()
        if !choice.hasSameInputs(as: BackupChoice(before, keeping: [])) { choice.improve() }
        return table.members.map { member in
            choice.node(of: member.id) ?? table.handOffs.first(where: member.isSource)?.target
        }
    }

    /// The pieces of both tables, in pairs that have the same keys.
    private var alignedPieces: (old: [BackupPiece], new: [BackupPiece]) {
        guard table.placement != before.placement else {
            let marks = ArcLayout.union(before.backupMarks, table.backupMarks)
            return (before.backupPieces(at: marks), table.backupPieces(at: marks))
        }
        // A crossing gives all keys new positions, so only what an owner's arcs share can stay.
        let owned = Dictionary(grouping: before.backupPieces, by: \.owner)
        let merged = owned.mapValues(BackedUpArc.merging)
        let new = table.backupPieces(at: table.layout.marks)
        let old = new.map { piece in
            var old = piece
            old.backups =
                merged[piece.owner]?.flatMap(\.self)
                ?? BackedUpArc(mark: piece.mark, ownerSince: table.epoch)
            return old
        }
        return (old, new)
    }

    /// Returns the roles that outlive the change of the table, by rules 3 to 5.
    private func carried(from old: BackupPiece, to new: BackupPiece) -> BackedUpArc {
        let previous = before.members[old.owner]
        let owner = table.members[new.owner]
        var arc = old.backups
        arc.mark = new.mark
        arc.roles = arc.roles.compactMap(continued)
        guard !new.isSwitched else { return arc }
        if new.handOff == nil { arc.isReturning = false }
        if !old.isSwitched, previous.id == owner.id, previous.bootID == owner.bootID { return arc }
        if !old.isSwitched, table.isInherited(from: previous, by: owner) {
            arc.ownerSince = table.epoch
            guard !owner.restartedInPlace else { return arc }
            for index in arc.roles.indices { arc.roles[index].doubt(in: table.epoch) }
            return arc
        }
        let holders = old.holders.compactMap(continued)
        let isDelivered = old.isSwitched && new.record.epoch < table.epoch
        arc.ownerSince = holders.first { $0.node == owner.id }?.since ?? table.epoch
        arc.roles = isDelivered ? holders.filter { $0.node != owner.id } : []
        for index in arc.roles.indices where old.backups.isReturning {
            arc.roles[index].refresh()
            arc.roles[index].since = table.epoch
        }
        // After a quick return, the owner may have changes that it never sent, and the lower
        // minimum version holds only for its own items.
        for index in arc.roles.indices where old.handOff?.restored != nil {
            let lowest = old.record.lowestVersion.epoch
            arc.roles[index].boundEpoch = max(arc.roles[index].boundEpoch, lowest)
            arc.roles[index].doubt(in: table.epoch)
        }
        return arc
    }

    /// Returns a role as it is in the new table; nil if its node has lost the items.
    private func continued(_ role: BackupRole) -> BackupRole? {
        guard let place = places[role.node], let previous = previousPlaces[role.node],
            table.members[place].weight > 0
        else { return nil }
        guard table.members[place].bootID != before.members[previous].bootID else { return role }
        guard table.isInherited(from: before.members[previous], by: table.members[place]) else {
            return nil
        }
        var role = role
        role.since = table.epoch
        if !table.members[place].restartedInPlace { role.doubt(in: table.epoch) }
        return role
    }

    /// Adds and ends the roles of a piece whose sender has `node` as its backup node.
    private func assign(_ piece: inout BackupPiece, to node: NodeID?) {
        guard piece.sender != nil else { return }
        guard let node else { return piece.backups.roles = [] }
        let epoch = table.epoch
        let wanted = [node, piece.handOff?.target ?? node]
        var roles = piece.backups.roles
        for node in wanted where !roles.contains(where: { $0.node == node }) {
            roles.append(BackupRole(node: node, state: .filling, boundEpoch: epoch, since: epoch))
        }
        if let handOff = piece.handOff, handOff.id == epoch {
            piece.backups.isReturning = table.previousOwners.contains { $0.id == handOff.target }
            // The target may have evicted items that the source still has.
            for index in roles.indices where roles[index].node == handOff.target {
                roles[index].refresh()
            }
        }
        let isReplaced = roles.contains { $0.node == node && $0.isWhole }
        let standIn = isReplaced ? nil : roles.first(where: \.isWhole)?.node
        piece.backups.roles = roles.filter { wanted.contains($0.node) || $0.node == standIn }
    }

    /// Has all items of an owner sent again if its roles cannot be merged yet.
    private func refreshForCrossing(_ pieces: inout [BackupPiece]) {
        let isDue = Dictionary(grouping: pieces, by: \.owner).mapValues { own in
            BackedUpArc.merging(own) == nil
                && own.allSatisfy { $0.backups.roles.map(\.state) == [.complete] }
        }
        for index in pieces.indices where isDue[pieces[index].owner] == true {
            pieces[index].backups.roles[0].refresh()
        }
    }

    private func senders(changedFrom old: [BackupPiece], to new: [BackupPiece]) -> Set<NodeID> {
        guard table.placement == before.placement, table.ring.backups == before.ring.backups else {
            return Set(table.members.map(\.id))
        }
        var changed: Set<NodeID> = []
        for (old, new) in zip(old, new) {
            let previous = old.sender.map { before.members[$0].id }
            let next = new.sender.map { table.members[$0].id }
            guard
                previous != next || old.backups.roles != new.backups.roles
                    || old.backups.suspended != new.backups.suspended
            else { continue }
            changed.formUnion([previous, next].compactMap(\.self))
        }
        return changed
    }
}

extension BackedUpArc {
    /// Returns the roles of all pieces of one owner, or nil if merging them would cost backups.
    static func merging(_ pieces: [BackupPiece]) -> BackedUpArc? {
        guard var merged = pieces.first?.backups else { return nil }
        let lowest = pieces.map(\.record.lowestVersion)
        // The owner restamps its items to the highest minimum version, and the backup node does
        // not.
        let floor = lowest.min() == lowest.max() ? .lowest : lowest.max() ?? .lowest
        for piece in pieces {
            let isSame = piece.backups.roles.elementsEqual(merged.roles) {
                $0.node == $1.node && $0.state == .complete && $0.bound == $1.bound
                    && $0.bound >= floor
            }
            guard isSame else { return nil }
            merged.ownerSince = max(merged.ownerSince, piece.backups.ownerSince)
            for (index, role) in piece.backups.roles.enumerated() {
                merged.roles[index].since = max(merged.roles[index].since, role.since)
            }
        }
        return merged
    }
}
