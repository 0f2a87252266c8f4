// The wording of `kiln clients`, and of the event that names the clients' rule.
internal import ClientLearning
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives

/// The leader's report, together with what this node knows of the cluster.
struct ClientsAnswer {
    private let report: ClientReport
    private let topology: Topology
    private let control: ControlThread
    private let state: FollowState

    init(_ report: ClientReport, _ topology: Topology, _ control: ControlThread) {
        (self.report, self.topology, self.control) = (report, topology, control)
        // The table may be a second newer than the report.
        let obstacle = ClientFollowing.obstacle(topology)
        let isHeld = [.observing, .crossing].contains(report.state)
        if let obstacle, isHeld || obstacle == .off || obstacle == .crossing {
            state = obstacle
        } else if report.state == .following, !topology.handOffs.isEmpty {
            state = .crossing
        } else if report.state == .following, Self.isOutdated(report, control) {
            state = .changing
        } else {
            state = isHeld ? .learning : report.state
        }
    }

    /// Returns true if clearly more requests are forwarded than the report expects.
    ///
    /// This node's own rates show that first, because the report is a few seconds old.
    private static func isOutdated(_ report: ClientReport, _ control: ControlThread) -> Bool {
        func isBelow(_ ratio: Double?, _ expected: Double?) -> Bool {
            ratio ?? 1 < (expected ?? 0) - 0.15
        }
        let (keys, forwarded) = control.cluster.samples.rates
        let own = report.traffic.filter { $0.member == control.instance.id }
        return isBelow(oneHopRatio(report.traffic), report.expectedPerMille.map(ratio))
            || keys >= 50 && isBelow(1 - Double(forwarded) / Double(keys), oneHopRatio(own))
    }

    /// The answer to `kiln clients`.
    var json: JSONText {
        var json = control.header.json
        json.add("mode", "\(topology.followMode)")
        json.add("state", Self.word(state))
        json.add("reason", reason)
        json.add("wait_s", optional: report.waitSeconds > 0 ? report.waitSeconds : nil)
        let placement = topology.function.rules.map(text(of:)).joined(separator: ";")
        json.add("placement", placement.isEmpty ? "\(topology.ring.kind)" : placement)
        json.add("rules", function.rules.map(line(of:)))
        json.add("lists_other_servers", report.listsOtherServers)
        json.add("sampled_keys", report.sampledKeys)
        json.add("score", optional: report.scorePerMille.map(Self.ratio))
        json.add("one_hop_ratio", optional: Self.oneHopRatio(report.traffic))
        json.add("expected_one_hop_ratio", optional: report.expectedPerMille.map(Self.ratio))
        let protection = OutageProtection(topology, control)
        json.add("routing", Self.word(protection.routing))
        json.add("warnings", protection.warning.map { [$0] } ?? [])
        json.add("note", optional: protection.note)
        json.add("members", topology.members.map(line(of:)))
        return json
    }

    /// A line for the log, which has no key prefixes.
    var event: String {
        let libraries = report.function.rules.compactMap(\.libraries.first).joined(separator: ", ")
        return "clients hash by \(report.function)"
            + (libraries.isEmpty ? "" : " (like \(libraries))") + ": \(reason)"
    }

    /// The clients' function; without traffic, the one that the table has.
    private var function: PositionFunction {
        report.function.rules.isEmpty ? topology.function : report.function
    }

    private func text(of rule: ClientRule) -> String {
        rule.text(showsPrefix: !control.node.redactsKeys)
    }

    private func line(of rule: ClientRule) -> JSONText {
        var line = JSONText()
        line.add("rule", text(of: rule))
        line.add("libraries", rule.libraries)
        return line
    }

    private func line(of member: Member) -> JSONText {
        let traffic = report.traffic.filter { $0.member == member.id }
        var line = JSONText()
        line.add("name", member.name)
        line.add("client_keys_per_s", traffic.first?.keyRate ?? 0)
        line.add("one_hop_ratio", optional: Self.oneHopRatio(traffic))
        line.add("home_share", optional: homeShare(of: member))
        return line
    }

