// Keeps the backups in step with every other change of the table:
//
// 1. Each owner has one backup node, if another member may own keys.
// 2. An arc is either moving or backed up. If it stays after all, it gets a new epoch, because its
//    backup has missed changes.
// 3. When an owner is removed or restarts empty, its backup node takes over its arcs.
// 4. Whenever the ID of a backup changes, its node loses the role as an owner loses an arc.
public import Primitives

/// The arcs that a backup node takes over from a lost owner.
struct Promotion {
    let backup: Backup
    let arcs: [Arc]
}

extension Topology {
    /// Returns the backup of a member's chosen keys.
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
            for index in records.indices { records[index].minChosenVersion = nil }
        }
        // The lower minimum version must not revive the items of a new prefix.
        let floor = records.filter { $0.minChosenVersion != nil }.map(\.minVersion).max()
        ring.backups.add(added, floor: floor ?? .lowest)
        guard ring != self.ring else { return nil }
        return try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides,
            records: ArcRecord.compact(records, limit: Self.recordLimit), handOffs: handOffs,
            after: self)
    }

    /// Returns the topology in which an owner has another backup node than in backup `id`.
    ///
    /// Returns nil if the backup has changed since, or no other node could take the role.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func replacingBackup(_ id: UInt64, of owner: NodeID) throws(PlacementError) -> Topology?
    {
        var choice = BackupChoice(members, keeping: backups)
        guard backup(of: owner)?.id == id, choice.replaceNode(of: owner) else { return nil }
        var next = try inNextEpoch()
        next.backups = next.backups(as: choice) { _ in nil }
        return next
    }

    /// Returns this topology with its backups brought up to date; call this after every change.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded.
    public func reviewingBackups(after before: Topology) throws(PlacementError) -> Topology {
        guard !ring.backups.isEmpty else {
            var next = self
            next.backups = []
            return next
        }
        var next = try renewingArcs(thatStayedSince: before)
        let lasting = members.filter { before.lists($0.id, bootID: $0.bootID) }.map(\.id)
        let kept = backups.filter { lasting.contains($0.owner) && lasting.contains($0.node) }
        var choice = BackupChoice(members, keeping: kept)
        choice.complete()
        if choice.owners != before.members.filter({ $0.weight > 0 }) { choice.improve() }
        let isWider = ring.backups.prefixes.contains { !before.ring.backups.prefixes.contains($0) }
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

    /// Returns the nodes that may no longer answer reads, or confirm writes, as they do now.
    func backupNodes(replacedIn after: Topology) -> [NodeID] {
        backups.filter { after.backup(of: $0.owner) != $0 }.map(\.node)
    }

    // MARK: Promotion

    /// Returns the arcs that backup nodes take over if the members change to `future`.
    func promotions(among future: [Member]) -> [Promotion] {
        backups.compactMap { backup in
            guard let owner = memberIndex(of: backup.owner),
                let node = future.first(where: { $0.id == backup.node }), node.weight > 0,
                lists(node.id, bootID: node.bootID)
            else { return nil }
            let keepsItems = future.contains {
                $0.id == backup.owner && $0.bootID == members[owner].bootID
                    || isInherited(from: members[owner], by: $0)
            }
            return keepsItems ? nil : Promotion(backup: backup, arcs: restingArcs(of: owner))
        }
    }

    /// Returns the arcs of a member that no hand-off moves.
    func restingArcs(of owner: Int) -> [Arc] {
        let arcs = handOffs.flatMap(\.arcs)
        let moving = ArcSet(arcs, on: placement)
        let marks = ArcLayout.union(layout.marks, arcs.flatMap(\.marks).sorted())
        return zip(marks.indices, layout.indices(covering: marks))
            .filter { layout.owners[$1] == owner && !moving.contains(marks[$0]) }
            .map { place, _ in ArcLayout.arc(place, of: marks) }
    }

    /// Returns this topology with the promoted nodes as owners, unless that takes too many
    /// overrides.
    func assigning(_ promotions: [Promotion]) throws(PlacementError) -> Topology {
        guard !promotions.isEmpty else { return self }
        var plan = try OverridePlan(self, cuts: promotions.flatMap(\.arcs).flatMap(\.marks))
        for promotion in promotions { plan.give(promotion.arcs, to: promotion.backup.node) }
        let overrides = plan.overrides
        guard overrides.count <= Self.overrideLimit else { return self }
        return try Topology(
            epoch: epoch, ring: ring, members: members, overrides: overrides, records: records,
            after: self)
    }

    // MARK: Protection

    /// The share of all keys that each member owns, in member order.
    public var ownedShares: [Double] {
        var shares = members.map { _ in 0.0 }
        for arc in layout.marks.indices { shares[layout.owners[arc]] += share(of: layout.arc(arc)) }
        return shares
    }

    /// Returns the share of all keys that a member owns and has backed up.
    ///
    /// `copied` is the ID of the latest backup whose scan the member has completed.
    public func protectedShare(ofOwner owner: Int, copied: UInt64) -> Double {
        guard let backup = backup(of: members[owner].id), backup.since <= copied else { return 0 }
        return restingArcs(of: owner).filter {
            copied == backup.id || records[records.index(covering: $0.mark)].epoch < copied
        }.reduce(0) { $0 + share(of: $1) }
    }

    private func share(of arc: Arc) -> Double {
        placement.hasRanges ? 1 / Double(layout.marks.count) : arc.share
    }
}
