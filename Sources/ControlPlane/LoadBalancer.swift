// Arcs that follow the load. Where many keys are asked for on one node, and copies do not help
// since they are written, too, some of its arcs go to nodes that have less to do.
//
// What keeps it calm: it begins only when somebody has had too much for half a minute; it ends
// below the bound at which it began; what was moved is judged by what was counted afterwards; an
// arc never comes back to where it was lately, nor moves often; and few keys move in a minute that
// do not take much load with them.

import Placement
import Primitives

/// A leader's record of all nodes' load, which plans the hand-offs that even it out.
struct LoadBalancer: Sendable {
    /// Somebody has more than this multiple of its fair share: c of consistent hashing with bounded
    /// loads (Mirrokni, Thorup and Zadimoghaddam, SODA 2018).
    static let trigger = 1.25
    /// The time for which it has to last.
    static let patience: Duration = .seconds(30)
    /// The part of the ring, and so of all bytes, that moves for it in a minute, at most; beside
    /// what takes ten times as large a part of all load with it.
    static let budget = 0.02
    /// After a hand-off, until nodes have counted anew.
    static let pause: Duration = .seconds(4)
    /// Operations a second of all nodes below which nobody has too much.
    static let leastOperations = 1_000.0
    /// A report that is older says nothing any more; nodes report every two seconds.
    private static let reportLife: Duration = .seconds(7)
    /// The time after which a plan is dropped: it goes by old counts.
    private static let planLife: Duration = .seconds(60)
    /// The distance that a node's part of the ring keeps from the bounds of
    /// ``Rebalancing/trigger``, in percent of its fair share: rounding must not carry it over.
    private static let margin = 0.5
    private static let entryLimit = 1_024

    private struct Entry: Sendable {
        let id: NodeID
        let report: HeatReport
        let at: Instant
    }

    private var entries: [Entry] = []
    private(set) var memory = RecentMoves()
    private var unevenSince: Instant?
    private var isMoving = false
    /// The time at which the nodes' loads were last compared.
    private var judgedAt = Instant(nanoseconds: 0)
    private var calmAt = Instant(nanoseconds: .min)
    /// Hand-offs that have yet to begin, and for which members they were planned.
    private var planned: [LoadBalancePlan.Move] = []
    private var plannedFor: (members: [Member], until: Instant) = ([], Instant(nanoseconds: .min))
    /// The parts of the budget that plans have used.
    private var spent: [(cost: Double, at: Instant)] = []

    mutating func note(_ report: HeatReport, from id: NodeID, at now: Instant) {
        entries.removeAll { $0.id == id }
        if entries.count >= Self.entryLimit { entries.removeFirst() }
        entries.append(Entry(id: id, report: report, at: now))
    }

    /// Remembers what the table of that epoch moves; every node does, should it come to lead.
    mutating func note(_ command: Command, epoch: UInt64, at now: Instant) {
        memory.note(command, epoch: epoch, at: now)
    }

    /// The next hand-off that evens the load out; nil where it is even, or nobody can tell yet.
    mutating func next(
        _ topology: Topology, at now: Instant, _ isReady: (NodeID) -> Bool = { _ in true }
    ) -> Command? {
        guard topology.handOffs.isEmpty else {
            calmAt = now.advanced(by: Self.pause)
            return nil
        }
        guard topology.ring.kind == .xxh3 else { return nil }
        if let command = nextPlanned(topology, at: now, isReady) { return command }
        guard now >= calmAt, let reports = reports(topology, at: now) else { return nil }
        let total = reports.reduce(0.0) { $0 + Double($1.operations) }
        guard isDue(Self.worstRatio(topology, reports, total), at: now),
            let nodes = nodes(topology, reports, total, isReady)
        else { return nil }
        calmAt = now.advanced(by: Self.pause)
        memory.forget(at: now)
        spent.removeAll { now >= $0.at.advanced(by: .seconds(60)) }
        let rest = Self.budget - spent.reduce(0) { $0 + $1.cost }
        let plan = LoadBalancePlan(nodes, total: total, budget: rest, memory)
        if plan.cost > 0 { spent.append((plan.cost, now)) }
        planned = plan.moves
        plannedFor = (topology.members, now.advanced(by: Self.planLife))
        return nextPlanned(topology, at: now, isReady)
    }

    /// The next hand-off of the plan, if it still fits.
    private mutating func nextPlanned(
        _ topology: Topology, at now: Instant, _ isReady: (NodeID) -> Bool
    ) -> Command? {
        guard let move = planned.first else { return nil }
        planned.removeFirst()
        guard topology.members == plannedFor.members, now < plannedFor.until, isReady(move.from),
            isReady(move.to), staysEven(move, topology)
        else {
            planned = []
            return nil
        }
        return .beginHandOff(move.arcs, from: move.from, to: move.to, move.reason)
    }

