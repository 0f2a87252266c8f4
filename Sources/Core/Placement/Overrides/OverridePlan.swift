// Computes the overrides that balance the cluster, given the load on each arc.
//
// A plan is a list of pieces, each with an owner and a load. The pieces are the arcs of the current
// table, cut at the ring points of the future members. Initially each piece is assigned to the
// member that has its data. Balancing reassigns some pieces, or parts of them. The plan then lists
// the overrides needed where the result differs from the ring.
public import Primitives

/// Computes a topology's overrides, either to preserve ownership when members change or to balance
/// load.
///
/// The result depends only on the topology, members and loads, so it is the same on every node.
/// Unless ``balance(_:)`` is called, the only arcs that move are those of members that can no
/// longer own keys.
public struct OverridePlan: Sendable {
    /// An arc that goes from one member to another.
    public struct Move: Equatable, Sendable {
        /// The arc that moves.
        public var arc: Arc
        /// The current owner.
        public var from: NodeID
        /// The future owner.
        public var to: NodeID
        /// The arc's load.
        public var load: UInt64
    }

    /// A part of the key space with a single owner.
    struct Piece: Marked {
        var mark: ArcMark
        /// The ring position just before the start of the piece; unused under range placement.
        var start: UInt64
        var load: UInt64
        /// The member that has the piece's data, or nil if that node is no longer a member.
        let origin: Int?
        var owner: Int
        /// The member that would own the piece without overrides.
        let home: Int
        /// True if the piece's mark is a ring point or range boundary, which needs no override.
        var isBase: Bool
    }

    /// The highest load counted for an arc, so that the sum over all arcs fits into 64 bits.
    static let loadLimit: UInt64 = 1 << 44

    /// The topology with the future members and the current overrides.
    let topology: Topology
    let ring: HashRing
    var pieces: [Piece]

    /// Creates a plan from `topology`.
    ///
    /// - Parameters:
    ///   - topology: The current topology.
    ///   - members: The future members, or nil if they do not change.
    ///   - splits: The future boundaries under `range`, or nil if they do not change.
    ///   - loads: The load of each arc of `topology`, in any unit. If nil, an arc's load is its
    ///     share of the ring, or 1 for a key range.
    ///   - cuts: Additional marks at which pieces must end.
    /// - Throws: ``PlacementError`` if the members do not form a valid table.
    /// - Precondition: There are as many loads as arcs.
    public init(
        _ topology: Topology, members: [Member]? = nil, splits: [[UInt8]]? = nil,
        loads: [UInt64]? = nil, cuts: [ArcMark] = []
    ) throws(PlacementError) {
        var settings = topology.ring
        settings.splits = splits ?? settings.splits
        let future = try Topology(
            epoch: topology.epoch, ring: settings, members: members ?? topology.members,
            overrides: topology.overrides, records: topology.records, after: topology)
        let (before, after) = (topology.layout, future.layout)
        precondition(
            loads.map { $0.count == before.marks.count } ?? true,
            "\(loads?.count ?? 0) loads given for \(before.marks.count) arcs")
        self.topology = future
        ring = after.ring
        let marks = ArcLayout.union(before.marks, after.marks, cuts.sorted())
        pieces = Self.pieces(marks, before, after, topology, future)
        share(loads, of: before)
    }

    /// True if an arc can be split at any position.
    var isDivisible: Bool { topology.placement.isDivisible }

    /// The load of every member, in the order of the new topology's members.
    public var loads: [UInt64] {
        var loads = [UInt64](repeating: 0, count: topology.members.count)
        for piece in pieces { loads[piece.owner] += piece.load }
        return loads
    }

    /// The arcs whose future owner does not have their data yet, in order.
    public var moves: [Move] {
        let sorted = pieces.sortedByMark()
        let marks = sorted.map(\.mark)
        return sorted.indices.compactMap { index in
            let piece = sorted[index]
            guard let origin = piece.origin, origin != piece.owner else { return nil }
            return Move(
                arc: ArcLayout.arc(index, of: marks), from: topology.members[origin].id,
                to: topology.members[piece.owner].id, load: piece.load)
        }
    }

    /// The total load of all arcs when each arc's load defaults to its length.
    public static let wholeRing: UInt64 = 1 << 48

    /// The smallest set of overrides that implements the plan.
    ///
    /// Arc replicas are left unchanged.
    public var overrides: [Override] {
        let sorted = pieces.sortedByMark()
        let hasAnyReplicas = topology.overrides.contains { !$0.replicas.isEmpty }
        return sorted.indices.compactMap { index in
            let piece = sorted[index]
            let place = hasAnyReplicas ? topology.overrides.index(of: piece.mark) : nil
            let present = place.map { topology.overrides[$0] }
            // Without an override, this piece would be absorbed by its neighbor or go to its ring
            // owner.
            let other = neighbour(of: index, in: sorted)
            let inherited = piece.isBase ? piece.home : other.owner
            let owner = piece.owner == inherited ? nil : topology.members[piece.owner].id
            let item = Override(piece.mark, owner: owner, replicas: present?.replicas ?? [])
            let keeps = present.map { !piece.isBase && hasReplicas(other.mark, besides: $0) }
            return owner != nil || !item.replicas.isEmpty || keeps == true ? item : nil
        }
    }
}

