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
        if checks.isEmpty { checks = [.ok("No client is known to risk stale values.")] }
        return checks + (lossCheck.map { [$0] } ?? [])
    }

    /// The time for which hidden or discarded items are reported.
    private static let lossSeconds = 86_400

    /// Says when and why `after-outage` has last cost items.
    private var lossCheck: StatusCheck? {
        guard let lastLoss, case let age = max(0, unixSeconds - Int(lastLoss.unixSeconds)),
            age < Self.lossSeconds
        else { return nil }
        let time = age < 120 ? "\(age) s" : age < 7_200 ? "\(age / 60) min" : "\(age / 3_600) h"
        return .ok(
            "Items were hidden or discarded \(time) ago, because clients may have dropped writes.",
            "Cause: \(lastLoss.text).")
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
        case .backups:
            .warning(
                "Backed-up keys can keep a stale value after an outage.",
                "\(dropped) Use near nodes, or back up only keys that exist in the cache alone.")
        case .failover:
            .warning(
                "Clients that fail over can read stale values while a node is down.",
                "`kiln after-outage forget` prevents that. \(price)")
        }
    }
}
