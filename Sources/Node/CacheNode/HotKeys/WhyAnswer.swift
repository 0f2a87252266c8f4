// The reply to `kiln why`, which the key's owner builds on an event loop.
internal import Coherence
internal import HotKeys
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Primitives

/// Builds the reply to `kiln why`, which explains whether a key is hot and why.
enum WhyAnswer {
    /// Returns the reply; call this only on an event loop, because it reads the key's shard.
    static func json(_ key: [UInt8], _ shared: NodeShared) -> JSONText {
        shared.hotKeys.read { json(key, $0, shared) }
    }

    private static func json(_ key: [UInt8], _ state: HotKeyAggregator.State, _ shared: NodeShared)
        -> JSONText
    {
        let hash = KeyHash(of: key.span.bytes).value
        let settings = state.policy.settings
        let tracked = state.policy.state(of: hash)
        let listed = state.shown.keys.first { $0.hash == hash }
        var known = CoherenceMessage.Account.Key(key)
        known.reads = listed?.rates.reads ?? 0
        known.holders = state.cluster.holders(of: hash)
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("key", shared.hotKeys.name(key))
        json.add("owner", shared.ownerName(of: key))
        if let move = shared.lastMove(of: key) { json.add("moved", move.json) }
        json.add("mode", shared.hotKeys.mode.rawValue)
        json.add("state", tracked?.state.rawValue ?? (listed == nil ? "cold" : "seen"))
        json.add("because", because(listed, tracked, state))
        json.add("heat", listed.map { state.policy.heat(of: $0) } ?? 0)
        json.add("ops_per_s", listed?.rates.operations ?? 0)
        json.add("reads_per_s", known.reads)
        json.add("bytes_per_s", listed?.rates.bytes ?? 0)
        json.add("share", listed?.share ?? 0)
        json.add("write_share", listed?.rates.writeShare ?? 0)
        json.add("copies", tracked?.copies ?? 1)
        json.add("holders", known.holders.map { holder($0, shared) })
        json.add("benefit", known.benefit)
        json.add("lock_free_share", listed?.rates.lockFreeShare ?? 0)
        let node = onlyNode(tracked, known, settings, shared)
        json.add("arrives_only_at", optional: node)
        json.add("advice", optional: node.map { _ in KeyArrival.advice })
        json.add("near", optional: NearKeyReport.json(key, isHot: tracked?.state == .hot, shared))
        let rule = state.policy.rules.rule(for: key)
        json.add("policy", rule?.policy.rawValue ?? "auto")
        json.add("policy_prefix", optional: rule?.shownPrefix)
        json.add("pinned_copies", optional: tracked?.pinned)
        json.add("flaps", tracked?.flaps ?? 0)
        json.add("promote_heat", settings.promoteHeat)
        json.add("promote_ops_per_s", settings.promoteOperationsPerSecond)
        json.add("promote_bytes_per_s", settings.promoteBytesPerSecond)
        json.add("write_share_limit", settings.writeShareLimit)
        json.add(
            "decisions",
            state.decisions.latest(HotKeyReport.shownDecisions, of: hash).map {
                decision($0, shared)
            })
        return json
    }

    /// Returns the node that serves a hot key alone; nil if that is a near node, as it should be.
    private static func onlyNode(
        _ tracked: PromotionPolicy.Tracked?, _ key: CoherenceMessage.Account.Key,
        _ settings: PromotionSettings, _ shared: NodeShared
    ) -> String? {
        switch KeyArrival(tracked, key, settings: settings, at: shared.clock.now) {
        case .owner: shared.ownerName(of: key.key)
        case .holder(let id) where shared.nearName(of: id) == nil:
            shared.clientName(of: id)
        default: nil
        }
    }

    /// Explains the key's state in one sentence.
    private static func because(
        _ listed: HotKeyWindow.Key?, _ tracked: PromotionPolicy.Tracked?,
        _ state: HotKeyAggregator.State
    ) -> String {
        guard let tracked else {
            return listed == nil
                ? "it is not among the busiest keys"
                : "its heat (share of the load) or request rate is below the threshold"
        }
        let last = state.decisions.latest(1, of: tracked.hash).first?.reason
        if let copies = tracked.pinned, tracked.state == .hot {
            return "it is pinned with copies=\(copies), regardless of its traffic"
        }
        switch tracked.state {
        case .warm: return last ?? "it has not been above the thresholds for long enough"
        case .never: return last ?? "the policy for its prefix forbids copies"
        case .hot: return last ?? "it is above the thresholds"
        case .writeHot:
            return
                "each write would have to invalidate all copies: \(last ?? "it is written often")"
        }
    }

    /// Returns JSON describing a node that holds a copy of a hot key, including its read rate.
    static func holder(
        _ holder: CoherenceMessage.Account.Holder, _ shared: NodeShared
    ) -> JSONText {
        var json = JSONText()
        json.add("node", shared.clientName(of: holder.node))
        json.add("reads_per_s", holder.reads)
        if let name = shared.nearName(of: holder.node) { json.add("near_name", name) }
        return json
    }

    private static func decision(
        _ decision: PromotionPolicy.Decision, _ shared: NodeShared
    ) -> JSONText {
        var json = JSONText()
        json.add(
            "time_unix_s", Int(shared.clock.originSeconds + decision.at / 1_000_000_000))
        json.add("action", decision.action.rawValue)
        json.add("copies", decision.copies)
        json.add("reason", decision.reason)
        return json
    }
}