    /// Returns true once a member has had too much for long enough.
    private mutating func isDue(_ ratio: Double, at now: Instant) -> Bool {
        // Counts from before a long time without figures say nothing.
        if now >= judgedAt.advanced(by: Self.patience) { (unevenSince, isMoving) = (nil, false) }
        judgedAt = now
        if ratio <= (isMoving ? LoadBalancePlan.goal : Self.trigger) {
            (unevenSince, isMoving) = (nil, false)
            return false
        }
        let since = unevenSince ?? now
        unevenSince = since
        isMoving = isMoving || now >= since.advanced(by: Self.patience)
        return isMoving
    }
}

// The nodes' counts, matched with the arcs that they own.
extension LoadBalancer {
    /// Returns the load of the busiest member as a multiple of its fair share; 0 if all have little
    /// to do.
    private static func worstRatio(
        _ topology: Topology, _ reports: [HeatReport], _ total: Double
    ) -> Double {
        guard total >= leastOperations else { return 0 }
        let weights = Double(topology.members.reduce(0) { $0 + $1.weight })
        return zip(topology.members, reports).map { member, report in
            Double(report.operations) * weights / (total * Double(max(member.weight, 1)))
        }.max() ?? 0
    }

    /// Returns the last report of every member, in their order, with an empty one for those that
    /// own nothing; nil unless all others have reported lately.
    private func reports(_ topology: Topology, at now: Instant) -> [HeatReport]? {
        var reports: [HeatReport] = []
        for member in topology.members {
            guard member.weight > 0 else {
                reports.append(HeatReport(life: 0, operations: 0, arcs: []))
                continue
            }
            guard let entry = entries.first(where: { $0.id == member.id }),
                entry.report.life == member.incarnation,
                now < entry.at.advanced(by: Self.reportLife)
            else { return nil }
            reports.append(entry.report)
        }
        return reports
    }

    /// All that own keys and can take part in a hand-off.
    private func nodes(
        _ topology: Topology, _ reports: [HeatReport], _ total: Double,
        _ isReady: (NodeID) -> Bool
    ) -> [LoadBalancePlan.Node]? {
        guard let table = try? RoutingTable(topology, for: NodeID(0)) else { return nil }
        let pieces = pieces(table, reports)
        let weights = Double(topology.members.reduce(0) { $0 + $1.weight })
        return topology.members.indices.compactMap { index in
            let member = topology.members[index]
            guard member.weight > 0, isReady(member.id) else { return nil }
            let part = Double(member.weight) / weights
            return LoadBalancePlan.Node(
                id: member.id, load: Double(reports[index].operations), fair: part * total,
                share: pieces[index].reduce(0) { $0 + $1.arc.share },
                bounds: Self.bounds(part, margin: Self.margin),
                pieces: pieces[index].sorted { $0.density > $1.density })
        }
    }

    /// For each member the arcs that it owns, with what it has counted of them; what it has not
    /// listed shares the rest of its load.
    private func pieces(_ table: RoutingTable, _ reports: [HeatReport]) -> [[LoadBalancePlan.Piece]]
    {
        let counts = reports.map { report in
            Dictionary(report.arcs.map { ($0.mark, $0) }, uniquingKeysWith: { first, _ in first })
        }
        var pieces = [[LoadBalancePlan.Piece]](repeating: [], count: reports.count)
        var others = reports.map { (load: Double($0.operations), share: 0.0) }
        for index in 0..<table.arcCount {
            let (arc, owner) = (table.arc(index), table.owner(ofArc: index))
            if let count = counts[owner][arc.mark] {
                others[owner].load -= Double(count.operations)
                pieces[owner].append(
                    LoadBalancePlan.Piece(
                        arc: arc, load: Double(count.operations),
                        largestKey: Double(count.largestKey)))
            } else {
                others[owner].share += arc.share
                pieces[owner].append(LoadBalancePlan.Piece(arc: arc, load: -1, largestKey: 0))
            }
        }
        for (owner, rest) in others.enumerated() where rest.share > 0 {
            for index in pieces[owner].indices where pieces[owner][index].load < 0 {
                let part = pieces[owner][index].arc.share / rest.share
                pieces[owner][index].load = max(0, rest.load) * part
            }
        }
        return pieces
    }

    /// Between what a member's part of the ring has to stay, so that the ring's own balance does
    /// not undo what was moved.
    private static func bounds(_ part: Double, margin: Double = 0) -> ClosedRange<Double> {
        let least = (Double(Rebalancing.trigger.floorPercent) + margin) / 100
        let most = (Double(Rebalancing.trigger.capPercent) - margin) / 100
        return part * least...part * most
    }

    private func staysEven(_ move: LoadBalancePlan.Move, _ topology: Topology) -> Bool {
        guard let table = try? RoutingTable(topology, for: NodeID(0)),
            let giver = topology.memberIndex(of: move.from),
            let receiver = topology.memberIndex(of: move.to)
        else { return false }
        let share = move.arcs.reduce(0) { $0 + $1.share }
        let weights = Double(topology.members.reduce(0) { $0 + $1.weight })
        func bounds(_ index: Int) -> ClosedRange<Double> {
            Self.bounds(Double(topology.members[index].weight) / weights)
        }
        return table.shares[giver].share - share >= bounds(giver).lowerBound
            && table.shares[receiver].share + share <= bounds(receiver).upperBound
    }
}