extension OverridePlan {
    /// Returns the piece that would absorb the piece at `index` if that piece's mark were removed.
    private func neighbour(of index: Int, in sorted: [Piece]) -> Piece {
        let step = topology.placement.hasRanges ? sorted.count - 1 : 1
        return sorted[(index + step) % sorted.count]
    }

    /// Returns true if the override at `mark` lists different replicas than `present`.
    private func hasReplicas(_ mark: ArcMark, besides present: Override) -> Bool {
        let index = topology.overrides.index(of: mark)
        return index.map { topology.overrides[$0].replicas != present.replicas } ?? false
    }

    /// Cuts the key space at `marks` and assigns each piece to its current owner.
    ///
    /// If that owner can no longer own keys, the piece goes to the next member on the ring.
    private static func pieces(
        _ marks: [ArcMark], _ before: ArcLayout, _ after: ArcLayout, _ topology: Topology,
        _ future: Topology
    ) -> [Piece] {
        let bases = ArcLayout.baseMarks(after.ring, future.ring)
        let successors = topology.members.map { future.memberIndex(of: $0.id) }
        let isOwner = future.members.map { $0.weight > 0 }
        let (past, next) = (before.indices(covering: marks), after.indices(covering: marks))
        let base = bases.indices(covering: marks)
        return marks.indices.map { index in
            let mark = marks[index]
            let origin = successors[before.owners[past[index]]]
            let heir = origin.flatMap { isOwner[$0] ? $0 : nil }
            return Piece(
                mark: mark, start: ArcLayout.start(index, of: marks), load: 0, origin: origin,
                owner: heir ?? after.owners[next[index]],
                home: after.baseOwner(mark, baseIndex: base[index]),
                isBase: bases[base[index]] == mark)
        }
    }

    /// Divides the load of each original arc among its pieces.
    ///
    /// On a hash ring, the load is divided by length. Key ranges have no length, so their load is
    /// divided evenly.
    private mutating func share(_ loads: [UInt64]?, of before: ArcLayout) {
        guard topology.placement.hasRanges else { return shareByLength(loads, of: before) }
        let arcs = pieces.map { before.index(covering: $0.mark) }
        var counts = [UInt64](repeating: 0, count: before.marks.count)
        for arc in arcs { counts[arc] += 1 }
        for (index, arc) in arcs.enumerated() {
            let load = loads.map { min($0[arc], Self.loadLimit) }
            pieces[index].load = load.map { $0 / counts[arc] } ?? 1
        }
    }

    private mutating func shareByLength(_ loads: [UInt64]?, of before: ArcLayout) {
        for index in pieces.indices {
            let length = pieces[index].length
            guard let loads else {
                pieces[index].load = UInt64(length >> Self.lengthShift)
                continue
            }
            let arc = before.index(covering: pieces[index].mark)
            let whole = ArcLayout.length(arc, of: before.marks)
            let load = UInt128(min(loads[arc], Self.loadLimit))
            pieces[index].load = UInt64(load * length / whole)
        }
    }

    /// The right shift that converts an arc's length to its default load, so that the whole ring
    /// has a load of 2^48.
    private static let lengthShift: UInt128 = 16
}

extension OverridePlan.Piece {
    /// The number of positions in the piece, 1 through 2^64; 1 for a range.
    var length: UInt128 {
        guard case .position(let end) = mark else { return 1 }
        return ArcLayout.length(after: start, through: end)
    }
}

extension ArcLayout {
    /// Returns the position just before the start of an arc; 0 for a range.
    static func start(_ index: Int, of marks: [ArcMark]) -> UInt64 {
        guard case .position(let start) = marks[index > 0 ? index - 1 : marks.count - 1]
        else { return 0 }
        return start
    }

    /// Returns the number of positions in an arc; 1 for a range.
    static func length(_ index: Int, of marks: [ArcMark]) -> UInt128 {
        guard case .position(let end) = marks[index] else { return 1 }
        return length(after: start(index, of: marks), through: end)
    }

    /// Returns the number of positions in an arc; if `start` equals `end`, the arc is the whole
    /// ring.
    static func length(after start: UInt64, through end: UInt64) -> UInt128 {
        start == end ? UInt128(1) << 64 : UInt128(end &- start)
    }
}

// MARK: Rebalancing

// Operations on plans and arcs that the rebalancer needs.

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