    /// Returns the share of the keys that clients ask a member for; without samples, by the table.
    private func homeShare(of member: Member) -> Double? {
        if !report.function.rules.isEmpty, report.traffic.contains(where: { $0.homePerMille > 0 }) {
            return Self.ratio(report.traffic.first { $0.member == member.id }?.homePerMille ?? 0)
        }
        guard !topology.function.rules.isEmpty else { return nil }
        return min(1, topology.homeArcs(of: member.id).reduce(0) { $0 + $1.share })
    }

    /// Returns a wait in the largest unit of which it has at least two.
    static func waitText(seconds: Int) -> String {
        switch seconds {
        case ...120: "\(seconds) s"
        case ...7_200: "\(seconds / 60) min"
        default: "\((seconds + 1_800) / 3_600) h"
        }
    }

    private var reason: String {
        let name = report.member.map(control.name(of:)) ?? "a member"
        let gain = "following would answer \(Self.percent(report.expectedPerMille)) in one hop"
        let wait = Self.waitText(seconds: report.waitSeconds)
        return switch state {
        case .off where topology.placement.mayFollow: "following is off, so no keys are sampled"
        case .off: "a cluster with \(topology.ring.kind) placement does not follow its clients"
        case .noTraffic where topology.members.count < 2:
            "a single node answers every request in one hop"
        case .noTraffic: "no keys have been sampled"
        case .learning: "too few different keys have been sampled yet"
        case .noRule where report.hidesRule:
            "no rule explains where keys arrive; for Django and pymemcache, give each node its"
                + " name in the clients' list with --known-as"
        case .noRule: "no rule explains where keys arrive, so no keys move"
        case .oneNode: "clients ask one node only, so keys stay where they are"
        case .outage: "\(name) is down or has just come back, so learning is paused"
        case .lowScore:
            "the rule predicts \(Self.percent(report.scorePerMille)) of the keys, less than 70 %"
        case .noGain: "following would save a hop for less than 1 % of the requests"
        case .unbalanced:
            "\(name) would get more than 1.5 times its share of the keys: list more nodes in the"
                + " clients, or change the weights"
        case .absent:
            "\(name) is down and keeps its part of the keys for \(wait); if it is gone for good,"
                + " run `kiln forget \(name)`"
        case .unlisted: "clients no longer ask \(name), which gives up its keys in \(wait)"
        case .observing: "\(gain); run `kiln follow on` for that"
        case .recentCrossing:
            "\(gain); the next crossing is allowed in \(wait), or after `kiln follow on`"
        case .confirming: "\(gain); keys start to move in \(wait) if that holds"
        case .adopting: "\(gain); keys start to move now"
        case .crossing: "keys are moving; `kiln rebalance` shows the progress"
        case .changing: "the latest requests have arrived at other nodes than their keys' owners"
        case .following: "keys are where the clients ask for them"
        }
    }

    /// Returns a case's name with hyphens, such as `no-rule`.
    private static func word(_ state: some RawRepresentable) -> String {
        "\(state)".map { $0.isUppercase ? "-\($0.lowercased())" : "\($0)" }.joined()
    }

    private static func ratio(_ perMille: Int) -> Double { Double(perMille) / 1_000 }

    private static func percent(_ perMille: Int?) -> String { "\((perMille ?? 0) / 10) %" }

    private static func oneHopRatio(_ traffic: [ClientReport.Traffic]) -> Double? {
        let keys = traffic.reduce(0) { $0 + $1.keyRate }
        let forwarded = min(keys, traffic.reduce(0) { $0 + $1.forwardedRate })
        return keys > 0 ? 1 - Double(forwarded) / Double(keys) : nil
    }
}

extension ControlThread {
    /// Answers `kiln clients` and `kiln follow [MODE]`.
    func answerAboutClients(_ words: [String], _ request: ControlRequest) {
        guard let topology = instance.topology else {
            return complete(request, .unavailable(text(.noCluster)))
        }
        guard words.count > 1 else {
            return answer(request, ClientsAnswer(following.report, topology, self).json)
        }
        guard let mode = FollowMode.allCases.first(where: { "\($0)" == words[1] }) else {
            return refuse(request, "give it as `follow on`, `follow observe` or `follow off`")
        }
        ask(.followMode(mode), request)
    }
}
