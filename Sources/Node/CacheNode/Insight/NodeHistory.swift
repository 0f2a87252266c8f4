// A node's recent metrics, so that the dashboard can show how a problem began.
internal import DataPlane
internal import HotKeys
internal import NodeTransport
internal import NodeViews
internal import Primitives
internal import Storage
internal import Synchronization

/// A bounded history of a node's per-second metrics.
public final class NodeHistory: Sendable {
    /// The number of per-second samples kept: five minutes' worth, about 100 KiB.
    static let limit = 300

    private struct State {
        var former: Moment?
        /// The number of consecutive calls that have found the node resting.
        var restingCalls = 0
        /// Each second's end time, in Unix milliseconds, and its metrics.
        var seconds: [(end: Int64, line: JSONText)] = []
    }

    private let shared: NodeShared
    private let state = Mutex(State())

    /// Creates an empty history.
    public init(of node: NodeView) {
        shared = node.shared
    }

    /// Records the activity since the previous call; call it once per second.
    public func note() {
        let isResting = shared.rest.isResting
        state.withLock { state in
            state.restingCalls = isResting ? state.restingCalls + 1 : 0
            // No counter changes during a rest, so its first full second stands for the later ones.
            if state.restingCalls > 2, let line = state.seconds.last?.line {
                state.former?.readClocks(shared)
                if state.seconds.count >= Self.limit { state.seconds.removeFirst() }
                return state.seconds.append((shared.clock.wallMicroseconds / 1000, line))
            }
            let moment = Moment(shared)
            if let former = state.former, moment.milliseconds > former.milliseconds {
                if state.seconds.count >= Self.limit { state.seconds.removeFirst() }
                state.seconds.append((moment.milliseconds, moment.line(since: former)))
            }
            state.former = moment
        }
    }

    /// Returns the per-second samples newer than `after` (Unix milliseconds) as JSON, oldest first.
    public func json(after: Int64) -> String {
        let lines = state.withLock { state in
            state.seconds.filter { $0.end > after }
        }.map { end, line in
            var line = line
            line.add("time_unix_ms", Int(end))
            return line
        }
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("seconds", lines)
        return json.description
    }
}

/// A snapshot of a node's counters.
private struct Moment {
    /// The wall-clock time, which may jump, and the monotonic time used for rates.
    private(set) var milliseconds: Int64 = 0
    private var instant = Instant(nanoseconds: 0)
    private let totals: NodeTotals
    /// The latency histograms for local execution and for forwarded requests.
    private let near: [UInt64]
    private let far: [UInt64]
    /// The operations per second that this node and all nodes served, estimated from the samples
    /// for hot-key detection; nil if that is off.
    private var operations: Double?
    private var clusterOperations: Double?

    init(_ shared: NodeShared) {
        totals = NodeTotals(publishedBy: shared)
        near = Self.latencies([.here], shared)
        far = Self.latencies([.owner, .holder], shared)
        readClocks(shared)
        guard shared.hotKeys.isOn else { return }
        (operations, clusterOperations) = shared.hotKeys.read {
            ($0.latest.total.operations, $0.clusterOperations)
        }
    }

    mutating func readClocks(_ shared: NodeShared) {
        (milliseconds, instant) = (shared.clock.wallMicroseconds / 1000, shared.clock.now)
    }

    private static func latencies(_ paths: [CommandPath], _ shared: NodeShared) -> [UInt64] {
        var sum = [UInt64](repeating: 0, count: LoopCounters.histogramWords)
        for path in paths {
            for group in CommandGroup.allCases where group != .indexGrowth {
                for loop in shared.counters { loop.addHistogram(group, path, to: &sum) }
            }
        }
        return sum
    }

    func line(since former: Moment) -> JSONText {
        let seconds = Double(instant.nanoseconds - former.instant.nanoseconds) / 1e9
        func rate(_ count: (NodeTotals) -> UInt64) -> Double {
            Double(count(totals) &- min(count(totals), count(former.totals))) / seconds
        }
        let (hits, misses) = (rate(\.commands.getHits), rate(\.commands.getMisses))
        var json = JSONText()
        json.add("keys_per_s", rate { $0[.keys] })
        json.add("ops_per_s", optional: operations)
        json.add("cluster_ops_per_s", optional: clusterOperations)
        json.add("hit_ratio", optional: hits + misses > 0 ? hits / (hits + misses) : nil)
        json.add("latency_ns", Self.quantiles(near, since: former.near))
        json.add("forward_ns", Self.quantiles(far, since: former.far))
        json.add("forwards_failed_per_s", rate(\.failedForwards))
        json.add("connections_rejected_per_s", rate { $0[.rejectedConnections] })
        json.add("protocol_errors_per_s", rate { $0[.protocolErrors] })
        json.add("evictions_per_s", rate(\.store.evictions))
        json.add("items_bytes", totals.store.liveBytes)
        json.add("fill_leases_per_s", rate(\.shards.fills.granted))
        json.add(
            "fill_leases_lost_per_s", rate { $0.shards.fills.timedOut &+ $0.shards.fills.released })
        json.add("fills_held_back_per_s", rate(\.shards.fills.shielded))
        return json
    }

    /// Returns the latency quantiles, which are null if nothing was counted.
    private static func quantiles(_ counts: [UInt64], since former: [UInt64]) -> JSONText {
        let summary = LatencySummary(buckets: zip(counts, former).map { $0 &- $1 })
        var json = JSONText()
        for (name, thousandths) in [("p50", 500), ("p99", 990), ("p999", 999)] as [(_, UInt64)] {
            let value = Int(clamping: summary.quantile(thousandths: thousandths))
            json.add(name, optional: summary.count > 0 ? value : nil)
        }
        return json
    }
}

extension NodeTotals {
    /// The number of forwarded requests that were refused or never answered.
    var failedForwards: UInt64 {
        self[.ownerRefused] &+ self[.ownerSilent] &+ self[.holderRefused] &+ self[.holderSilent]
    }
}
