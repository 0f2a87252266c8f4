// Records who has chosen the backed-up prefixes. No table depends on this, only later proposals.

import Placement

/// The prefixes that the cluster has backed up by itself, and those that operators have removed.
public struct AutomaticBackups: Equatable, Sendable {
    /// The most removed prefixes that are remembered; the oldest are dropped first.
    static let declinedLimit = 64

    /// The listed prefixes that no operator has asked for.
    public private(set) var prefixes: [[UInt8]] = []
    /// The prefixes that operators have removed, oldest first.
    private(set) var declined: [[UInt8]] = []

    /// Returns true if an operator has removed the backup of the keys with a prefix.
    func isDeclined(_ prefix: [UInt8]) -> Bool {
        declined.contains { !$0.isEmpty && prefix.starts(with: $0) }
    }

    /// Records a command, given the tables before and after it.
    mutating func note(_ command: Command, from before: Topology, to after: Topology) {
        switch command {
        case .backUp(let added, let removed):
            prefixes.removeAll { added.contains($0) || removed.contains($0) }
            declined.removeAll(where: added.contains)
            for prefix in removed { decline(prefix) }
        case .backUpSessions:
            let (old, new) = (before.ring.backups.prefixes, after.ring.backups.prefixes)
            prefixes = new.filter { prefixes.contains($0) || !old.contains($0) }
        default: break
        }
    }

    mutating func add(_ prefix: [UInt8]) {
        prefixes = prefixes.suffix(BackupList.limit - 1) + [prefix]
    }

    mutating func decline(_ prefix: [UInt8]) {
        declined = declined.filter { $0 != prefix }.suffix(Self.declinedLimit - 1) + [prefix]
    }
}
