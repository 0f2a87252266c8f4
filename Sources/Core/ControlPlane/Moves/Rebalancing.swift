// Plans the hand-offs that a cluster needs, and chooses the next one.
//
// The plan is recomputed after each hand-off, from only the routing table and the operators'
// overrides. It starts with every arc at its current owner. Arcs of draining members go to their
// successors on the ring. The plan then moves as little as possible to bring every member near its
// fair share. So a new member gets its share, and nothing moves between the other members. Ranges
// are weighted by their item counts, and are never split by a move. If the cluster follows its
// clients, each arc goes to its home, and only the arcs without one are balanced. Before all that,
// a member that was lost and is back gets its own arcs, because it still has their items.

public import Placement
public import Primitives

/// The transfers that bring every member its fair share, and their reasons.
public struct Rebalancing: Equatable, Sendable {
    /// All the arcs that one member should give to another.
    public struct Transfer: Equatable, Sendable {
        /// The member that has the items.
        public var from: NodeID
        /// The member that should have them.
        public var to: NodeID
        /// The arcs, in order.
        public var arcs: [Arc]
        /// Each arc's share of the ring.
        fileprivate var shares: [Double]
        /// The arcs' total share of the ring, from 0 to 1, or their share of all items under
        /// `range` placement.
        public var share: Double
        /// True if the source is being drained.
        public var isDrain: Bool
    }

    /// Nothing moves while every member is within these bounds of its fair share.
    static let trigger = LoadBounds.even
    /// The bounds that a rebalancing aims for, which are tighter than `trigger` so that rounding or
    /// a split does not start another rebalancing.
    static let goal = LoadBounds(capPercent: 103, floorPercent: 97)
    /// If there are more placement overrides than this, arcs first return to their default owners,
    /// to keep the routing table small.
    static let overrideLimit = Topology.overrideLimit / 2
    /// A transfer is postponed if it is smaller than this fraction of a more urgent hand-off from
    /// the same source.
    private static let sliver = 0.05

    /// The transfers, most urgent first; empty if the cluster is balanced.
    public let transfers: [Transfer]
    private let handOffs: [HandOff]
    /// The members that may still have their items, whose arcs go back in as few steps as possible.
    private let returning: [NodeID]
    /// The reason for transfers that drain no member.
    private let reason: HandOffReason

