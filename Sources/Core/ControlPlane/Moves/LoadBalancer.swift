// Load-based rebalancing. If many keys on one node are busy, and copies do not help because the
// keys are also written, some of that node's arcs move to less loaded nodes.
//
// Several rules prevent oscillation. Rebalancing starts only after 30 seconds of overload, and
// continues until the load is well below the starting threshold. The load is measured again after
// each plan. An arc neither returns to a recent owner nor moves often. Only a few keys move per
// minute, unless they carry a large part of the load.

import Placement
import Primitives

/// A leader's record of all nodes' load, which plans the hand-offs that even it out.
struct LoadBalancer: Sendable {
    /// A node is overloaded above this multiple of its fair share.
    ///
    /// It is the c of consistent hashing with bounded loads (Mirrokni, Thorup and Zadimoghaddam,
    /// SODA 2018).
    static let trigger = 1.25
    /// The time for which a node must stay overloaded before arcs are moved.
    static let overloadDuration: Duration = .seconds(30)
    /// The maximum share of the ring moved per minute; arcs with ten times the average load are
    /// exempt.
    static let budget = 0.02
    /// The time to wait after a hand-off, so that the nodes can measure their load again.
    static let pause: Duration = .seconds(4)
    /// Below this many operations per second in the cluster, no node counts as overloaded.
    static let leastOperations = 1_000.0
    /// Reports expire after this time; nodes report every two seconds.
    private static let reportLifetime: Duration = .seconds(7)
    /// The time after which a plan is dropped as outdated.
    private static let planLifetime: Duration = .seconds(60)
    /// The distance that a member's key share keeps from the limits in ``Rebalancing/trigger``, in
    /// percent of the fair share.
    ///
    /// It prevents rounding from triggering an ordinary rebalancing.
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
    /// The planned hand-offs that have not started, and the owners that the plan assumed.
    private var planned: [LoadBalancePlan.Move] = []
    private var plannedFor: (members: [Member], until: Instant) = ([], Instant(nanoseconds: .min))
    /// The amount of `budget` that each recent plan used, and when.
    private var spent: [(cost: Double, at: Instant)] = []

    mutating func note(_ report: HeatReport, from id: NodeID, at now: Instant) {
        entries.removeAll { $0.id == id }
        if entries.count >= Self.entryLimit { entries.removeFirst() }
        entries.append(Entry(id: id, report: report, at: now))
    }

    /// Records the moves in a command; all nodes do so, because any of them may become the leader.
    mutating func note(_ command: Command, epoch: UInt64, at now: Instant) {
        memory.note(command, epoch: epoch, at: now)
    }

    /// Returns the next hand-off that evens out the load; nil if it is even or not known yet.
    mutating func next(
        _ topology: Topology, at now: Instant, _ isReady: (NodeID) -> Bool = { _ in true }
    ) -> Command? {
        guard topology.handOffs.isEmpty else {
            calmAt = now.advanced(by: Self.pause)
            return nil
        }
        guard topology.placement.movesByLoad else { return nil }
        if let command = nextPlanned(topology, at: now, isReady) { return command }
        guard now >= calmAt, let reports = reports(topology, at: now) else { return nil }
        let total = reports.reduce(0.0) { $0 + Double($1.operations) }
        guard isDue(Self.worstRatio(topology, reports, total), at: now),
            let nodes = nodes(topology, reports, total, isReady)
        else { return nil }
        calmAt = now.advanced(by: Self.pause)
        memory.prune(at: now)
        spent.removeAll { now >= $0.at.advanced(by: .seconds(60)) }
        let rest = Self.budget - spent.reduce(0) { $0 + $1.cost }
        let plan = LoadBalancePlan(nodes, total: total, budget: rest, memory)
        if plan.cost > 0 { spent.append((plan.cost, now)) }
        planned = plan.moves
        plannedFor = (
            topology.members.filter { $0.weight > 0 }, now.advanced(by: Self.planLifetime)
        )
        return nextPlanned(topology, at: now, isReady)
    }

    /// Returns the plan's next hand-off, if it is still valid.
    private mutating func nextPlanned(
        _ topology: Topology, at now: Instant, _ isReady: (NodeID) -> Bool
    ) -> Command? {
        guard let move = planned.first else { return nil }
        planned.removeFirst()
        guard topology.members.filter({ $0.weight > 0 }) == plannedFor.members,
            now < plannedFor.until, isReady(move.from),
            isReady(move.to), staysEven(move, topology)
        else {
            planned = []
            return nil
        }
        return .beginHandOff(move.arcs, from: move.from, to: move.to, move.reason)
    }

    /// Returns true once a member has been overloaded for long enough.
    private mutating func isDue(_ ratio: Double, at now: Instant) -> Bool {
        // Start over after a long gap in the measurements.
        if now >= judgedAt.advanced(by: Self.overloadDuration) {
            (unevenSince, isMoving) = (nil, false)
        }
        judgedAt = now
        if ratio <= (isMoving ? LoadBalancePlan.goal : Self.trigger) {
            (unevenSince, isMoving) = (nil, false)
            return false
        }
        let since = unevenSince ?? now
        unevenSince = since
        isMoving = isMoving || now >= since.advanced(by: Self.overloadDuration)
        return isMoving
    }
}

// Matches the nodes' load reports with the arcs that they own.
extension LoadBalancer {
    /// Returns the busiest member's load as a multiple of its fair share; 0 if the total load is
    /// low.
    private static func worstRatio(
        _ topology: Topology, _ reports: [HeatReport], _ total: Double
    ) -> Double {
        guard total >= leastOperations else { return 0 }
        let weights = Double(topology.members.reduce(0) { $0 + $1.weight })
        return zip(topology.members, reports).map { member, report in
            Double(report.operations) * weights / (total * Double(max(member.weight, 1)))
        }.max() ?? 0
    }

    /// Returns each member's latest report, empty for weight 0; nil unless all owners reported
    /// recently.
    private func reports(_ topology: Topology, at now: Instant) -> [HeatReport]? {
        var reports: [HeatReport] = []
        for member in topology.members {
            guard member.weight > 0 else {
                reports.append(HeatReport(bootID: 0, operations: 0, arcs: []))
                continue
            }
            guard let entry = entries.first(where: { $0.id == member.id }),
                entry.report.bootID == member.bootID,
                now < entry.at.advanced(by: Self.reportLifetime)
            else { return nil }
            reports.append(entry.report)
        }
        return reports
    }

    /// Returns the members that own keys and are ready for a hand-off.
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

    /// Returns each member's arcs with their load.
    ///
    /// Load that a report does not attribute to an arc is divided among the unlisted arcs in
    /// proportion to their size.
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

    /// Returns the minimum and maximum share of the ring that a member may own.
    ///
    /// Outside this range, ordinary rebalancing would start and undo the moves made for load.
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
