// The changes of a table that concern its backups. `BackupReview` follows each of them.
//
// When an owner is removed or restarts empty, a backup node takes over each of its arcs. Whenever
// the ID of a backup changes, its nodes lose their roles as an owner loses an arc.
public import Primitives

/// The arcs that a backup node takes over from a lost owner.
struct Promotion {
    let node: NodeID
    var arcs: [Arc]
}

extension Topology {
    /// Returns the backup of a member's backed-up keys.
    public func backup(of owner: NodeID) -> Backup? { backups.first { $0.owner == owner } }

    /// Returns the topology with another list of prefixes, or nil if the list stays the same.
    ///
    /// - Throws: ``PlacementError`` if the list exceeds its limits or epochs are exhausted.
    public func backingUp(
        adding added: [[UInt8]], removing removed: [[UInt8]]
    ) throws(PlacementError) -> Topology? {
        var (ring, records) = (ring, records)
        ring.backups.entries.removeAll { removed.contains($0.prefix) }
        if ring.backups.isEmpty {
            for index in records.indices { records[index].minBackedUpVersion = nil }
        }
        // The lower minimum version must not revive the items of a new prefix.
        let floor = records.filter { $0.minBackedUpVersion != nil }.map(\.minVersion).max()
        ring.backups.add(added, floor: floor ?? .lowest, hidden: addressBounds)
        guard ring != self.ring, mayChangeBackupList else { return nil }
        // A hand-off leaves the backed-up keys to the backups, so it needs one list throughout.
        let handOffs = hasBackupRoles ? [] : handOffs
        var next = try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides,
            records: ArcRecord.compact(records, limit: Self.recordLimit), handOffs: handOffs,
            after: self)
        for index in previousOwners.indices { next.previousOwners[index].mayReturnQuickly = false }
        return next
    }

    /// False in the moment in which backed-up keys change their owner.
    public var mayChangeBackupList: Bool {
        handOffs.allSatisfy { $0.phase == .copying || !hasBackupRoles && $0.restored == nil }
    }

    /// Returns the topology that has backup roles, and takes them from the members in `leaving`.
    ///
    /// - Parameters:
    ///   - leaving: The members that are giving up their keys.
    ///   - copied: Returns the ID of the latest backup that an owner has completed without roles.
    /// - Returns: Nil if nothing would change, or if the first roles must wait for a hand-off.
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func assigningBackupRoles(
        avoiding leaving: [NodeID], copied: (NodeID) -> UInt64
    ) throws(PlacementError) -> Topology? {
        guard !ring.backups.isEmpty, hasBackupRoles ? leaving != leavingMembers : handOffs.isEmpty
        else { return nil }
        var next = try inNextEpoch()
        next.leavingMembers = leaving
        guard !hasBackupRoles else { return next }
        next.backedUpArcs = backupPieces.map { [epoch = next.epoch] piece in
            let isWhole = isCopied(piece, by: copied(members[piece.owner].id))
            let roles = piece.backups.roles.map {
                BackupRole(
                    node: $0.node, state: isWhole ? .complete : .filling,
                    boundEpoch: $0.boundEpoch, since: epoch)
            }
            return BackedUpArc(mark: piece.mark, roles: roles, ownerSince: epoch)
        }
        var choice = BackupChoice(next, keeping: backups)
        choice.improve()
        next.backups = backups.map { [epoch = next.epoch] in
            Backup(
                owner: $0.owner, node: choice.node(of: $0.owner) ?? $0.node, since: epoch, id: epoch
            )
        }
        return next
    }

    /// Returns the topology in which all roles of backup `id` are complete, if that changes any.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func completingBackup(_ id: UInt64, of owner: NodeID) throws(PlacementError) -> Topology?
    {
        guard hasBackupRoles, backup(of: owner)?.id == id else { return nil }
        let arcs = changingRoles(of: owner) { role, _ in
            guard role.state != .complete else { return role }
            // The scan has sent every item with a version of this epoch or a later one.
            return BackupRole(node: role.node, state: .complete, boundEpoch: id, since: role.since)
        }
        guard arcs != backedUpArcs else { return nil }
        var next = try inNextEpoch()
        next.backedUpArcs = arcs
        return next
    }

    /// Returns the topology in which an owner does without a node of backup `id`.
    ///
    /// Returns nil if the backup has changed since, or no other node could take the role. Without
    /// `node`, the owner's backup node is meant.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func replacingBackup(
        _ id: UInt64, of owner: NodeID, node: NodeID? = nil
    ) throws(PlacementError) -> Topology? {
        guard let place = backups.firstIndex(where: { $0.owner == owner && $0.id == id }) else {
            return nil
        }
        let present = backups[place].node
        let silent = node ?? present
        var choice = BackupChoice(self, keeping: backups)
        guard silent != present || choice.replaceNode(of: owner) else { return nil }
        var next = try inNextEpoch()
        next.backups[place] = Backup(
            owner: owner, node: choice.node(of: owner) ?? present, since: next.epoch, id: next.epoch
        )
        guard hasBackupRoles else { return next }
        // A target keeps its role until its hand-off has been given up.
        next.backedUpArcs = changingRoles(of: owner) { role, piece in
            role.node != silent || piece.handOff?.target == silent ? role : nil
        }
        return silent == present || next.backedUpArcs != backedUpArcs ? next : nil
    }

    private func changingRoles(
        of sender: NodeID, _ change: (BackupRole, BackupPiece) -> BackupRole?
    ) -> [BackedUpArc] {
        let index = memberIndex(of: sender)
        let arcs = backupPieces.map { piece in
            var arc = piece.backups
            if piece.sender == index { arc.roles = arc.roles.compactMap { change($0, piece) } }
            return arc
        }
        return BackedUpArc.compact(arcs)
    }

    /// Returns this topology with its backups brought up to date; call this after every change.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded.
    public func reviewingBackups(after before: Topology) throws(PlacementError) -> Topology {
        guard !ring.backups.isEmpty else {
            var next = self
            next.backups = []
            next.backedUpArcs = []
            next.leavingMembers = []
            return next
        }
        guard hasBackupRoles else { return try reviewingOwnerBackups(after: before) }
        return BackupReview(self, after: before).result
    }

    /// Returns the nodes that may no longer answer reads, or confirm writes, as they do now.
    func backupNodes(replacedIn after: Topology) -> [NodeID] {
        let changed = backups.filter { after.backup(of: $0.owner) != $0 }
        guard !changed.isEmpty else { return [] }
        let nodes = backupNodes(in: backupPieces)
        return changed.compactMap { memberIndex(of: $0.owner) }.flatMap { nodes[$0] }
    }

    // MARK: Steps that wait for backups

    /// Returns true if the target and the backup nodes of a hand-off have all backed-up items.
    public func hasBackedUp(_ handOff: HandOff) -> Bool {
        !hasBackupRoles
            || backupPieces.allSatisfy { piece in
                piece.handOff?.id != handOff.id
                    || piece.backups.roles.allSatisfy { $0.state == .complete }
            }
    }

    /// True if the beginning or the end of a crossing would keep all backups.
    public var mayMergeBackups: Bool {
        !hasBackupRoles
            || Dictionary(grouping: backupPieces, by: \.owner).values.allSatisfy {
                BackedUpArc.merging($0) != nil
            }
    }

    /// Returns true if a member that gives up its keys has backups that another node will take.
    public func hasBackupsToPassOn(_ id: NodeID) -> Bool {
        guard hasBackupRoles else { return false }
        return backupPieces.contains { piece in
            guard piece.holders.contains(where: { $0.node == id }) else { return false }
            return !leavingMembers.contains(id) || backup(of: members[piece.owner].id)?.node != id
        }
    }

    // MARK: Promotion

    /// Returns true if running nodes would take over all arcs of an owner, with their receipts.
    public func hasReceipts(of owner: NodeID, on isRunning: (Member) -> Bool) -> Bool {
        guard hasBackupRoles, let index = memberIndex(of: owner) else { return false }
        let pieces = backupPieces.filter { $0.owner == index }
        return !pieces.isEmpty
            && pieces.allSatisfy { piece in
                guard let role = piece.holders.first(where: \.isWhole), role.state != .doubtful,
                    let node = memberIndex(of: role.node)
                else { return false }
                return isRunning(members[node])
            }
    }

    /// Returns the members that have the other copy of a member's backed-up items.
    ///
    /// Returns nil if it has the only whole copy of some arc.
    public func backupPartners(of id: NodeID) -> [Member]? {
        var partners: Set<NodeID> = []
        for piece in backupPieces {
            let holders = [members[piece.owner].id] + piece.holders.filter(\.isWhole).map(\.node)
            guard holders.contains(id) else { continue }
            guard let other = holders.first(where: { $0 != id }) else { return nil }
            partners.insert(other)
        }
        return members.filter { partners.contains($0.id) }
    }

    /// Returns the arcs that backup nodes take over if the members change to `future`.
    func promotions(among future: [Member]) -> [Promotion] {
        guard !backups.isEmpty || hasBackupRoles else { return [] }
        let isLost = members.map { member in !future.contains { keepsItems(of: member, as: $0) } }
        guard isLost.contains(true) else { return [] }
        let marks = backupMarks
        let able = future.filter { $0.weight > 0 && lists($0.id, bootID: $0.bootID) }.map(\.id)
        // The other owners keep their arcs even if the lost member has none to promote.
        var promotions = backups.filter { backup in
            able.contains(backup.node) && memberIndex(of: backup.owner).map { isLost[$0] } == true
        }.map { Promotion(node: $0.node, arcs: []) }
        for (index, piece) in backupPieces(at: marks).enumerated() where isLost[piece.owner] {
            let roles = piece.holders.filter { able.contains($0.node) }
            guard let node = (roles.first(where: \.isWhole) ?? roles.first)?.node else { continue }
            let place = promotions.firstIndex { $0.node == node } ?? promotions.count
            if place == promotions.count { promotions.append(Promotion(node: node, arcs: [])) }
            promotions[place].arcs.append(ArcLayout.arc(index, of: marks))
        }
        return promotions
    }

    private func keepsItems(of member: Member, as next: Member) -> Bool {
        next.id == member.id && next.bootID == member.bootID || isInherited(from: member, by: next)
    }

    /// Returns the next record of a piece whose new owner has at most a backup of its items.
    func record(of piece: BackupPiece, takenOverBy owner: Member) -> ArcRecord {
        guard let role = piece.holders.first(where: { $0.node == owner.id }),
            let index = memberIndex(of: owner.id), keepsItems(of: members[index], as: owner)
        else { return ArcRecord(piece.mark, startingAt: epoch + 1) }
        let isTarget = piece.handOff?.target == owner.id
        let record = isTarget ? piece.restoredRecord : piece.record.moved(to: piece.mark)
        return record.promoted(bound: role.bound, in: epoch + 1)
    }

    /// Returns this topology with the promoted nodes as owners, unless that takes too many
    /// overrides.
    func assigning(_ promotions: [Promotion]) throws(PlacementError) -> Topology {
        guard !promotions.isEmpty else { return self }
        var plan = try OverridePlan(self, cuts: promotions.flatMap(\.arcs).flatMap(\.marks))
        for promotion in promotions { plan.give(promotion.arcs, to: promotion.node) }
        let overrides = plan.overrides
        guard overrides.count <= Self.overrideLimit else { return self }
        return try Topology(
            epoch: epoch, ring: ring, members: members, overrides: overrides, records: records,
            after: self)
    }
}
