// Combines the table's backup roles with the owners' counts.
public import Placement
public import Primitives

/// The protection of a cluster's backed-up keys against the loss of one machine.
public struct Protection: Equatable, Sendable {
    /// One owner's part.
    public struct Owner: Equatable, Sendable {
        /// The owner.
        public let member: Member
        /// Its backup node, if it has one.
        public let node: Member?
        /// The keys that it owns, and those that it has sent.
        public let keys: BackupShare
        /// Its latest count of each prefix; empty if there is none.
        let counts: [BackupCount]
        /// False if its backup has changed since that count.
        let isCounted: Bool

        /// The count of all its backed-up items.
        public var count: BackupCount { counts.reduce(BackupCount(), +) }
        /// The share of all keys that it owns.
        public var owned: Double { keys.owned }
        /// The part of that share which is protected.
        public var protected: Double { keys.covered * count.share }
        /// True if all its backed-up keys are protected.
        public var isProtected: Bool { keys.covered == keys.owned && count.missing == 0 }
    }

    /// The prefixes of the backed-up keys.
    public let prefixes: [[UInt8]]
    /// The members that own keys, in member order.
    public let owners: [Owner]

    /// Describes a table; a backup whose owner or node is not alive protects nothing.
    public init(_ topology: Topology, _ progress: BackupProgress, isAlive: (NodeID) -> Bool) {
        prefixes = topology.ring.backups.prefixes
        let shares =
            prefixes.isEmpty
            ? [] : BackupShare.all(in: topology, copied: progress.completed, isAlive: isAlive)
        owners = zip(topology.members, shares).filter { $1.owned > 0 }.map { member, share in
            let backup = topology.backup(of: member.id)
            return Owner(
                member: member, node: topology.members.first { $0.id == backup?.node }, keys: share,
                counts: backup == nil ? [] : progress.counts(of: member.id),
                isCounted: progress.completed(by: member.id) == backup?.id)
        }
    }

    /// True if keys are backed up and all of them are protected.
    public var isComplete: Bool { !prefixes.isEmpty && owners.allSatisfy(\.isProtected) }

    /// True if all backed-up items have been sent and counted, whether or not they fit.
    public var isCopied: Bool {
        !prefixes.isEmpty && owners.allSatisfy { $0.keys.isCopied && $0.isCounted }
    }

    /// The count of each prefix over all owners; nil until they have counted their present keys.
    public var counts: [BackupCount]? {
        guard isCopied, owners.allSatisfy({ $0.counts.count == prefixes.count }) else { return nil }
        return prefixes.indices.map { index in
            owners.reduce(BackupCount()) { $0 + $1.counts[index] }
        }
    }

    /// The share of the backed-up keys that is protected, from 0 to 1.
    public var share: Double {
        if isComplete { return 1 }
        let counted = owners.reduce(BackupCount()) { $0 + $1.count }
        return min(0.999, owners.reduce(0) { $0 + $1.keys.covered } * counted.share)
    }

    /// The protected share, or nil if no key is backed up.
    public var reportedShare: Double? { prefixes.isEmpty ? nil : share }
}
