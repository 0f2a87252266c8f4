// Kiln's own per-node metrics: data path, memory, hot keys, copies and forwarding.
internal import Coherence
internal import DataPlane
internal import HotKeys
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Storage
internal import Synchronization

extension MetricList {
    mutating func addKiln(_ view: NodeView, _ totals: NodeTotals) {
        let shared = view.shared
        add(
            "kiln_build_info", "The version of the build.", .gauge, by: "version",
            [(KilnVersion.current, 1)])
        gauge(
            "kiln_ready", "1 if the node is serving its keys.",
            view.reasonNotReady == nil ? 1 : 0)
        gauge(
            "kiln_stopping", "1 while the node hands off its items and stops.",
            shared.isLeaving.load(ordering: .relaxed) ? 1 : 0)
        addLoops(shared)
        addMemory(totals, gapBytes: shared.shards.pool.gapBytes)
        addHotKeys(shared)
        addWaits(shared)
        addUsage(shared)
        addLatencies(shared)
    }

    private mutating func addLoops(_ shared: NodeShared) {
        let busy = shared.hotKeys.read { Array($0.latest.loops.enumerated()) }
        guard !busy.isEmpty else { return }
        add(
            "kiln_loop_busy_ratio",
            "Fraction of a CPU that an event loop used in the last second.",
            .gauge, busy.map { ([("loop", "\($0.offset)")], $0.element) })
    }

    private mutating func addMemory(_ totals: NodeTotals, gapBytes: Int) {
        let store = totals.store
        add(
            "kiln_memory_bytes", "Memory that counts against the limit, by use.", .gauge,
            by: "kind",
            [
                ("items", store.liveBytes), ("dead", store.deadBytes), ("index", store.indexBytes),
                ("uploads", store.pendingBytes), ("buffers", Int(clamping: totals[.bufferBytes])),
                ("slack", store.slackBytes), ("gaps", gapBytes),
            ])
    }

    private mutating func addHotKeys(_ shared: NodeShared) {
        guard shared.hotKeys.isOn else { return }
        shared.hotKeys.read { addHotKeys($0) }
    }

    private mutating func addHotKeys(_ state: HotKeyAggregator.State) {
        gauge(
            "kiln_hot_keys", "Hot keys that this node owns and has copied to other nodes.",
            state.policy.hotKeys.count)
        let actions: [PromotionPolicy.Decision.Action] = [.promote, .demote, .holdBack]
        add(
            "kiln_hot_key_decisions_total", "Hot-key decisions about this node's keys.", .counter,
            by: "decision", actions.map { ($0.rawValue, state.decisionCounts[$0] ?? 0) })
        gauge(
            "kiln_hot_key_sampling_period", "One in this many requests is sampled for hot keys.",
            state.latest.samplingPeriod)
    }

    /// Adds a series for each holder that is a member or a guest now.
    private mutating func addWaits(_ shared: NodeShared) {
        guard let topology = shared.topology else { return }
        // A restarted node has a new ID, and may be listed next to its previous process.
        var sums: [String: (count: Double, seconds: Double)] = [:]
        for waits in shared.writeWaits {
            let member = topology.memberIndex(of: waits.holder).map { topology.members[$0].name }
            guard let name = member ?? shared.nearName(of: waits.holder) else { continue }
            sums[name, default: (0, 0)].count += waits.writes
            sums[name, default: (0, 0)].seconds += waits.nanoseconds / 1e9
        }
        guard !sums.isEmpty else { return }
        let holders = sums.sorted { $0.key < $1.key }
        add(
            "kiln_write_waits_total", "Writes that waited for a holder to invalidate its copy.",
            .counter, holders.map { ([("holder", $0.key)], $0.value.count) })
        add(
            "kiln_write_wait_seconds_total", "Time that those writes waited for the holder.",
            .counter, holders.map { ([("holder", $0.key)], $0.value.seconds) })
    }
}
