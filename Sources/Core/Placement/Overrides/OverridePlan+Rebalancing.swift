// Operations on plans and arcs that the rebalancer needs.
public import Primitives

extension OverridePlan {
    /// Assigns every piece to the member that would own it without overrides.
    public mutating func returnHome() {
        for index in pieces.indices { pieces[index].owner = pieces[index].home }
    }

    /// Plans the return of arcs to the members that owned them before they were lost.
    ///
    /// Only those members can still have the arcs' items. `members` are the future members.
    public init(returning topology: Topology, members: [Member]) throws(PlacementError) {
        let cuts = topology.previousOwners.flatMap { $0.holdings.flatMap(\.arc.marks) }
        try self.init(topology, members: members, cuts: cuts.sorted().uniqued())
        for former in topology.previousOwners {
            guard let owner = self.topology.memberIndex(of: former.id),
                self.topology.members[owner].weight > 0
            else { continue }
            for index in pieces.indices where topology.mayReturn(pieces[index].mark, to: former) {
                pieces[index].owner = owner
            }
        }
    }

    /// Returns true if every member's planned load is within `bounds`.
    public func isWithin(_ bounds: LoadBounds) -> Bool {
        let accounts = LoadLedger(members: topology.members, loads: loads, bounds)
        return accounts.aboveCap.isEmpty && accounts.belowFloor.isEmpty
    }
}

extension Arc {
    /// The arc's share of the ring, from 0 to 1; always 0 for a key range, which has no meaningful
    /// length.
    public var share: Double {
        guard case .positions(let before, let last) = self else { return 0 }
        return before == last ? 1 : Double(last &- before) / 0x1p64
    }

    /// Returns the first `share` (0 to 1) of the arc, or the whole arc if it is a key range.
    public func first(_ share: Double) -> Arc {
        guard case .positions(let before, let last) = self, share < 1 else { return self }
        let length = before == last ? 0x1p64 : Double(last &- before)
        let end = before &+ UInt64(max(length * max(share, 0), 1))
        return end == last ? self : .positions(after: before, through: end)
    }

    /// Returns what remains after removing `part` from the start of the arc, or nil if nothing
    /// remains.
    public func rest(after part: Arc) -> Arc? {
        guard part != self, case .positions(_, let last) = self,
            case .positions(_, let end) = part
        else { return nil }
        return .positions(after: end, through: last)
    }

    /// Joins this arc with `next`, or returns nil if they are not adjacent or this arc is the whole
    /// ring.
    public func joined(with next: Arc) -> Arc? {
        guard case .positions(let before, let middle) = self,
            case .positions(middle, let last) = next, before != last
        else { return nil }
        return .positions(after: before, through: last)
    }
}

extension Topology {
    /// Returns true if a member owns any arc.
    public func owns(_ id: NodeID) -> Bool {
        memberIndex(of: id).map(layout.owners.contains) ?? false
    }
}
