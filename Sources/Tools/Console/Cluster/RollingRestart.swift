// Restarts all nodes of a cluster in place, one at a time.
public import ToolClient
public import Primitives
import Glibc

/// The result of `kiln restart --all`.
public struct RollingRestart: Report {
    /// The longest wait for the cluster to be ready for the next restart.
    private static let settlingSeconds = 30
    /// The pause between two queries of the cluster's state.
    private static let pollMicroseconds: useconds_t = 50_000

    private var restarted: [(name: String, report: RestartReport)] = []
    private var skipped: [(name: String, reason: String)] = []

    /// Restarts the members of the cluster of `server`, the leader last, or a standalone node.
    ///
    /// `confirm` is called before the first restart, with a warning, if a member's items would be
    /// discarded. `progress` gets a line of text for each member.
    ///
    /// - Throws: ``ConsoleError`` at the first failure; the remaining nodes are not restarted.
    public init(
        at server: ServerTarget, confirm: (String) throws(ConsoleError) -> Void,
        progress: (String) throws(ConsoleError) -> Void
    ) throws(ConsoleError) {
        guard let view = try MembersAnswer.ofMember(at: server) else {
            let report = try RestartReport.restart(at: server, confirm: confirm)
            restarted = [(server.description, report)]
            try progress("\(printable(server.description))  \(report.summary)\n")
            return
        }
        if let obstacle = view.obstacle(after: nil) {
            throw .restartFailed(server: "the cluster", reason: "\(obstacle); see `kiln members`")
        }
        let leads = { (member: MembersAnswer.Member) in member.name == view.leader }
        let members = view.members.filter { !leads($0) } + view.members.filter(leads)
        try Self.confirmLosses(of: members, server, confirm)
        let width = (members.map { printable($0.name).count }.max() ?? 0) + 2
        func show(_ member: MembersAnswer.Member, _ outcome: String) throws(ConsoleError) {
            try progress(aligned([(printable(member.name), outcome)], to: width))
        }
        // Each restart leaves backed-up keys unprotected until their items are copied again.
        let isProtected = try BackupSession(at: server).isProtected()
        // New settings may change a node's address, or lock this command out of it.
        var relays = [server]
        for (number, member) in members.enumerated() {
            if let reason = Self.reasonToSkip(member) {
                skipped.append((member.name, reason))
                try show(member, "skipped: \(reason)")
                continue
            }
            let address = try ServerTarget(member.client).under(server.security)
            let relay = relays.first(where: Self.answers) ?? address
            let nearNodes = try MembersAnswer(at: address).nearNodeNames
            let report = try RestartReport.restart(member.name, at: address, through: relay)
            relays += report.addresses(after: server)
            restarted.append((member.name, report))
            try show(member, report.summary)
            // A member outside the ring has no keys to lose.
            if member.inRing, let harm = report.harm {
                throw .restartDidHarm(node: member.name, harm: harm)
            }
            let remaining = members[(number + 1)...].filter { $0.client != $0.peer }.compactMap {
                try? ServerTarget($0.client).under(server.security)
            }
            let own = ([address] + report.addresses(after: address)).first(where: Self.answers)
            guard let witness = own ?? remaining.first(where: Self.answers) else { continue }
            try Self.awaitReturn(of: member, at: witness)
            if let own { try Self.awaitNearNodes(nearNodes, of: member, at: own) }
            if isProtected { try BackupSession(at: witness).awaitProtection() }
        }
    }

    /// Asks each member what its restart would cost, and calls `confirm` if that is any items.
    private static func confirmLosses(
        of members: [MembersAnswer.Member], _ server: ServerTarget,
        _ confirm: (String) throws(ConsoleError) -> Void
    ) throws(ConsoleError) {
        var names: [String] = []
        for member in members where member.inRing && reasonToSkip(member) == nil {
            let address = try ServerTarget(member.client).under(server.security)
            // A member that does not answer is reported when its turn comes.
            guard answers(address) else { continue }
            var client = try MemcachedClient(administering: address)
            if try RestartReport.wouldDiscardItems(&client, address) { names.append(member.name) }
        }
        guard !names.isEmpty else { return }
        try confirm(RestartReport.discardWarning(of: printable(names.joined(separator: ", "))))
    }

