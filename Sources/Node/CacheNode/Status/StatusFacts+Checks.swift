// The rules and the wording of `kiln status`.
internal import Coherence
internal import NodeControl
internal import NodeTransport
internal import ControlPlane

extension StatusFacts {
    /// The requests per second below which no key overloads a node.
    private static let leastHeat = 1_000.0

    /// The number of members that have not left, without near nodes.
    private var present: Int {
        cluster?.members.reduce(0) { $0 + ($1.state == "left" ? 0 : $1.count) } ?? 1
    }

    /// Says whether every key is served.
    var serving: [StatusCheck] {
        let down = cluster?.down ?? []
        let names = down.map { "\($0.name) is \($0.state)" }.joined(separator: ", ")
        if let reasonNotReady {
            let advice = Self.sentence(reasonNotReady) + (down.isEmpty ? "" : " \(names).")
            return [
                StatusCheck(level: .critical, finding: "This node is not serving.", advice: advice)
            ]
        }
        var checks: [StatusCheck] = []
        if !down.isEmpty {
            let dead = down.first { $0.state == "dead" }
            let advice =
                dead.map {
                    "Start \($0.name). Only if it is gone for good, run:"
                }
                ?? "Other nodes take over a failed node's keys within three seconds."
            checks.append(
                .warning(
                    "\(present - down.count) of \(present) nodes are serving.",
                    "\(names). \(advice)",
                    run: dead.map { "forget \(Self.quoted($0.name))" }))
        }
        if let waiting = cluster?.problems.quarantined, !waiting.isEmpty {
            checks.append(
                .warning(
                    "No keys are given to \(waiting.joined(separator: ", ")) for now.",
                    "A node that was lost repeatedly is in quarantine for up to five minutes."
                        + " Look for the cause in its log.", run: "events --kind member"))
        }
        if let cluster, cluster.leader == nil {
            let advice = "Unless a leader is elected, all nodes stop serving within two seconds."
            checks.append(.warning("The cluster has no leader.", advice, run: "raft"))
        }
        let silent = nodes.filter { node in
            node.load == nil && !node.isNear && !down.contains { $0.name == node.name }
        }
        if !silent.isEmpty {
            checks.append(
                .warning(
                    "\(present - down.count - silent.count) of \(present) nodes are responding.",
                    "Alive, but not reporting their load: \(Self.names(silent))."))
        }
        guard checks.isEmpty else { return checks }
        let all = present == 2 ? "Both nodes are" : "All \(present) nodes are"
        return [.ok(present <= 1 ? "The node is serving." : "\(all) serving.")]
    }

    /// Says what the loss of one machine costs.
    var resilience: [StatusCheck] {
        guard let cluster, present > 1 else {
            return [backups ?? .ok("The loss of this machine loses the whole cache.")]
        }
        var checks = warn(
            of: .fullDisk, "The data directory's disk is full on",
            "Free some space, and restart the node.")
        if cluster.voters.spare == 0, reasonNotReady == nil {
            checks.append(
                .warning(
                    "The loss of one voter would stop the cluster.",
                    cluster.voters.voters < 3
                        ? "A cluster needs three nodes with a data directory to survive that."
                        : "Start the nodes that are down: a majority of the voters must run."))
        }
        if cluster.isRebalancingPaused {
            checks.append(
                .warning(
                    "Rebalancing is paused.", "A node that stops hands no items over.",
                    run: "rebalance resume"))
        }
        let protection = cluster.problems.protection
        if let backups { checks.append(backups) }
        guard checks.isEmpty else { return checks }
        let share = Self.percent(shares.max() ?? 1)
        let kept = protection.map { " Backups protect \(BackupPattern.list($0.prefixes))." } ?? ""
        guard protection?.prefixes.contains([]) != true else {
            return [.ok("Backups protect all keys against the loss of one machine.")]
        }
        return [
            .ok("The loss of one machine costs the items that it owns, at most \(share).\(kept)")
        ]
    }

    /// Says whether clients can read stale values.
    var freshness: StatusCheck {
        guard let warning = cluster?.problems.unprotectedKeys else {
            return .ok("No client is known to risk stale values.")
        }
        return .warning(
            "Clients may read stale values after an outage.", Self.sentence(warning.reason),
            run: "after-outage \(warning.cure)")
    }

