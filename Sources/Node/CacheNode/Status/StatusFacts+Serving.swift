// Whether every key is served: by the members' states, their links, and their requests' outcomes.
internal import Coherence
internal import NodeControl
internal import Placement
internal import Primitives

extension StatusFacts {
    /// The share of failed requests that gets a warning; half of 1 %, so that no window misses
    /// that.
    static let failureLimit = 0.005

    var roster: Roster { cluster?.problems.roster ?? Roster() }

    /// Says whether every key is served.
    var serving: [StatusCheck] {
        if let reasonNotReady {
            let absent = roster.absent.isEmpty ? "" : " \(states)."
            return [
                StatusCheck(
                    level: .critical, finding: "This node is not serving.",
                    advice: explanation(of: reasonNotReady) + absent)
            ]
        }
        let checks = [absentOwners, waitingNodes, silentOwners, brokenLinks, failures]
        guard checks.allSatisfy(\.isEmpty) else { return Array(checks.joined()) }
        let owners = roster.expected
        let all =
            owners <= 1 ? "The node is" : owners == 2 ? "Both nodes are" : "All \(owners) nodes are"
        let near = fleet.guests.count
        let others = near == 0 ? "" : ", with \(Self.count(near, "near node"))"
        return [.ok("\(all) serving\(others).")]
    }

    private func explanation(of reason: String) -> String {
        guard let cluster else { return Self.sentence(reason) }
        if let cause = cluster.problems.waitingCause {
            return "\(Self.sentence(reason)) Cause: \(cause)."
        }
        guard !cluster.voters.isMajority else {
            return reason.split(separator: ";").map { Self.sentence(String($0.drop { $0 == " " })) }
                .joined(separator: " ")
        }
        return "It needs a majority of the \(cluster.voters.voters) voters."
            + " \(Self.sentence(cluster.voters.remedy)) If they are running, check the network."
            + " Clients get the error \"no serve lease\"."
    }

    /// The state of each absent owner.
    private var states: String {
        Self.list(
            roster.absent.map { name, absence in
                switch absence {
                case .suspect: "\(name) is suspect"
                case .dead: "\(name) is dead, hung or cut off"
                case .stopped: "\(name) was stopped"
                }
            }, separator: "; ")
    }

    private var absentOwners: [StatusCheck] {
        let absent = roster.absent
        guard !absent.isEmpty else { return [] }
        let finding = "\(roster.expected - absent.count) of \(roster.expected) nodes are serving."
        guard let gone = absent.first(where: { $0.absence != .suspect }) else {
            let advice = "Other nodes take over a failed node's keys within three seconds."
            return [.warning(finding, "\(states). \(advice)")]
        }
        let cure =
            gone.absence == .dead
            ? "Check the process and the network of \(gone.name)." : "Start \(gone.name)."
        return [
            .warning(
                finding,
                "\(states). \(cure) Clients that list it lose its share of the cache."
                    + " Only if it is gone for good, take it off their lists and run:",
                run: "forget \(Self.quoted(gone.name))")
        ]
    }

    /// The warnings about nodes that run, but may not serve.
    private var waitingNodes: [StatusCheck] {
        guard let cluster else { return [] }
        var checks: [StatusCheck] = []
        if !cluster.problems.quarantined.isEmpty {
            checks.append(
                .warning(
                    "No keys are given to \(Self.list(cluster.problems.quarantined)) for now.",
                    "A node that was lost repeatedly is in quarantine for up to five minutes."
                        + " Look for the cause in its log.", run: "events --kind member"))
        }
        if cluster.leader == nil {
            let advice = "Unless a leader is elected, all nodes stop serving within two seconds."
            checks.append(.warning("The cluster has no leader.", advice, run: "raft"))
        }
        if !roster.unadmitted.isEmpty {
            checks.append(
                .warning(
                    "The routing table lacks \(Self.list(roster.unadmitted)).",
                    "A running node is left out while it stops, cannot reach the leader, or is"
                        + " refused.", run: "events --kind member"))
        }
        return checks
            + warn(
                of: .noLease, "There is no serve lease on",
                "A node without one refuses its keys. Check its network path to the leader.")
    }

    /// The nodes that have not answered, although they are not known to be down.
    var silent: [Node] { nodes.filter { $0.load == nil && !isDown($0.name) } }

    private func isDown(_ name: String) -> Bool { roster.absent.contains { $0.name == name } }

    private var silentOwners: [StatusCheck] {
        let silent = silent
        guard !silent.isEmpty else { return [] }
        let responding = nodes.count { $0.load != nil && !isDown($0.name) }
        let all = max(roster.expected, responding + silent.count)
        return [
            .warning(
                "\(responding) of \(all) nodes are responding.",
                "No report came from \(Self.names(silent)). Check the load there, and the network.")
        ]
    }

    /// The pairs of running nodes of which the first gets no replies from the second.
    var cuts: [(from: Node, to: Member)] { cuts(from: nodes) }

    /// Returns the running members from which each of `sources` gets no replies.
    func cuts(from sources: [Node]) -> [(from: Node, to: Member)] {
        guard let topology else { return [] }
        return sources.flatMap { node in
            node.health.unreachable.compactMap(topology.memberIndex).map { topology.members[$0] }
                .filter { !isDown($0.name) && !$0.isNear }.map { (node, $0) }
        }
    }

    private var brokenLinks: [StatusCheck] {
        let pairs = cuts.map { "\($0.from.name) cannot reach \($0.to.name)" }
        guard !pairs.isEmpty else { return [] }
        return [
            .warning(
                "Some nodes cannot reach each other.",
                "\(Self.list(pairs)). Requests between them fail. Check the firewalls and the"
                    + " network for their peer ports.")
        ]
    }

    /// Returns a warning if too many requests have failed on any of `nodes`.
    func failedRequests(on nodes: [Node]) -> [StatusCheck] {
        failure(\.failedShare, of: "requests failed", on: nodes) { counts in
            let causes = [
                (counts.ownerless, "had no serving owner"),
                (counts.refused, "could not be passed to their owner"),
                (counts.unanswered, "got no reply from their owner"),
            ].filter { $0.0 > 0 }.map { "\($0.0) \($0.1)" }.joined(separator: ", ")
            let soft =
                counts.soft > 0 ? " \(Self.count(counts.soft, "write")) got a soft answer." : ""
            return "\(causes). Such reads miss.\(soft) The node's log names the peer."
        }
    }

    private var failures: [StatusCheck] {
        let unstored = failure(\.unstoredShare, of: "writes were refused", on: nodes) { counts in
            "\(counts.withoutMemory) found no memory. Raise -m. If the node has -M, dropping that"
                + " lets it evict items instead."
        }
        return failedRequests(on: nodes) + unstored
    }

    /// Returns a warning about the node with the highest share of failures, if that is too high.
    private func failure(
        _ share: (RequestOutcomes) -> Double, of what: String, on nodes: [Node],
        cause: (RequestOutcomes) -> String
    ) -> [StatusCheck] {
        let failing = nodes.map { (node: $0, share: share($0.health.outcomes)) }
            .filter { $0.share >= Self.failureLimit }.sorted { $0.share > $1.share }
        guard let worst = failing.first else { return [] }
        let others = failing.dropFirst().map { "\($0.node.name) (\(Self.percent($0.share)))" }
        return [
            .warning(
                "\(Self.percent(worst.share)) of the \(what) on \(worst.node.name).",
                "In the last \(OutcomeWindow.seconds) seconds, \(cause(worst.node.health.outcomes))"
                    + (others.isEmpty ? "" : " Also affected: \(Self.list(others))."))
        ]
    }
}
