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
        case "members": .json(members().closed)
        case "ring": .json(ring().closed)
        case "events": .json(events().closed)
        default: .refused("this node is alone: start it with --join, --data-dir or the like")
        }
    }

    private func header() -> JSONLine {
        var json = JSONLine()
        json.add("schema_version", JSONLine.schemaVersion)
        json.add("cluster", "")
        json.add("epoch", 0)
        json.add("leader", optional: String?.none)
        return json
    }

    private func members() -> JSONLine {
        var member = JSONLine()
        member.add("name", shared.clientName)
        member.add("state", "alive")
        member.add("in_ring", true)
        member.add("client", shared.clientName)
        member.add("peer", "")
        member.add("http", http.text)
        member.add("zone", "")
        member.add("version", KilnVersion.current)
        member.add("weight", 1)
        member.add("voter", false)
        member.add("incarnation", 0)
        member.add("weight_in_force", 1)
        member.add("set_weight", optional: Int?.none)
        member.add("draining", false)
        member.add("trial_s", 0)
        var json = header()
        json.add("members", [member])
        json.add("has_majority", true)
        json.add("silent_voters", [String]())
        json.add("remedy", optional: String?.none)
        return json
    }

    private func ring() -> JSONLine {
        var member = JSONLine()
        member.add("name", shared.clientName)
        member.add("weight", 1)
        member.add("zone", "")
        member.add("arcs", 1)
        member.add("share", 1.0)
        var json = header()
        json.add("placement", "none")
        json.add("virtual_nodes", 0)
        json.add("arcs", 1)
        json.add("overrides", 0)
        json.add("replicated_arcs", 0)
        json.add("members", [member])
        return json
    }

    /// Returns the hot-key decisions, which are a standalone node's only events.
    private func events() -> JSONLine {
        let origin = shared.clock.originSeconds
        let decisions = shared.hotKeys.current.decisions.latest(EventLog.limit).reversed()
        var json = JSONLine()
        json.add("schema_version", JSONLine.schemaVersion)
        json.add(
            "events",
            decisions.map { decision in
                let key = shared.hotKeys.name(decision.key)
                var hotKey = JSONLine()
                hotKey.add("node", shared.clientName)
                hotKey.add("key", key)
                hotKey.add("action", decision.action.rawValue)
                hotKey.add("copies", max(0, decision.copies - 1))
                hotKey.add("reason", decision.reason)
                var line = JSONLine()
                line.add("time_unix_s", Int(origin + decision.at / 1_000_000_000))
                line.add("kind", EventKind.hotKey.rawValue)
                line.add("text", "\(decision.action.rawValue) \(key) (\(decision.reason))")
                line.add("hot_key", hotKey)
                return line
            })
        return json
    }
}
