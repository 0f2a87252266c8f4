// Whether clients can read stale values, and what each cure costs.
internal import NodeControl

extension StatusFacts {
    /// Says whether clients can read stale values.
    var freshness: [StatusCheck] {
        var checks: [StatusCheck] = []
        if nodes.contains(where: { $0.concerns.contains(.duplicateWrites) }) {
            checks.append(
                .warning(
                    "A client sends each write twice, to different nodes.",
                    "Both copies change one item, so the later one can undo a newer write or lock."
                        + " In php.ini, set memcache.session_redundancy=1, memcache.redundancy=1"
                        + " and memcached.sess_number_of_replicas=0. Elsewhere, turn replicas"
                        + " off. Keep failover on. Only `kiln backup` keeps a second copy. This"
                        + " warning ends ten minutes after the last such write."))
        }
        if let risk = cluster?.problems.staleRisk { checks.append(Self.check(of: risk)) }
        return checks.isEmpty ? [.ok("No client is known to risk stale values.")] : checks
    }

    private static func check(of risk: StaleRisk) -> StatusCheck {
        let finding = "Clients may read stale values after an outage."
        let dropped = "Clients with a server list drop their writes while a node is down."
        let price = "Every stop or start of a node can then empty the whole cache."
        return switch risk {
        case .keptItems:
            .warning(
                finding,
                "\(dropped) With this command, each stop or crash of a node costs its share of the"
                    + " items instead, as with memcached:", run: "after-outage auto")
        case .unknownClients(let reason):
            .warning(
                finding,
                "Kiln cannot tell how clients connect\(reason). If they use a balancer or near"
                    + " nodes, run `kiln after-outage keep`, which costs no items. If they drop"
                    + " writes while their node is down, `kiln after-outage forget` protects them."
                    + " \(price)", run: "clients")
        case .learning:
            .ok(
                "Kiln cannot tell yet whether clients risk stale values.",
                "It needs about 20 seconds of traffic to learn how they connect.")
        case .undecided:
            .ok(
                "Kiln cannot tell yet whether clients risk stale values.",
                "With after-outage keep, they do if they have a server list.")
        case .backups:
            .ok(
                "Backed-up keys can keep a stale value after an outage.",
                "\(dropped) Back up only keys that exist in the cache alone.")
        case .failover:
            .ok(
                "Clients that fail over can read stale values while a node is down.",
                "`kiln after-outage forget` prevents that. \(price)")
        }
    }
}