    /// Computes the transfers that `topology` needs.
    ///
    /// - Parameters:
    /// - topology: The current table.
    /// - operatorOverrides: The operators' overrides.
    /// - counts: The items in each range; without them, only ranges of draining members move.
    public init(
        _ topology: Topology, _ operatorOverrides: OperatorOverrides = OperatorOverrides(),
        counts: [RangeCount] = []
    ) {
        handOffs = topology.handOffs
        returning = topology.previousOwners.map(\.id)
        reason = topology.placement.followsClients ? .clients : .balance
        let draining = topology.members.filter {
            operatorOverrides.isDraining($0.id, bootID: $0.bootID)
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

    /// True if nothing needs to move.
    public var isDone: Bool { transfers.isEmpty }

    /// The part of the ring that has yet to move.
    public var share: Double { transfers.reduce(0) { $0 + $1.share } }

    /// Returns the next hand-off that can start now.
    ///
    /// Each member is the source of at most one hand-off at a time, and the target of at most one.
    ///
    /// - Parameters:
    /// - part: The maximum share of the ring to move.
    /// - drainsOnly: True if only draining members may be sources.
    /// - postponesBalancing: True if arcs may only leave draining members or go to returning ones.
    /// - lastFailure: Ranks the last failure of a source and target; lower ranks go first.
    /// - isReady: Returns true if a member can take part in a hand-off.
    /// - Returns: The command that starts the hand-off; nil if none can start now.
    func next(
        part: Double, drainsOnly: Bool = false, postponesBalancing: Bool = false,
        after lastFailure: (NodeID, NodeID) -> Int = { _, _ in 0 }, _ isReady: (NodeID) -> Bool
    ) -> Command? {
        let ready = transfers.filter {
            let isDue = !drainsOnly && (!postponesBalancing || returning.contains($0.to))
            return ($0.isDrain || isDue) && isReady($0.from) && isReady($0.to)
        }
        let free = Self.withoutSlivers(ready, part: part).filter { transfer in
            !handOffs.contains { $0.source == transfer.from || $0.target == transfer.to }
        }
        // On a tie, `min` returns the first transfer, which is the most urgent.
        let next = free.min {
            lastFailure($0.from, $0.to) < lastFailure($1.from, $1.to)
        }
        return next.map { transfer in
            .beginHandOff(
                Self.first(returning.contains(transfer.to) ? 1 : part, of: transfer),
                from: transfer.from, to: transfer.to,
                transfer.isDrain ? .drain : reason)
        }
    }

    /// Drops tiny transfers whose source also has a much larger, more urgent transfer.
    ///
    /// Rounding can add tiny transfers to every plan, so a large transfer that failed once could
    /// wait behind thousands of them. If the large transfer keeps failing, the tiny ones still run
    /// during its backoff.
    private static func withoutSlivers(_ transfers: [Transfer], part: Double) -> [Transfer] {
        var largest: [NodeID: Double] = [:]
        return transfers.filter { transfer in
            let before = largest[transfer.from] ?? 0
            largest[transfer.from] = max(before, transfer.share)
            return transfer.share >= min(before, part) * sliver
        }
    }

    /// Returns the moves that are needed, and the total size of all arcs, in ring units or items.
    private static func moves(
        _ topology: Topology, _ draining: [NodeID], _ counts: [RangeCount]
    ) -> (moves: [OverridePlan.Move], whole: UInt64) {
        var members = topology.members
        for index in members.indices where draining.contains(members[index].id) {
            members[index].weight = 0
        }
        // Ranges move only whole, and a crossing moves its cells in its own order.
        if !topology.previousOwners.isEmpty, !topology.placement.hasRanges,
            topology.crossing == nil,
            let moves = (try? OverridePlan(returning: topology, members: members))?.moves,
            moves.contains(where: { !draining.contains($0.from) })
        {
            return (moves, OverridePlan.wholeRing)
        }
        // Planning fails if every owner is draining, in which case nothing moves.
        guard !topology.placement.followsClients else {
            let plan = try? OverridePlan(
                following: topology, members: members, trigger: trigger, goal: goal)
            return (plan?.moves ?? [], OverridePlan.wholeRing)
        }
        let loads = topology.loads(of: counts)
        guard var plan = try? OverridePlan(topology, members: members, loads: loads) else {
            return ([], 1)
        }
        guard !topology.placement.hasRanges else {
            if loads != nil && !plan.isWithin(RangeArrangement.bounds) {
                plan.balance(RangeArrangement.bounds)
            }
            return (plan.moves, max(1, plan.loads.reduce(0, +)))
        }
        let isCrowded = topology.overrides.count > overrideLimit
        if topology.placement.clientsComputeOwners || isCrowded { plan.returnHome() }
        if !plan.isWithin(trigger) { plan.balance(goal) }
        return (plan.moves, OverridePlan.wholeRing)
    }

    /// The maximum total size of the range boundary keys in one hand-off, which is half the maximum
    /// size of a log entry.
    private static let handOffBytes = 512 << 10

    /// Returns a transfer's first arcs, up to `share` of the ring.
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
            // Split an arc that does not fit, unless half of `share` is already used, because
            // moving only whole arcs could take hundreds of hand-offs. A key range is never split,
            // so an oversized range gets a hand-off of its own.
            if case .keys = arc, !part.isEmpty { return part }
            return part.isEmpty || rest > share / 2 ? part + [arc.first(rest / own)] : part
        }
        return part
    }
}

extension Topology {
    /// Returns the topology with the operators' weights applied and no arcs moved, or `self` if the
    /// result would be invalid.
    ///
    /// A weight override of 0 is not applied.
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
