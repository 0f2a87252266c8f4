// Changes from one table to the next, with the history of each arc.
public import Primitives

extension Topology {
    /// Returns the topology after a change of members, overrides or boundaries.
    ///
    /// An arc whose owner changes, or restarts, gets the new epoch, and its former items do not
    /// count any more. They still count only in `arrived` arcs, whose items the new owner was sent.
    ///
    /// - Throws: ``PlacementError`` if the parts make no valid table, or after the last epoch.
    public func changing(
        members: [Member]? = nil, overrides: [Override]? = nil, splits: [[UInt8]]? = nil,
        arrived: [Arc] = []
    ) throws(PlacementError) -> Topology {
        try changing(
            members: members, overrides: overrides, splits: splits, arrived: arrived,
            handOffs: handOffs)
    }

    /// Does the same with other hand-offs; those that the change makes impossible are dropped.
    ///
    /// If one of these has switched, its target may lack the last changes: it begins cold in the
    /// arcs that it keeps, or inherits after a restart.
    func changing(
        members: [Member]? = nil, overrides: [Override]? = nil, splits: [[UInt8]]? = nil,
        arrived: [Arc] = [], handOffs: [HandOff]
    ) throws(PlacementError) -> Topology {
        var ring = ring
        ring.splits = splits ?? ring.splits
        let unfinished = try Topology(
            epoch: epoch + 1, ring: ring, members: members ?? self.members,
            overrides: overrides ?? self.overrides, records: records, after: self)
        let (before, after) = (layout, unfinished.layout)
        let kept = handOffs.filter { unfinished.allows($0, after) }
        let broken = handOffs.filter { $0.phase == .switched && !kept.contains($0) }.flatMap(\.arcs)
        // With the ends of these arcs among the marks, each stretch is either wholly in one or not
        // at all.
        let ends = (arrived + broken).flatMap(\.marks).sorted()
        let marks = ArcLayout.union(before.marks, after.marks, ends)
        let (past, owners) = (records.indices(covering: marks), owners(of: marks, in: unfinished))
        let (hasArrived, former) = (ArcSet(arrived, on: ring.kind), before.indices(covering: marks))
        let isBroken = ArcSet(broken, on: ring.kind)
        let updated = marks.indices.map { index in
            let (mark, record) = (marks[index], records[past[index]])
            if isBroken.contains(mark) {
                return ArcRecord(mark, startingAt: epoch + 1)
            }
            if owners.before[index] == owners.after[index] {
                return ArcRecord(mark, epoch: record.epoch, minVersion: record.minVersion)
            }
            let (former, next) = (layout.owners[former[index]], owners.after[index])
            guard
                hasArrived.contains(mark)
                    || isInherited(from: self.members[former], by: unfinished.members[next])
            else {
                return ArcRecord(mark, startingAt: epoch + 1)
            }
            return ArcRecord(mark, epoch: epoch + 1, minVersion: record.minVersion)
        }
        return try unfinished.recording(updated, handOffs: kept)
    }