    /// Returns true if a node at `server` answers this command.
    private static func answers(_ server: ServerTarget) -> Bool {
        (try? MembersAnswer(at: server)) != nil
    }

    private static func reasonToSkip(_ member: MembersAnswer.Member) -> String? {
        if member.state == "dead" || member.state == "left" { return "it is not running" }
        guard member.near == true else { return nil }
        return "it is a near member; replace join with servers on its own machine"
    }

    /// Waits until the node at `server` finds the cluster ready for the next restart.
    private static func awaitReturn(
        of member: MembersAnswer.Member, at server: ServerTarget
    ) throws(ConsoleError) {
        let end = RestartReport.seconds + settlingSeconds
        while let obstacle = try MembersAnswer(at: server).obstacle(after: member) {
            guard RestartReport.seconds < end else {
                throw .restartFailed(
                    server: "the remaining nodes", reason: "\(obstacle); see `kiln members`")
            }
            usleep(pollMicroseconds)
        }
    }

    /// Waits until the near nodes that were connected to a member before its restart are back.
    ///
    /// New certificates or accounts may lock them out, which must not spread to the other members.
    private static func awaitNearNodes(
        _ names: Set<String>, of member: MembersAnswer.Member, at server: ServerTarget
    ) throws(ConsoleError) {
        let end = RestartReport.seconds + settlingSeconds
        var missing = names
        while !missing.isEmpty {
            missing.subtract(try MembersAnswer(at: server).nearNodeNames)
            guard let example = missing.min() else { return }
            guard RestartReport.seconds < end else {
                throw .restartDidHarm(
                    node: member.name,
                    harm: "\(counted(missing.count, "near node")) did not reconnect within"
                        + " \(settlingSeconds) s, perhaps because of new certificates or accounts:"
                        + " run `kiln status` on \(printable(example))")
            }
            usleep(pollMicroseconds)
        }
    }

    /// Returns the totals, ignoring `styled`.
    public func table(styled: Bool) -> String {
        "restarted \(restarted.count) of \(counted(restarted.count + skipped.count, "node"))\n"
    }

    /// Each restarted node's report, and the members that were skipped.
    public var json: JSONText {
        let nodes: [JSONText] = restarted.map {
            .object([("name", .string($0.name)), ("restart", $0.report.json)])
        }
        let others: [JSONText] = skipped.map {
            .object([("name", .string($0.name)), ("reason", .string($0.reason))])
        }
        return .report([("nodes", .array(nodes)), ("skipped", .array(others))])
    }
}

extension MembersAnswer {
    init(at server: ServerTarget) throws(ConsoleError) {
        var client = try MemcachedClient(administering: server)
        self = try MembersAnswer(json: client.ask(["members"]), from: server)
    }

    fileprivate var nearNodeNames: Set<String> { Set((nearNodes ?? []).map(\.name)) }

    /// Returns the answer of a cluster member, or nil if the node is standalone.
    fileprivate static func ofMember(at server: ServerTarget) throws(ConsoleError)
        -> MembersAnswer?
    {
        do throws(ConsoleError) { return try MembersAnswer(at: server) } catch {
            guard case .refused(_, let reply) = error,
                reply.hasPrefix("CLIENT_ERROR kiln: this node is alone")
            else { throw error }
            return nil
        }
    }

    /// Returns the reason why no node should restart now.
    ///
    /// `restarted` must be back in the ring if it was there before.
    fileprivate func obstacle(after restarted: Member?) -> String? {
        guard leader != nil, hasMajority == true else { return "the cluster has no leader" }
        if let voter = members.first(where: { $0.voter && $0.state != "alive" }) {
            return "the voter \(voter.name) is \(voter.state)"
        }
        guard let restarted, restarted.inRing else { return nil }
        let isBack = members.contains { $0.name == restarted.name && $0.inRing }
        return isBack ? nil : "\(restarted.name) is not back in the ring"
    }
}