    /// Says whether a hot key overloads a node.
    var heat: StatusCheck {
        guard let hotKeys else { return .ok("Hot keys are not detected (--hot-keys off).") }
        let entries = nodes.filter { !$0.isNear }.map {
            ($0.name, Double($0.load?.clientKeys ?? 0))
        }
        if let key = hotKeys.first, key.operations >= Self.leastHeat, entries.count > 1,
            let (name, most) = entries.max(by: { $0.1 < $1.1 }),
            case let total = entries.reduce(0, { $0 + $1.1 }),
            case let others = (total - most) / Double(entries.count - 1),
            most > 2 * others, most - others > key.operations / 2, key.operations > most / 2
        {
            return .warning(
                "One hot key gives \(name) \(Self.percent(most / total)) of the traffic.",
                "Copies cannot help while clients send \(key.name) to one node. Run near nodes,"
                    + " or read it through a balanced address.",
                run: "why --encoded \(Self.quoted(key.name))")
        }
        let uncopied = hotKeys.filter(\.lacksCopies)
        if let key = uncopied.first {
            let count = uncopied.count == 1 ? "1 hot key has" : "\(uncopied.count) hot keys have"
            return .warning(
                "\(count) no copies.", "The owner serves all reads.",
                run: "why --encoded \(Self.quoted(key.name))")
        }
        guard hotKeys.count > 1 else {
            return .ok(hotKeys.isEmpty ? "No key is hot." : "1 key is hot.")
        }
        return .ok("\(hotKeys.count) keys are hot.")
    }

    /// Says whether memory and connections suffice.
    var capacity: [StatusCheck] {
        let checks =
            warn(
                of: .connectionLimit, "The connection limit is nearly reached on",
                "Raise -c, or use fewer connections.")
            + warn(
                of: .evictsYoungItems, "Items in use are being evicted on",
                "They were used within five minutes. Raise -m, or add a node.", run: "usage")
            + warn(
                of: .badFlash, "Flash is missing, failing or too slow on",
                "Values on it become misses. The node's log names the cause.")
        guard checks.isEmpty else { return checks }
        let used = nodes.compactMap(\.load).map {
            Double($0.liveBytes) / Double(max(1, $0.limitBytes))
        }
        return [.ok("Items take \(Self.percent(used.max() ?? 0)) of the fullest node's memory.")]
    }

    /// Says whether all nodes run one release.
    var versions: StatusCheck {
        guard let outdated = cluster?.problems.outdated, !outdated.isEmpty else {
            return .ok("Every node runs Kiln \(KilnVersion.current).")
        }
        return .warning(
            "An older release runs on \(outdated.joined(separator: ", ")).",
            "New features wait for them. Install the release there, and restart them in place.",
            run: "restart --all")
    }

    /// Says whether strangers can read or change items.
    var security: [StatusCheck] {
        let advice = "docs/operating/securing.md has the steps for a running cluster."
        let checks =
            warn(
                of: .noLogin, "Clients need no login on",
                "Anyone can read and change items. \(advice)")
            + warn(
                of: .plainPasswords, "Passwords are sent unencrypted to",
                "See --tls-cert. \(advice)")
            + warn(of: .plainLinks, "Links between nodes may be unencrypted on", advice)
        return checks.isEmpty ? [.ok("Clients log in, or must be on the nodes' machines.")] : checks
    }

    /// Returns a warning that names the nodes with a concern, if there are any.
    private func warn(
        of concern: NodeConcerns, _ finding: String, _ advice: String, run command: String? = nil
    ) -> [StatusCheck] {
        let concerned = nodes.filter { $0.concerns.contains(concern) }
        return concerned.isEmpty
            ? [] : [.warning("\(finding) \(Self.names(concerned)).", advice, run: command)]
    }

    static func names(_ nodes: [Node]) -> String {
        let names = nodes.map(\.name).sorted()
        return names.prefix(5).joined(separator: ", ")
            + (names.count > 5 ? " and \(names.count - 5) more" : "")
    }

    static func sentence(_ text: String) -> String {
        text.prefix(1).uppercased() + text.dropFirst() + "."
    }

    static func percent(_ share: Double) -> String { "\(Int((share * 100).rounded())) %" }

    /// Returns a word as a shell must be given it.
    static func quoted(_ word: String) -> String {
        let isPlain = word.allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || "%:._-/".contains($0))
        }
        return isPlain
            ? word
            : "'"
                + word.split(separator: "'", omittingEmptySubsequences: false).joined(
                    separator: "'\\''") + "'"
    }
}
