// Plans that send keys to the members at which clients ask for them.
import Primitives

extension OverridePlan {
    /// Creates the plan of a cluster that follows its clients.
    ///
    /// Each piece goes to its home or, during a crossing, to its column's member. The pieces whose
    /// home is absent, draining or unknown are balanced among themselves.
    ///
    /// - Parameters:
    ///   - topology: The current topology.
    ///   - members: The future members, in which those that are draining have weight 0.
    ///   - trigger: The bounds within which pieces without a home stay where they are.
    ///   - goal: The bounds that those pieces are otherwise brought into.
    /// - Throws: ``PlacementError`` if the members do not form a valid table.
    public init(
        following topology: Topology, members: [Member], trigger: LoadBounds, goal: LoadBounds
    ) throws(PlacementError) {
        let grid = topology.crossing?.grid
        let ends =
            grid.map { (0..<$0.cellCount).map($0.end(ofCell:)) } ?? topology.homes.marks.map(\.last)
        try self.init(topology, members: members, cuts: ends.map { .position($0) })
        if let grid { gatherColumns(of: grid) } else { send(to: topology.homes, trigger, goal) }
    }

    private mutating func send(to homes: ClientHomes, _ trigger: LoadBounds, _ goal: LoadBounds) {
        let owners = ownerIndices
        var homed: [(piece: Int, load: UInt64)] = []
        for piece in pieces.indices {
            guard let home = homes.home(at: end(of: piece)).flatMap({ owners[$0] }) else {
                continue
            }
            homed.append((piece, pieces[piece].load))
            // Balancing neither counts nor moves a piece without load.
            (pieces[piece].owner, pieces[piece].load) = (home, 0)
        }
        if !isWithin(trigger) { balance(goal) }
        for (piece, load) in homed { pieces[piece].load = load }
    }

    /// Gives each column to its member.
    ///
    /// If that member cannot own keys, the column goes to the member that has most of it. That
    /// choice stays the same while the rest of the column arrives.
    private mutating func gatherColumns(of grid: CrossingGrid) {
        let (columns, owners) = (pieces.indices.map { grid.column(at: end(of: $0)) }, ownerIndices)
        var held = grid.columns.lanes.map { _ in topology.members.map { _ in UInt128(0) } }
        for (piece, column) in zip(pieces, columns) { held[column][piece.owner] += piece.length }
        let targets = zip(grid.columns.lanes, held).map { lane, held in
            owners[lane.member] ?? held.indices.reduce(0) { held[$1] > held[$0] ? $1 : $0 }
        }
        for (piece, column) in columns.enumerated() { pieces[piece].owner = targets[column] }
    }

    /// The indices of the members that can own keys.
    private var ownerIndices: [NodeID: Int] {
        ArcLayout.indices(of: topology.members).filter { topology.members[$0.value].weight > 0 }
    }

    private func end(of piece: Int) -> UInt64 {
        ArcLayout.position(of: pieces[piece].mark, topology.ring)
    }
}
