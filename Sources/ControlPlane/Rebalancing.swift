// Plans the hand-offs that a cluster needs, and chooses the next.
//
// The plan is worked out anew after each hand-off, from the table and what persons want; nothing is
// remembered. It begins with every arc where its items are. What draining members own goes to who
// follows on the ring; then as little moves as brings everybody near its fair share. So a newcomer
// gets its part, and nothing moves between the others. Ranges are weighed by the items in them, and
// move whole.

public import Placement
public import Primitives

/// The transfers that bring every member its fair share, and their reasons.
public struct Rebalancing: Equatable, Sendable {
    /// All that one member should give to another.
    public struct Transfer: Equatable, Sendable {
        /// The member that has the items.
        public var from: NodeID
        /// The member that should have them.
        public var to: NodeID
        /// The arcs, in order.
        public var arcs: [Arc]
        /// The part of the ring that each of them is.
        fileprivate var shares: [Double]
        /// Their part of the ring, 0 through 1; under `range`, of all items.
        public var share: Double
        /// True if it empties a member that is to own nothing.
        public var isDrain: Bool
    }

    /// Nothing moves while everybody is this near to its fair share.
    static let trigger = LoadBounds.even
    /// The bounds that a rebalancing goes on to once it has begun: rounding, or the next cut, must
    /// not begin it again.
    static let goal = LoadBounds(capPercent: 103, floorPercent: 97)
    /// With more overrides arcs go home first, where the ring has them: every node keeps the table.
    static let overrideLimit = Topology.overrideLimit / 2
    /// A transfer below this part of what another one would move at once is a sliver beside it.
    private static let sliver = 0.05

    /// The transfers, the most urgent first; none if all is as it should be.
    public let transfers: [Transfer]
    private let handOffs: [HandOff]

    /// Works out what `topology` lacks, by what persons want.
    ///
    /// - Parameters:
    ///   - topology: The cluster as it is.
    ///   - operatorOverrides: Operators' wishes.
    ///   - counts: The items in each range; without them only arcs of draining members move.
    public init(
        _ topology: Topology, _ operatorOverrides: OperatorOverrides = OperatorOverrides(),
        counts: [RangeCount] = []
    ) {
        handOffs = topology.handOffs
        let draining = topology.members.filter {
            operatorOverrides.isDraining($0.id, life: $0.incarnation)
                || operatorOverrides.weight(of: $0.id) == 0
        }.map(\.id)
        var transfers: [Transfer] = []
        let (moves, whole) = Self.moves(topology, draining, counts)
        for move in moves {
            let share = Double(move.load) / Double(whole)
            guard
                let index = transfers.firstIndex(where: { $0.from == move.from && $0.to == move.to }
                )
            else {
                transfers.append(
                    Transfer(
                        from: move.from, to: move.to, arcs: [move.arc], shares: [share],
                        share: share,
                        isDrain: draining.contains(move.from)))
                continue
            }
            transfers[index].share += share
            let last = transfers[index].arcs.count - 1
            if let joined = transfers[index].arcs[last].joined(with: move.arc) {
                transfers[index].arcs[last] = joined
                transfers[index].shares[last] += share
            } else {
                transfers[index].arcs.append(move.arc)
                transfers[index].shares.append(share)
            }
        }
        self.transfers = transfers.sorted { one, other in
            guard one.isDrain == other.isDrain else { return one.isDrain }
            guard one.share == other.share else { return one.share > other.share }
            return (one.from, one.to) < (other.from, other.to)
        }
    }

    /// True if everything is at its place.
    public var isDone: Bool { transfers.isEmpty }

    /// The part of the ring that has yet to move.
    public var share: Double { transfers.reduce(0) { $0 + $1.share } }

