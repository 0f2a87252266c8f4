// What `kiln status` says about backups.
internal import Coherence
internal import ControlPlane
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives

extension StatusFacts {
    /// The warning about backed-up keys that are not protected, if there are any.
    var backups: StatusCheck? {
        guard let protection = cluster?.problems.protection, !protection.isComplete,
            reasonNotReady == nil
        else { return nil }
        let share = Self.percent(min(protection.share, 0.99))
        let finding = "Only \(share) of the backed-up keys are protected."
        guard protection.owners.allSatisfy({ $0.node != nil }) else {
            return .warning(finding, "Backups need a second node that owns keys.")
        }
        let full = protection.owners.filter { $0.count.missing > 0 }.compactMap(\.node?.name)
        guard full.isEmpty else {
            let names = Set(full).sorted().joined(separator: ", ")
            return .warning(
                finding, "The copies do not fit on \(names). Raise -m or -I there, or add a node.",
                run: "backup")
        }
        if let owner = protection.owners.first(where: \.keys.sharesMachine) {
            return .warning(
                finding, "\(owner.member.name) and its backup node share a machine.", run: "backup")
        }
        return .warning(
            finding, "The others are being copied. Stop no node until that is done.",
            run: "backup --wait")
    }

    /// The use of each node's reserve; empty if no key is backed up.
    var reserveRows: [JSONText] {
        guard guestCheck == nil, topology?.ring.backups.isEmpty == false else { return [] }
        return nodes.sorted { $0.name < $1.name }.compactMap { node in
            guard let limit = node.health.reserveBytes else { return nil }
            var row = JSONText()
            row.add("name", node.name)
            row.add("bytes", node.health.backupBytes)
            row.add("limit_bytes", limit)
            row.add("evictions", node.health.backupEvictions)
            return row
        }
    }

    /// The advice to back up sessions, which is no warning because they may be stored elsewhere.
    var sessionAdvice: [StatusCheck] {
        unprotectedSessions.map { match in
            StatusCheck(
                finding: "Keys that look like \(match.framework)'s sessions have no backup.",
                advice: "If they exist only in the cache, a failure logs their users out.",
                command: Self.command(for: match))
        }
    }

    /// The same advice for programs.
    var sessionRows: [JSONText] {
        unprotectedSessions.map { match in
            var row = JSONText()
            row.add("framework", match.framework)
            row.add("prefix", BackupPattern(match.prefix).description)
            row.add("command", "kiln \(Self.command(for: match))")
            return row
        }
    }

    private static func command(for match: SessionKeys.Match) -> String {
        let pattern = BackupPattern(match.prefix).description
        return "backup \(pattern.contains("%") ? "--encoded " : "")\(quoted(pattern))"
    }
}

extension NodeShared {
    /// The maximum number of prefixes that the status advises at a time.
    private static let advisedPrefixLimit = 4

    /// Searches this node's sample of keys for sessions without a backup, in a few milliseconds.
    func findUnprotectedSessions(in topology: Topology) {
        var counts: [SessionKeys.Match: Int] = [:]
        let list = topology.ring.backups
        if whyUsageIsUnknown == nil, topology.members.count > 1 {
            usage.forEachKey { key in
                guard let match = SessionKeys.match(key), !list.contains(key.bytes) else { return }
                counts[match, default: 0] += 1
            }
        }
        let found = counts.sorted {
            $0.value != $1.value
                ? $0.value > $1.value : $0.key.prefix.lexicographicallyPrecedes($1.key.prefix)
        }
        let advised = found.prefix(Self.advisedPrefixLimit).map(\.key)
        health.unprotectedSessions.withLock { $0 = advised }
    }
}
