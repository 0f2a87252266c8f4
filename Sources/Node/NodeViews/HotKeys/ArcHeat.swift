// Hot arc detection. Each owner evaluates its own arcs, using the traffic that all nodes served for
// them.
internal import Coherence
internal import HotKeys
package import Placement
package import Primitives

/// Tracks the load on a node's arcs and decides which of them need replicas.
package struct ArcHeat: Sendable {
    /// A request to change an arc's replicas.
    package struct Change: Equatable, Sendable {
        package var mark: ArcMark
        package var replicas: [NodeID]
        /// The measurements that led to the decision, as human-readable text.
        package var reason: String
    }

    /// A report from an event loop, with the total time covered by all of that loop's reports in
    /// the same merge.
    package struct Report: Sendable {
        var counts: LoopReport
        var nanoseconds: Int64

        init(_ counts: LoopReport, nanoseconds: Int64) {
            self.counts = counts
            self.nanoseconds = nanoseconds
        }

        /// The factor that converts a count to a per-second rate.
        var perSecond: Double { 1e9 / Double(max(nanoseconds, 1)) }
    }

    private struct Counts: Sendable {
        var reads = 0.0
        var copiedReads = 0.0
        var writes = 0.0
    }

    private var policy = ArcPolicy<ArcMark>()
    private var census = ArcCensus()
    /// The load report for the leader, or nil if the last call to `step` did not complete one.
    private(set) var counted: ArcCensus.Count?

    /// Evaluates one sub-window.
    ///
    /// - Parameters:
    ///   - own: The reports from this node's event loops.
    ///   - reports: The reports from other nodes.
    ///   - judged: The cluster-wide traffic of this node's keys, with the totals of all nodes.
    ///   - hot: The keys that are copied individually.
    ///   - table: The routing table.
    /// - Returns: The change to request from the leader, if one is due.
    mutating func step(
        _ own: [Report], _ reports: [CoherenceMessage.Heat], _ judged: HotKeyWindow.Summary,
        hot: [PromotionPolicy.Tracked], _ table: RoutingTable
    ) -> Change? {
        counted = nil
        guard let index = table.ownIndex, table.placement.replicatesArcs else { return nil }
        let loads = loads(own, reports, judged, hot, table)
        counted = census.add(loads, own)
        let nodes = table.topology.members.count { $0.weight > 0 }
        guard
            let decision = policy.step(
                loads, total: judged.total.operations, nodes: nodes, at: judged.end)
        else { return nil }
        let holders = Rendezvous.holders(
            of: decision.mark.hash, count: decision.copies - 1, in: table.topology, owner: index)
        let members = table.topology.members
        // List members of weight 0 last, so that they are dropped first if there are too many
        // replicas.
        let ordered =
            holders.filter { members[$0].weight > 0 } + holders.filter { members[$0].weight == 0 }
        let replicas = decision.copies > 1 ? ordered.prefix(Override.replicaLimit).sorted() : []
        return Change(
            mark: decision.mark, replicas: replicas.map { members[$0].id },
            reason: decision.reason)
    }

    /// Returns the reads that this node served from copies of other nodes' arcs, grouped by owner.
    static func answered(
        _ loops: [LoopReport], _ table: RoutingTable
    ) -> [Int: [CoherenceMessage.Heat.Arc]] {
        var arcs: [Int: [CoherenceMessage.Heat.Arc]] = [:]
        for arc in table.replicatedArcs.prefix(CoherenceMessage.heatArcLimit)
        where !table.isOwn(arc: arc) {
            let reads = loops.reduce(0.0) { sum, report in
                guard report.tableEpoch == table.epoch else { return sum }
                return sum + (report.arcs.first { $0.arc == arc }?.reads ?? 0)
            }
            guard reads > 0 else { continue }
            arcs[table.owner(ofArc: arc), default: []].append(.init(arc: arc, reads: reads))
        }
        return arcs
    }

    private func loads(
        _ own: [Report], _ reports: [CoherenceMessage.Heat], _ judged: HotKeyWindow.Summary,
        _ hot: [PromotionPolicy.Tracked], _ table: RoutingTable
    ) -> [ArcLoad<ArcMark>] {
        let perSecond = 1e9 / Double(HotKeyDetector.subWindowNanoseconds)
        var counts: [Int: Counts] = [:]
        for report in own where report.counts.tableEpoch == table.epoch {
            let rate = report.perSecond
            for arc in report.counts.arcs where table.isOwn(arc: arc.arc) {
                counts[arc.arc, default: Counts()].reads += arc.reads * rate
                counts[arc.arc, default: Counts()].writes += arc.writes * rate
            }
        }
        for report in reports where report.tableEpoch == table.epoch {
            for arc in report.arcs where table.isOwn(arc: arc.arc) {
                counts[arc.arc, default: Counts()].reads += arc.reads * perSecond
                counts[arc.arc, default: Counts()].copiedReads += arc.reads * perSecond
            }
        }
        // Evaluate replicated arcs even if they no longer get any traffic.
        for arc in table.replicatedArcs where table.isOwn(arc: arc) {
            counts[arc, default: Counts()].reads += 0
        }
        var keys: [Int: (copied: Double, largest: Double)] = [:]
        for key in judged.keys {
            let arc = Int(table.route(key.key.span.bytes, KeyHash(value: key.hash)).arc)
            guard counts[arc] != nil else { continue }
            if hot.contains(where: { $0.hash == key.hash }) {
                keys[arc, default: (0, 0)].copied += key.rates.operations
            } else {
                let largest = keys[arc]?.largest ?? 0
                keys[arc, default: (0, 0)].largest = max(largest, key.rates.operations)
            }
        }
        return counts.keys.sorted().compactMap { arc in
            let count = counts[arc] ?? Counts()
            let mark = table.arc(arc).mark
            // Skip an arc that was split off a replicated arc, because it inherits that arc's
            // replicas.
            let isPart =
                !table.replicas(ofArc: arc).isEmpty
                && !table.topology.overrides.contains { $0.mark == mark }
            guard !isPart else { return nil }
            return ArcLoad(
                mark: mark, reads: count.reads, copiedReads: count.copiedReads,
                writes: count.writes,
                keyShare: table.share(ofArc: arc), copiedOperations: keys[arc]?.copied ?? 0,
                largestKey: keys[arc]?.largest ?? 0, copies: 1 + table.replicas(ofArc: arc).count)
        }
    }
}

extension ArcMark {
    /// The hash used to choose the arc's replicas by rendezvous hashing.
    fileprivate var hash: KeyHash {
        switch self {
        case .position(let position): KeyHash(value: KeyHash(value: position).mixed(with: 1))
        case .boundary(let key): KeyHash(of: key.span.bytes)
        }
    }
}
