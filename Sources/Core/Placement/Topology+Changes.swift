// Derives the next topology from the current one and keeps each arc's history up to date.
public import Primitives

extension Topology {
    /// Returns the topology after a change of members, overrides or boundaries.
    ///
    /// An arc whose owner changes or restarts gets the new epoch, and its existing items become
    /// invalid. Items stay valid in the `arrived` arcs, which were transferred to their new owner.
    ///
    /// - Throws: ``PlacementError`` if the result is not a valid table, or if epochs are exhausted.
    public func changing(
        members: [Member]? = nil, overrides: [Override]? = nil, splits: [[UInt8]]? = nil,
        arrived: [Arc] = []
    ) throws(PlacementError) -> Topology {
        try changing(
            members: members, overrides: overrides, splits: splits, arrived: arrived,
            handOffs: handOffs)
    }

    /// Returns the topology after a change, using `handOffs` in place of the current hand-offs.
    ///
    /// Hand-offs that the change makes impossible are dropped. If the target of a dropped hand-off
    /// already owns the arcs, it may lack the source's last writes. Those arcs therefore start
    /// empty, even if their owner stays the same.
    func changing(
        members: [Member]? = nil, overrides: [Override]? = nil, splits: [[UInt8]]? = nil,
        arrived: [Arc] = [], handOffs: [HandOff]
    ) throws(PlacementError) -> Topology {
        var ring = ring
        ring.splits = splits ?? ring.splits
        let promotions = members.map(promotions) ?? []
        var overrides = overrides
        // A ketama ring without a member also moves keys between the others.
        if overrides == nil && !promotions.isEmpty { overrides = try keepingOwners(members) }
        let unfinished = try Topology(
            epoch: epoch + 1, ring: ring, members: members ?? self.members,
            overrides: overrides ?? self.overrides,
            records: records, after: self
        ).assigning(promotions)
        let (before, after) = (layout, unfinished.layout)
        let kept = handOffs.filter { unfinished.allows($0, after) }
        let broken = handOffs.filter { $0.phase == .switched && !kept.contains($0) }.flatMap(\.arcs)
        // Add boundaries at the ends of the `arrived` and `broken` arcs, so that no resulting arc
        // overlaps them only in part.
        var ends = (arrived + broken + promotions.flatMap(\.arcs)).flatMap(\.marks)
        ends = (ends + self.handOffs.flatMap { $0.restored?.marks ?? [] }).sorted()
        let marks = ArcLayout.union(before.marks, after.marks, ends, backedUpArcs.map(\.mark))
        let (past, owners) = (records.indices(covering: marks), owners(of: marks, in: unfinished))
        let (hasArrived, former) = (ArcSet(arrived, on: placement), before.indices(covering: marks))
        let isBroken = ArcSet(broken, on: placement)
        let promoted = ArcSet(promotions.flatMap(\.arcs), on: placement)
        let pieces = hasBackupRoles || !promotions.isEmpty ? backupPieces(at: marks) : []
        func withoutHandOff(_ index: Int) -> ArcRecord {
            guard hasBackupRoles || promoted.contains(marks[index]) else {
                return ArcRecord(marks[index], startingAt: epoch + 1)
            }
            return record(of: pieces[index], takenOverBy: unfinished.members[owners.after[index]])
        }
        let updated = marks.indices.map { index in
            let (mark, record) = (marks[index], records[past[index]])
            if isBroken.contains(mark) { return withoutHandOff(index) }
            if owners.before[index] == owners.after[index] { return record.moved(to: mark) }
            let (former, next) = (layout.owners[former[index]], owners.after[index])
            guard
                hasArrived.contains(mark)
                    || isInherited(from: self.members[former], by: unfinished.members[next])
            else { return withoutHandOff(index) }
            return record.moved(to: mark, epoch: epoch + 1)
        }
        return try unfinished.recording(updated, handOffs: kept)
    }

    /// Returns placement overrides that keep the remaining members' arcs from moving when the
    /// member list changes.
    ///
    /// If too many overrides would be needed, this returns the current ones.
    public func keepingOwners(_ members: [Member]?) throws(PlacementError) -> [Override] {
        let kept = try OverridePlan(self, members: members).overrides
        return kept.count <= Self.overrideLimit ? kept : overrides
    }