    /// Returns the topology after a flush: no item stored so far counts any more.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` after the last epoch.
    public func flushed() throws(PlacementError) -> Topology {
        let unfinished = try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides, records: records,
            after: self)
        // Valid here, because the topology above throws after the last epoch.
        let bound = Version(epoch: epoch + 1, counter: 0)
        return try unfinished.recording(
            records.map { ArcRecord($0.mark, epoch: $0.epoch, minVersion: bound) },
            handOffs: handOffs)
    }

    /// Returns the same topology under the next epoch, for a node whose version counter is running
    /// out.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` after the last epoch.
    public func renewed() throws(PlacementError) -> Topology {
        try renewed(handOffs: handOffs)
    }

    /// Returns the topology in which the arc around `mark` is cut there, with the same owner for
    /// both parts; nil if it is already cut there.
    ///
    /// - Throws: ``PlacementError`` if the mark is of another kind of ring, or a limit is
    ///   exceeded.
    public func split(at mark: ArcMark) throws(PlacementError) -> Topology? {
        guard layout.marks[layout.index(covering: mark)] != mark else { return nil }
        let owner = members[layout.owners[layout.index(covering: mark)]].id
        return try changing(overrides: overrides + [Override(mark, owner: owner)])
    }

    /// Returns the topology in which the arc with this mark has these replicas; nil if it already
    /// has them or no longer exists.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded.
    public func replicating(
        _ mark: ArcMark, on replicas: [NodeID]
    ) throws(PlacementError) -> Topology? {
        guard layout.marks[layout.index(covering: mark)] == mark else { return nil }
        var item = overrides.index(of: mark).map { overrides[$0] } ?? Override(mark)
        guard item.replicas != replicas else { return nil }
        item.replicas = replicas
        let isNeeded = item.owner != nil || !replicas.isEmpty
        let others = overrides.filter { $0.mark != mark }
        return try changing(overrides: isNeeded ? others + [item] : others)
    }

    /// Returns true if the member `id` keeps all its arcs in `after`, and all items there still
    /// count.
    ///
    /// Then other nodes' copies of them do, too.
    public func keepsAll(of id: NodeID, in after: Topology) -> Bool {
        guard let index = memberIndex(of: id), let later = after.memberIndex(of: id),
            members[index].incarnation == after.members[later].incarnation
        else { return false }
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

    /// Returns the members that lose arcs in `after`, or have restarted there, in ascending order.
    public func losers(to after: Topology) -> [NodeID] {
        let marks = ArcLayout.union(layout.marks, after.layout.marks)
        let owners = owners(of: marks, in: after)
        var isLoser = [Bool](repeating: false, count: members.count)
        for (place, former) in layout.indices(covering: marks).enumerated()
        where owners.before[place] != owners.after[place] {
            isLoser[layout.owners[former]] = true
        }
        return members.indices.filter { isLoser[$0] }.map { members[$0].id }.sorted()
    }

    /// Returns the owners of the arcs of `marks`, which must be in order, in both topologies.
    ///
    /// All are indices into the members of `after`; nil for one that is missing there or has
    /// restarted.
    private func owners(
        of marks: [ArcMark], in after: Topology
    ) -> (before: [Int?], after: [Int]) {
        let places = ArcLayout.indices(of: after.members)
        let successors = members.map { member in
            places[member.id].flatMap {
                after.members[$0].incarnation == member.incarnation ? $0 : nil
            }
        }
        return (
            layout.indices(covering: marks).map { successors[layout.owners[$0]] },
            after.layout.indices(covering: marks).map { after.layout.owners[$0] }
        )
    }

    /// Returns this topology with these hand-offs and records; neighbouring records that agree are
    /// merged.
    func recording(
        _ records: [ArcRecord], handOffs: [HandOff]
    ) throws(PlacementError) -> Topology {
        var next = try Topology(
            epoch: epoch, ring: ring, members: members, overrides: overrides,
            records: ArcRecord.compact(records, limit: Self.recordLimit), handOffs: handOffs,
            after: self)
        if !formerOwners.isEmpty { next.forgetFormerOwners() }
        return next
    }
}

extension ArcRecord {
    /// Merges neighbouring records that agree.
    ///
    /// If more than `limit` remain, it merges pairs of neighbours, and keeps the higher of their
    /// lowest versions.
    ///
    /// A lowest version that is too high is safe: an item that could be served becomes a miss.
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

    /// Merges each run of neighbours for which `belong` is true.
    private static func merged(
        _ records: [ArcRecord], _ belong: (ArcRecord, ArcRecord) -> Bool
    ) -> [ArcRecord] {
        var result: [ArcRecord] = []
        for record in records {
            guard let last = result.last, belong(last, record) else {
                result.append(record)
                continue
            }
            // On a ring a stretch has the mark of its end, under `range` that of its beginning.
            var joined = record
            if case .boundary = record.mark { joined.mark = last.mark }
            joined.epoch = max(last.epoch, record.epoch)
            joined.minVersion = max(last.minVersion, record.minVersion)
            result[result.count - 1] = joined
        }
        return result
    }
}
