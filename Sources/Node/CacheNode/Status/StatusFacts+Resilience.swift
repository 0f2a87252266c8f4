// What the loss of one machine would cost, by the voters, disks and settings that the cluster has.
internal import ControlPlane
internal import NodeControl
internal import Placement
internal import Primitives

extension StatusFacts {
    /// Says what the loss of one machine costs.
    var resilience: [StatusCheck] {
        var checks = disks
        guard let cluster, let topology, roster.expected > 1 else {
            if let backups { checks.append(backups) }
            guard checks.isEmpty else { return checks }
            if cluster != nil && topology == nil { return [Self.unknownLoss] }
            return [.ok("The loss of this machine loses the whole cache.")]
        }
        if reasonNotReady == nil, let majority = majority(cluster.voters, topology) {
            checks.append(majority)
        }
        if cluster.isRebalancingPaused {
            checks.append(
                .warning(
                    "Rebalancing is paused.", "A node that stops hands no items over.",
                    run: "rebalance resume"))
        }
        if let backups { checks.append(backups) }
        return checks.isEmpty ? [cost(cluster.problems, topology)] : checks
    }

    private static var unknownLoss: StatusCheck {
        .ok("The cost of losing a machine is not known until the cluster has settled.")
    }

    private var disks: [StatusCheck] {
        warn(
            of: .fullDisk, "The data directory's disk is full on",
            "The node cannot vote. Free some space, and restart it in place.")
            + warn(
                of: .failingDisk, "The data directory's disk hangs or fails on",
                "The node cannot record a vote. Its log has the cause.")
            + warn(
                of: .diskOnReserve, "The data directory's disk has no free space on",
                "Free some. The node can vote only while the space that it reserved lasts.")
            + warn(
                of: .slowDisk, "The data directory's disk is slow on",
                "A write takes over a second. Failovers and flushes take longer, and rebalancing"
                    + " waits while the leader's disk is slow.")
            + warn(
                of: .smallSaveDisk, "The disk is too small to save the items on",
                "A stop would lose some of them. Free some space at save-to.")
    }

    /// Returns a warning if the loss of some machine would leave too few voters that can vote.
    private func majority(_ count: VoterCount, _ topology: Topology) -> StatusCheck? {
        let disabled = nodes.filter { !$0.concerns.isDisjoint(with: [.fullDisk, .failingDisk]) }
        let able = roster.liveVoters.filter { voter in !disabled.contains { $0.id == voter } }
        let spare = able.count - (count.voters / 2 + 1)
        guard spare > 0 else {
            return .warning(
                "The loss of one voter would stop the cluster.",
                count.voters < 3
                    ? "A cluster needs three running nodes with a data directory to survive that."
                    : "Only \(able.count) of \(count.voters) voters run and have a working disk."
            )
        }
        // Nodes on one host may have been given different zones.
        let hosts = Dictionary(grouping: topology.members, by: \.peer.host)
            .sorted { $0.key < $1.key }
        let groups = (topology.machines + (hosts.count > 1 ? hosts.map(\.value) : []))
            .map { $0.filter { able.contains($0.id) } }
        guard let voters = groups.first(where: { $0.count > spare }) else { return nil }
        let unit = Set(voters.map(\.peer.host)).count > 1 ? "zone" : "machine"
        return .warning(
            "The loss of one \(unit) would stop the cluster.",
            "The voters \(Self.list(voters.map(\.name))) share it. Spread the nodes over three"
                + " \(unit)s.", run: "members")
    }

    /// Returns the word for the groups of ``Topology/machines``.
    private static func unit(of topology: Topology) -> String {
        topology.machines.contains { Set($0.map(\.peer.host)).count > 1 } ? "zone" : "machine"
    }

    private func cost(_ problems: Problems, _ topology: Topology) -> StatusCheck {
        let owners = topology.machines.joined()
        guard let worstLoss, reasonNotReady == nil, silent.isEmpty, cuts.isEmpty,
            !roster.absent.contains(where: { absent in owners.contains { $0.name == absent.name } })
        else { return Self.unknownLoss }
        let unit = Self.unit(of: topology)
        var notes: [String] = []
        if Set(owners.map(\.peer.host)).count == 1 {
            notes.append("The nodes share one address: if their host fails, all items are lost.")
        }
        if problems.failover.isWanted {
            notes.append(
                problems.failover.reason.map { "The failover is patient for now, because \($0)." }
                    ?? "The failover is fast.")
        }
        let prefixes = problems.protection?.prefixes ?? []
        guard !prefixes.contains([]) else {
            return .ok(
                "Backups protect all keys against the loss of one \(unit).",
                notes.joined(separator: " "))
        }
        let kept = prefixes.isEmpty ? "" : " Backups protect \(BackupPattern.list(prefixes))."
        // Without the margin, the sum's rounding error could add a whole percent.
        let percent = Int((worstLoss.share * 100 - 1e-6).rounded(.up))
        let setting = topology.ring.afterOutage
        let hides = worstLoss.names.contains(where: problems.hidingAfterOutage.contains)
        if setting == .auto, hides, !topology.placement.clientsChooseNode {
            notes.insert("When it returns, its address also hides all older values.", at: 0)
        }
        let cause =
            percent == 100 && setting == .forget
            ? "So can every stop or start of a node, because of after-outage forget."
            : "The worst case is that of \(Self.list(worstLoss.names))."
        let things = topology.placement.hasRanges ? "key ranges" : "items"
        let cost =
            percent == 100 ? "can empty the cache" : "costs at most \(percent) % of the \(things)"
        return .ok(
            "The loss of one \(unit) \(cost).\(kept)", ([cause] + notes).joined(separator: " "))
    }
}
