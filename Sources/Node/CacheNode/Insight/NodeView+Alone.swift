// A standalone node answers like a one-node cluster, so that pages and programs need no special
// case.
internal import HotKeys
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Synchronization

extension NodeView {
    /// Answers a cluster query such as `members` on a standalone node.
    func answerStandalone(_ verb: String) -> NodeAnswer {
        switch verb {
        case "members": .json(members().description)
        case "ring": .json(ring().description)
        case "events": .json(shared.hotKeys.read(events).description)
        default: .refused("this node is alone: start it with --join, --data-dir or the like")
        }
    }

    private func members() -> JSONText {
        let member = MemberListing.Entry(
            name: shared.clientName, client: shared.clientName, http: http.text,
            version: KilnVersion.current)
        return MemberListing([member]).json
    }

    private func ring() -> JSONText { RingListing([RingListing.Share(of: shared.clientName)]).json }

    /// Returns the hot-key decisions, which are a standalone node's only events.
    private func events(_ state: HotKeyAggregator.State) -> JSONText {
        let origin = shared.clock.originSeconds
        let decisions = state.decisions.latest(EventLog.limit).reversed()
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add(
            "events",
            decisions.map { decision in
                let key = shared.hotKeys.name(decision.key)
                var hotKey = JSONText()
                hotKey.add("node", shared.clientName)
                hotKey.add("key", key)
                hotKey.add("action", decision.action.rawValue)
                hotKey.add("copies", max(0, decision.copies - 1))
                hotKey.add("reason", decision.reason)
                var line = JSONText()
                line.add("time_unix_s", Int(origin + decision.at / 1_000_000_000))
                line.add("kind", EventKind.hotKey.rawValue)
                line.add("text", "\(decision.action.rawValue) \(key) (\(decision.reason))")
                line.add("hot_key", hotKey)
                return line
            })
        return json
    }
}