    /// The next hand-off, which can begin at once.
    ///
    /// Each member gives in one hand-off at a time and takes in one.
    ///
    /// - Parameters:
    ///   - part: The part of the ring that it moves, at most.
    ///   - drainsOnly: True if only members that are to own nothing give something away.
    ///   - lastFailure: Ranks the last failure between the first and the second; 0 for none. The
    ///     lower it is, the sooner comes the next.
    ///   - isReady: True if a member can take part in one.
    /// - Returns: The command that begins it; nil where none can begin now.
    func next(
        part: Double, drainsOnly: Bool = false,
        after lastFailure: (NodeID, NodeID) -> Int = { _, _ in 0 }, _ isReady: (NodeID) -> Bool
    ) -> Command? {
        let ready = transfers.filter {
            ($0.isDrain || !drainsOnly) && isReady($0.from) && isReady($0.to)
        }
        let free = Self.withoutSlivers(ready, part: part).filter { transfer in
            !handOffs.contains { $0.source == transfer.from || $0.target == transfer.to }
        }
        // Of those that failed equally late the first: it is the most urgent.
        let next = free.min {
            lastFailure($0.from, $0.to) < lastFailure($1.from, $1.to)
        }
        return next.map { transfer in
            .beginHandOff(
                Self.first(part, of: transfer), from: transfer.from, to: transfer.to,
                transfer.isDrain ? .drain : .balance)
        }
    }

    /// Leaves out each transfer that is a sliver beside a more urgent one of the same source.
    ///
    /// Every plan may have new slivers, by rounding. A large transfer that has failed once would
    /// stand behind them for thousands of hand-offs. If it keeps failing they still get their turn:
    /// its target is paused after each failure.
    private static func withoutSlivers(_ transfers: [Transfer], part: Double) -> [Transfer] {
        var largest: [NodeID: Double] = [:]
        return transfers.filter { transfer in
            let before = largest[transfer.from] ?? 0
            largest[transfer.from] = max(before, transfer.share)
            return transfer.share >= min(before, part) * sliver
        }
    }

    /// Returns the moves that are needed, and the sum of all arcs' counts.
    private static func moves(
        _ topology: Topology, _ draining: [NodeID], _ counts: [RangeCount]
    ) -> (moves: [OverridePlan.Move], whole: UInt64) {
        var members = topology.members
        for index in members.indices where draining.contains(members[index].id) {
            members[index].weight = 0
        }
        // If nobody would be left to own anything, everybody keeps what it has.
        let loads = topology.loads(of: counts)
        guard var plan = try? OverridePlan(topology, members: members, loads: loads) else {
            return ([], 1)
        }
        guard topology.ring.kind != .range else {
            if loads != nil && !plan.isWithin(RangeArrangement.bounds) {
                plan.balance(RangeArrangement.bounds)
            }
            return (plan.moves, max(1, plan.loads.reduce(0, +)))
        }
        let isCrowded = topology.overrides.count > overrideLimit
        if topology.ring.kind == .ketama || isCrowded { plan.returnHome() }
        if !plan.isWithin(trigger) { plan.balance(goal) }
        return (plan.moves, OverridePlan.wholeRing)
    }

    /// Keys that bound the ranges of one hand-off may take so much: it is one entry of Raft's log,
    /// which has room for twice that.
    private static let handOffBytes = 512 << 10

    /// The first of the arcs, up to that part of the ring.
    private static func first(_ share: Double, of transfer: Transfer) -> [Arc] {
        var (rest, part, bytes) = (share, [Arc](), 0)
        for (arc, own) in zip(transfer.arcs, transfer.shares)
        where rest > 0 && part.count < HandOff.arcLimit && bytes < handOffBytes {
            bytes += arc.keyBytes
            guard own > rest else {
                part.append(arc)
                rest -= own
                continue
            }
            // One that does not fit is cut, unless most of what may move does without: with slivers
            // alone it would take hundreds of hand-offs. A range goes whole, by itself.
            if case .keys = arc, !part.isEmpty { return part }
            return part.isEmpty || rest > share / 2 ? part + [arc.first(rest / own)] : part
        }
        return part
    }
}

extension Topology {
    /// The topology as it would be with the weights that persons want, owners as they are; itself
    /// where that makes no table.
    ///
    /// Members that are to own nothing keep theirs.
    public func weighed(_ operatorOverrides: OperatorOverrides) -> Topology {
        var members = members
        for index in members.indices {
            let wanted = operatorOverrides.weight(of: members[index].id) ?? members[index].weight
            if wanted > 0 { members[index].weight = wanted }
        }
        guard members != self.members, let plan = try? OverridePlan(self, members: members) else {
            return self
        }
        return (try? changing(members: members, overrides: plan.overrides)) ?? self
    }
}
