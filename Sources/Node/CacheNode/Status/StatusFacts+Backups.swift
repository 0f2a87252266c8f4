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

    /// The most prefixes that the status advises at a time.
    private static let advisedPrefixLimit = 4

    private var unprotectedSessions: ArraySlice<SessionKeys.Match> {
        (cluster?.problems.unprotectedSessions ?? []).prefix(Self.advisedPrefixLimit)
    }

    /// The warnings about sessions that the cluster has not backed up by itself.
    var sessionAdvice: [StatusCheck] {
        unprotectedSessions.map { match in
            .warning(
                "Keys that look like \(match.framework)'s sessions have no backup.",
                "A failure logs their users out. Behind near nodes or one address they get a backup"
                    + " by themselves. Otherwise set auto-backup to off, or run:",
                run: Self.command(for: match))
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
