// Which backups are complete. This is kept beside the table, because it changes no node's role.
public import Placement
public import Primitives

/// The latest backup that each owner has completed.
public struct BackupProgress: Equatable, Sendable {
    struct Entry: Equatable, Sendable {
        var owner: NodeID
        var id: UInt64
    }

    /// One entry for each owner that has completed a backup.
    var entries: [Entry] = []

    /// Returns the ID of the latest backup that an owner has completed, or 0.
    public func completed(by owner: NodeID) -> UInt64 {
        entries.last { $0.owner == owner }?.id ?? 0
    }

    /// Records a completed backup, unless the table has replaced it.
    mutating func complete(_ id: UInt64, of owner: NodeID, _ topology: Topology) -> Bool {
        guard topology.backup(of: owner)?.id == id else { return false }
        entries.removeAll { $0.owner == owner || topology.backup(of: $0.owner) == nil }
        entries.append(Entry(owner: owner, id: id))
        return true
    }
}

// In Protobuf's wire format; the schema is CompletedBackup in proto/control.proto.
extension BackupProgress.Entry: ProtobufMessage {
    static var blank: Self { Self(owner: NodeID(0), id: 0) }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &owner)
        try fields.varint(2, &id)
    }
}

/// The protection of a cluster's chosen keys against the loss of one machine.
public struct Protection: Equatable, Sendable {
    /// One owner's part.
    public struct Owner: Equatable, Sendable {
        /// The owner.
        public let member: Member
        /// Its backup node, if it has one.
        public let node: Member?
        /// The share of all keys that it owns, and the part of it that is protected.
        public let owned, protected: Double
        /// True if all its chosen keys are protected.
        public let isProtected: Bool
    }

    /// The prefixes of the chosen keys.
    public let prefixes: [[UInt8]]
    /// The members that own keys, in member order.
    public let owners: [Owner]

    /// Describes a table; a backup whose owner or node is not alive protects nothing.
    public init(_ topology: Topology, _ progress: BackupProgress, isAlive: (NodeID) -> Bool) {
        prefixes = topology.ring.backups.prefixes
        let members = prefixes.isEmpty ? [] : topology.members
        let shares = prefixes.isEmpty ? [] : topology.ownedShares
        owners = members.indices.filter { shares[$0] > 0 }.map { index in
            let (member, backup) = (members[index], topology.backup(of: members[index].id))
            let isWorking = backup.map { isAlive($0.owner) && isAlive($0.node) } ?? false
            let copied = isWorking ? progress.completed(by: member.id) : 0
            let owned = shares[index]
            let isWhole =
                copied == backup?.id && !topology.handOffs.contains { $0.owner == member.id }
            return Owner(
                member: member, node: members.first { $0.id == backup?.node }, owned: owned,
                protected: isWhole
                    ? owned : min(owned, topology.protectedShare(ofOwner: index, copied: copied)),
                isProtected: isWhole)
        }
    }

    /// True if keys are chosen and all of them are protected.
    public var isComplete: Bool { !prefixes.isEmpty && owners.allSatisfy(\.isProtected) }

    /// The share of the chosen keys that is protected, from 0 to 1.
    public var share: Double { isComplete ? 1 : min(0.999, owners.reduce(0) { $0 + $1.protected }) }

    /// The protected share, or nil if no key is chosen.
    public var reportedShare: Double? { prefixes.isEmpty ? nil : share }
}