    /// Returns the topology after a flush, in which all previously stored items are invalid.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func flushed() throws(PlacementError) -> Topology {
        let unfinished = try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides, records: records,
            after: self)
        // `epoch + 1` is in range, or the initializer above would have thrown.
        let bound = Version(epoch: epoch + 1, counter: 0)
        return try unfinished.recording(
            records.map { ArcRecord($0.mark, epoch: $0.epoch, minVersion: bound) },
            handOffs: handOffs)
    }

    /// Returns the same topology with the next epoch.
    ///
    /// A node needs a new epoch when its item version counter is about to overflow.
    public func inNextEpoch() throws(PlacementError) -> Topology {
        try inNextEpoch(handOffs: handOffs)
    }

    /// Returns the same topology with the next epoch, and with soft answers switched on or off.
    public func answering(softly: Bool) throws(PlacementError) -> Topology {
        var ring = ring
        ring.answersSoftly = softly
        return try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides, records: records,
            handOffs: handOffs, after: self)
    }

    /// Returns the topology with an arc split at `mark`, or nil if there already is a split there.
    ///
    /// Both parts keep the same owner.
    ///
    /// - Throws: ``PlacementError`` if the mark is of the wrong kind for this ring, or a limit is
    ///   exceeded.
    public func split(at mark: ArcMark) throws(PlacementError) -> Topology? {
        guard layout.marks[layout.index(covering: mark)] != mark else { return nil }
        let owner = members[layout.owners[layout.index(covering: mark)]].id
        return try changing(overrides: overrides + [Override(mark, owner: owner)])
    }

    /// Returns the topology with new replicas for the arc at `mark`.
    ///
    /// Returns nil if the arc already has these replicas or no longer exists.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded.
    public func replicating(
        _ mark: ArcMark, on replicas: [NodeID]
    ) throws(PlacementError) -> Topology? {
        guard layout.marks[layout.index(covering: mark)] == mark else { return nil }
        guard !placement.followsClients || replicas.isEmpty else { return nil }
        var item = overrides.index(of: mark).map { overrides[$0] } ?? Override(mark)
        guard item.replicas != replicas else { return nil }
        item.replicas = replicas
        let isNeeded = item.owner != nil || !replicas.isEmpty
        let others = overrides.filter { $0.mark != mark }
        return try changing(overrides: isNeeded ? others + [item] : others)
    }

    /// Returns true if member `id` keeps all its arcs in `after` and all their items stay valid.
    ///
    /// In that case, other nodes' copies of those items stay valid too. The result is false if keys
    /// have other positions in `after`, because the tables that lie between are unknown.
    public func keepsAll(of id: NodeID, in after: Topology) -> Bool {
        guard placement == after.placement, ring.backups == after.ring.backups else { return false }
        guard let index = memberIndex(of: id), let later = after.memberIndex(of: id),
            members[index].bootID == after.members[later].bootID
        else { return false }
        guard !hasSameArcs(as: after) else { return true }
        let marks = ArcLayout.union(layout.marks, after.layout.marks)
        let owners = owners(of: marks, in: after)
        let (past, next) = (
            records.indices(covering: marks), after.records.indices(covering: marks)
        )
        return marks.indices.allSatisfy { place in
            owners.before[place] != later
                || owners.after[place] == later
                    && records[past[place]].agrees(with: after.records[next[place]])
        }
    }

    /// Returns the sorted IDs of the members that lose arcs or a backup, or have restarted, in
    /// `after`, the next topology.
    public func losers(to after: Topology) -> [NodeID] {
        Set(losersOfArcs(to: after) + backupNodes(replacedIn: after)).sorted()
    }

    private func losersOfArcs(to after: Topology) -> [NodeID] {
        // The beginning and the end of a crossing change no key's owner.
        guard placement == after.placement, !hasSameArcs(as: after) else { return [] }
        let marks = ArcLayout.union(layout.marks, after.layout.marks)
        let owners = owners(of: marks, in: after)
        var isLoser = [Bool](repeating: false, count: members.count)
        for (place, former) in layout.indices(covering: marks).enumerated()
        where owners.before[place] != owners.after[place] {
            isLoser[layout.owners[former]] = true
        }
        return members.indices.filter { isLoser[$0] }.map { members[$0].id }
    }

    /// Returns true if no arc differs in `other`, as when a hand-off begins or ends.
    private func hasSameArcs(as other: Topology) -> Bool {
        members == other.members && ring == other.ring && overrides == other.overrides
            && records == other.records
    }

    /// Returns the owner of each of the sorted `marks`, in this topology and in `after`.
    ///
    /// All owners are indices into the members of `after`. A previous owner is nil if it is missing
    /// from `after` or has restarted.
    private func owners(
        of marks: [ArcMark], in after: Topology
    ) -> (before: [Int?], after: [Int]) {
        let places = ArcLayout.indices(of: after.members)
        let successors = members.map { member in
            places[member.id].flatMap {
                after.members[$0].bootID == member.bootID ? $0 : nil
            }
        }
        return (
            layout.indices(covering: marks).map { successors[layout.owners[$0]] },
            after.layout.indices(covering: marks).map { after.layout.owners[$0] }
        )
    }

    /// Returns this topology with the given arc records and hand-offs, merging equal adjacent
    /// records.
    func recording(
        _ records: [ArcRecord], handOffs: [HandOff]
    ) throws(PlacementError) -> Topology {
        var next = try Topology(
            epoch: epoch, ring: ring, members: members, overrides: overrides,
            records: ArcRecord.compact(records, limit: Self.recordLimit), handOffs: handOffs,
            after: self)
        if !previousOwners.isEmpty { next.prunePreviousOwners() }
        return next
    }
}

extension ArcRecord {
    /// Merges adjacent records that have the same epoch and minimum version.
    ///
    /// If more than `limit` records remain, unequal neighbors are merged too, keeping the higher
    /// minimum version. That is safe, because it only turns hits into misses.
    static func compact(_ records: [ArcRecord], limit: Int) -> [ArcRecord] {
        var result = merged(records) { $0.agrees(with: $1) }
        while result.count > limit {
            var isSecond = false
            result = merged(result) { _, _ in
                isSecond.toggle()
                return isSecond
            }
        }
        return result
    }

    /// Merges each run of adjacent records for which `belong` returns true.
    private static func merged(
        _ records: [ArcRecord], _ belong: (ArcRecord, ArcRecord) -> Bool
    ) -> [ArcRecord] {
        var result: [ArcRecord] = []
        for record in records {
            guard let last = result.last, belong(last, record) else {
                result.append(record)
                continue
            }
            // The merged record must cover both arcs, so it takes the later mark on a hash ring and
            // the earlier mark under range placement.
            var joined = record
            if case .boundary = record.mark { joined.mark = last.mark }
            joined.raise(to: last)
            result[result.count - 1] = joined
        }
        return result
    }
}
