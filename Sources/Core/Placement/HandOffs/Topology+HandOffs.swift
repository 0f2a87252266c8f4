// The steps of a hand-off, each of which produces a new topology.
//
// A step returns nil if it no longer applies because another change came first. The caller can
// therefore safely repeat a request until the table shows the result.
public import Primitives

extension Topology {
    /// Returns the topology in which a hand-off of `arcs` has started.
    ///
    /// Returns nil if the source does not own all the arcs, if the target cannot own keys or is
    /// already the target of a hand-off, or if another hand-off overlaps the arcs.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded or epochs are exhausted.
    public func beginningHandOff(
        of arcs: [Arc], from source: NodeID, to target: NodeID
    ) throws(PlacementError) -> Topology? {
        guard let giver = memberIndex(of: source), let taker = memberIndex(of: target),
            giver != taker, members[taker].weight > 0, !arcs.isEmpty,
            !handOffs.contains(where: { $0.target == target })
        else { return nil }
        // Check only the hand-offs of arcs that the source owns, because no others can overlap.
        let busy = handOffs.filter { $0.owner == source }.flatMap(\.arcs)
        guard !arcs.contains(where: { arc in busy.contains { $0.overlaps(arc) } }) else {
            return nil
        }
        let next = HandOff(
            id: epoch + 1, arcs: arcs, from: members[giver], to: members[taker])
        guard allows(next, layout) else { return nil }
        return try inNextEpoch(handOffs: handOffs + [next])
    }

    /// Returns the topology in which the target of a hand-off owns the arcs and their items.
    ///
    /// Returns nil if ownership has already moved or the hand-off no longer exists.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded or epochs are exhausted.
    public func switchingHandOff(_ id: UInt64) throws(PlacementError) -> Topology? {
        guard let index = handOffs.firstIndex(where: { $0.id == id }),
            handOffs[index].phase == .copying, hasBackedUp(handOffs[index])
        else { return nil }
        return try switchingHandOff(at: index, restoring: nil)
    }

    func switchingHandOff(
        at index: Int, restoring former: PreviousOwner?
    ) throws(PlacementError) -> Topology {
        var switched = handOffs
        (switched[index].phase, switched[index].restored) = (.switched, former)
        let arcs = handOffs[index].arcs
        var plan = try OverridePlan(self, cuts: arcs.flatMap(\.marks))
        plan.give(arcs, to: handOffs[index].target)
        return try changing(overrides: plan.overrides, arrived: arcs, handOffs: switched)
    }

    /// Returns the topology with a completed hand-off removed, or nil if the hand-off does not
    /// exist or is still copying.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func endingHandOff(_ id: UInt64) throws(PlacementError) -> Topology? {
        let next = try dropping(id, in: .switched)
        let isQuick = handOffs.contains { $0.id == id && $0.restored != nil }
        return isQuick ? try next?.restoring(id, of: self) : next
    }

    /// Returns the topology with a hand-off aborted, or nil if the hand-off does not exist or its
    /// target already owns the arcs.
    ///
    /// - Throws: ``PlacementError/epochOutOfRange(epoch:limit:)`` if epochs are exhausted.
    public func abortingHandOff(_ id: UInt64) throws(PlacementError) -> Topology? {
        try dropping(id, in: .copying)
    }

    /// Ends a hand-off whose target will never receive the source's last writes.
    ///
    /// In the returned topology, the target owns the arcs but only their backed-up items are valid.
    /// Returns nil unless hand-off `id` is in the `switched` phase.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded or epochs are exhausted.
    public func startingEmpty(_ id: UInt64) throws(PlacementError) -> Topology? {
        guard handOffs.contains(where: { $0.id == id && $0.phase == .switched }) else { return nil }
        let updated = backupPieces.map { piece in
            guard piece.handOff?.id == id else { return piece.record.moved(to: piece.mark) }
            return record(of: piece, takenOverBy: members[piece.owner])
        }
        return try inNextEpoch(handOffs: handOffs.filter { $0.id != id })
            .recording(updated, handOffs: handOffs.filter { $0.id != id })
    }

    /// Returns the latest epoch in which any arc of the hand-off changed owner.
    ///
    /// Once the target has all the items, it may serve them as soon as its shards issue versions
    /// from this epoch or a later one.
    public func ownershipEpoch(of handOff: HandOff) -> UInt64 {
        handOff.arcs.flatMap { layout.indices(in: $0) }
            .map { records[records.index(covering: layout.marks[$0])].epoch }
            .max() ?? epoch
    }

    /// Returns the same topology with the next epoch and the given hand-offs.
    func inNextEpoch(handOffs: [HandOff]) throws(PlacementError) -> Topology {
        try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides,
            records: records, handOffs: handOffs, after: self)
    }

    /// Returns true if a hand-off can continue in this topology.
    ///
    /// Its target and the arcs' owner must not have restarted, and no arc may have moved elsewhere.
    func allows(_ handOff: HandOff, _ layout: ArcLayout) -> Bool {
        let source = members.firstIndex { $0.isSource(of: handOff) }
        let target = members.firstIndex { $0.isTarget(of: handOff) }
        let owner = handOff.phase == .copying ? source : target
        guard let owner, target != nil else { return false }
        return handOff.arcs.allSatisfy { arc in
            layout.indices(in: arc).allSatisfy { layout.owners[$0] == owner }
        }
    }

    private func dropping(
        _ id: UInt64, in phase: HandOff.Phase
    ) throws(PlacementError) -> Topology? {
        guard handOffs.contains(where: { $0.id == id && $0.phase == phase }) else { return nil }
        return try inNextEpoch(handOffs: handOffs.filter { $0.id != id })
    }
}

extension HandOff {
    /// The maximum number of arcs in one hand-off.
    public static let arcLimit = 4_096

    /// The owner of the arcs in the current phase.
    public var owner: NodeID { phase == .copying ? source : target }
}

extension Member {
    func isSource(of handOff: HandOff) -> Bool {
        id == handOff.source && bootID == handOff.sourceBootID
    }

    func isTarget(of handOff: HandOff) -> Bool {
        id == handOff.target && bootID == handOff.targetBootID
    }
}

extension OverridePlan {
    /// Assigns all pieces within `arcs` to `member`.
    ///
    /// No piece may straddle the end of one of those arcs.
    mutating func give(_ arcs: [Arc], to member: NodeID) {
        guard let owner = topology.memberIndex(of: member) else { return }
        let given = ArcSet(arcs, on: topology.placement)
        for index in pieces.indices where given.contains(pieces[index].mark) {
            pieces[index].owner = owner
        }
    }
}

extension ArcLayout {
    /// Returns the indices of all arcs that overlap `arc`.
    func indices(in arc: Arc) -> [Int] {
        var found = [index(covering: arc.mark)]
        switch arc {
        case .positions:
            // Walk backwards from the last overlapping arc to the start of `arc`.
            while found.count < marks.count {
                let next = found[found.count - 1]
                let previous = next > 0 ? next - 1 : marks.count - 1
                guard arc.contains(marks[previous]) else { break }
                found.append(previous)
            }
        case .keys:
            while let next = found.last, next + 1 < marks.count, arc.contains(marks[next + 1]) {
                found.append(next + 1)
            }
        }
        return found
    }
}
