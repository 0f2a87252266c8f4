// Plans the arc moves that even out the load. One plan covers all nodes, so a node with three times
// its fair load can shed arcs to several others without waiting for new reports.
//
// Busy arcs go to the least loaded nodes, and an arc that is too busy for any node is split. Each
// node must keep its share of the keys, or ordinary rebalancing would undo the moves. So if a node
// would own too few or too many keys, lightly loaded arcs first move in the opposite direction.

import Placement
import Primitives

/// Hand-offs that bring every node near its fair share of the load.
struct LoadBalancePlan {
    /// One hand-off.
    struct Move: Equatable, Sendable {
        var arcs: [Arc]
        var from: NodeID
        var to: NodeID
        var reason: HandOffReason
    }

    /// A section of the ring and its load, in operations per second.
    struct Piece {
        var arc: Arc
        var load: Double
        /// The load on the piece's hottest key.
        var largestKey: Double

        /// The load per unit of ring length.
        var density: Double { load / max(arc.share, .leastNormalMagnitude) }
    }

    /// A member that can take part in hand-offs.
    struct Node {
        let id: NodeID
        var load: Double
        let fair: Double
        /// The node's share of the ring, and the bounds that it must stay within.
        var share: Double
        let bounds: ClosedRange<Double>
        /// The node's arcs, sorted by load per unit of ring length, highest first.
        var pieces: [Piece]

        var ratio: Double { load / fair }
    }

    /// The target: no node has more than this multiple of its fair share.
    static let goal = 1.15
    /// The load, as a multiple of the fair share, that a receiving node may reach in the second
    /// planning pass.
    ///
    /// A second pass is needed because in a large cluster each node can take little load before it
    /// reaches its fair share.
    private static let brim = 1.1
    /// The smallest load worth moving, as a fraction of the receiver's fair load.
    private static let least = 0.05
    /// An arc counts as busy if its load per unit of ring length is at least this multiple of the
    /// average.
    private static let busy = 2.0
    /// The maximum number of hand-offs per plan, after which the load is measured again.
    private static let limit = 24

    /// The hand-offs, to be made in this order.
    private(set) var moves: [Move] = []
    /// The share of the ring that the moves count against ``LoadBalancer/budget``.
    private(set) var cost = 0.0

    private var nodes: [Node]
    private let budget: Double
    private let total: Double
    private let memory: RecentMoves

    /// Computes a plan.
    ///
    /// - Parameters:
    /// - nodes: The members that can take part.
    /// - total: The load of all nodes, in operations per second.
    /// - budget: See ``LoadBalancer/budget``.
    /// - memory: Recent moves.
    init(_ nodes: [Node], total: Double, budget: Double, _ memory: RecentMoves) {
        (self.nodes, self.total, self.budget, self.memory) = (nodes, total, budget, memory)
        for level in [1, Self.brim] {
            for giver in order.reversed() where self.nodes[giver].ratio > Self.goal {
                for receiver in order where receiver != giver { exchange(giver, receiver, level) }
            }
        }
    }

    /// The nodes' indices, sorted by load relative to weight, lowest first.
    private var order: [Int] {
        nodes.indices.sorted { (nodes[$0].ratio, nodes[$0].id) < (nodes[$1].ratio, nodes[$1].id) }
    }

    /// Moves load from one node to another until either has `level` times its fair share.
    private mutating func exchange(_ giver: Int, _ receiver: Int, _ level: Double) {
        let (from, to) = (nodes[giver], nodes[receiver])
        let gap = min(from.load - level * from.fair, level * to.fair - to.load)
        let least = Self.least * to.fair
        guard gap >= least, moves.count + 2 <= Self.limit else { return }
        // The share of the ring that can move before either node leaves its bounds. If this is
        // negative, a node is already out of bounds and the exchange corrects that.
        let room = min(from.share - from.bounds.lowerBound, to.bounds.upperBound - to.share)
        let swap = max(
            0, min(from.bounds.upperBound - from.share, to.share - to.bounds.lowerBound))
        let busy = busiest(gap, room + swap, of: from, for: to)
        let idle = idlest(busy.share - room, of: to, for: from)
        guard let idle, busy.load - idle.load >= least else { return }
        // A move does not count against the budget if its share of the load is at least ten times
        // its share of the keys.
        let price = max(0, busy.share + idle.share - 0.1 * (busy.load - idle.load) / total)
        guard cost + price <= budget else { return }
        cost += price
        if !idle.taken.isEmpty {
            moves.append(Move(arcs: idle.arcs, from: to.id, to: from.id, reason: .exchange))
        }
        let percent = Int((100 * from.ratio).rounded())
        moves.append(
            Move(arcs: busy.arcs, from: from.id, to: to.id, reason: .load(percent: percent)))
        nodes[giver].take(idle, instead: busy)
        nodes[receiver].take(busy, instead: idle)
    }

    /// Returns the busiest pieces that add up to `load` and cover at most `room` of the ring.
    private func busiest(_ load: Double, _ room: Double, of node: Node, for other: Node) -> Part {
        var part = Part()
        for piece in node.pieces {
            let fraction = min(
                1, (load - part.load) / max(piece.load, 1), (room - part.share) / piece.arc.share)
            let isWorthIt =
                piece.density >= Self.busy * total
                && fraction * piece.load >= 0.1 * Self.least * other.fair
            guard isWorthIt, memory.allows(piece.arc, to: other.id) else {
                part.left.append(piece)
                continue
            }
            // Do not split a piece that is dominated by a few keys, because the load of each part
            // would be unpredictable.
            let isDivisible = piece.largestKey <= 0.5 * fraction * piece.load
            part.add(piece, fraction < 1 && !isDivisible ? 0 : fraction)
        }
        return part
    }

    /// Returns the coldest pieces that add up to `share` of the ring; nil if there are too few.
    private func idlest(_ share: Double, of node: Node, for other: Node) -> Part? {
        var part = Part()
        for piece in node.pieces.reversed() {
            let fraction = min(1, max(0, share - part.share) / piece.arc.share)
            let isFree = fraction > 0 && memory.allows(piece.arc, to: other.id)
            part.add(piece, isFree ? fraction : 0)
        }
        part.left.reverse()
        return part.share >= share - 1e-9 ? part : nil
    }
}

extension LoadBalancePlan {
    /// A division of a node's ring sections into those that move and those that stay.
    fileprivate struct Part {
        var taken: [Piece] = []
        var left: [Piece] = []
        var (load, share) = (0.0, 0.0)

        var arcs: [Arc] { taken.map(\.arc) }

        /// Adds the first `fraction` of a piece to the pieces that move.
        mutating func add(_ piece: Piece, _ fraction: Double) {
            guard fraction > 0 else { return left.append(piece) }
            var first = piece
            first.arc = piece.arc.first(fraction)
            if let rest = piece.arc.rest(after: first.arc) {
                first.load *= fraction
                var other = piece
                (other.arc, other.load) = (rest, piece.load - first.load)
                left.append(other)
            }
            taken.append(first)
            load += first.load
            share += first.arc.share
        }
    }
}

extension LoadBalancePlan.Node {
    /// Updates the node after it gives away `other` and receives `part`.
    ///
    /// The received pieces are not moved again in this plan.
    fileprivate mutating func take(
        _ part: LoadBalancePlan.Part, instead other: LoadBalancePlan.Part
    ) {
        pieces = other.left
        load += part.load - other.load
        share += part.share - other.share
    }
}
