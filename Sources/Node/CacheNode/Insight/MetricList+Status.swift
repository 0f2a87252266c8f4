// The findings of `kiln status` as metrics. A scrape asks no other node, because each is scraped.
internal import NodeTransport
internal import Primitives

extension MetricList {
    mutating func addStatus(_ shared: NodeShared) {
        let facts = StatusFacts(shared, nil)
        let serving = facts.guestCheck.map { [$0] } ?? facts.serving
        let topics = [
            ("serving", serving), ("resilience", facts.resilience), ("near-nodes", facts.nearNodes),
        ]
        add(
            "kiln_status_level",
            "The verdict of kiln status on what this node sees: 0 ok, 1 warning, 2 critical.",
            .gauge, by: "topic", topics.map { ($0.0, $0.1.map(\.level.rawValue).max() ?? 0) })
        let fleet = facts.fleet
        add(
            "kiln_near_nodes",
            "The near nodes that this node serves, has banned, refuses, or has lost lately.",
            .gauge, by: "state",
            [
                ("connected", fleet.guests.count), ("banned", fleet.banned.count),
                ("refused", fleet.refusals.count), ("vanished", fleet.vanished.count),
            ])
        gauge(
            "kiln_duplicate_writes",
            "1 if a client has sent its writes to several nodes within ten minutes.",
            shared.health.hasDuplicateWrites(at: shared.clock.now) ? 1 : 0)
        gauge(
            "kiln_certificate_expiry_timestamp_seconds",
            "When the node's first certificate expires, in seconds since 1970; 0 without one.",
            shared.certificateExpiry ?? 0)
    }
}
