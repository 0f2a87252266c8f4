// Sums up the backup roles of each owner's arcs.
public import Primitives

/// The keys that one member owns, and those of them that another machine has been sent.
public struct BackupShare: Equatable, Sendable {
    /// The share of all keys that the member owns, and the part of it that has a complete backup.
    public private(set) var owned = 0.0, covered = 0.0
    /// True if a complete backup counts for nothing, because it is on the owner's machine.
    public private(set) var sharesMachine = false
    /// True if other nodes have all its keys, on whichever machine.
    public private(set) var hasSecondCopy = true
    /// True if none of the member's keys moves, or is still to be sent to a backup node.
    public private(set) var isCopied = true

    /// Returns the share of each member, in member order.
    ///
    /// - Parameters:
    ///   - table: The routing table.
    ///   - copied: Returns the ID of the latest backup that an owner has completed without roles.
    ///   - isAlive: Returns false for a node that is suspected or dead.
    /// - Returns: One share for each member.
    public static func all(
        in table: Topology, copied: (NodeID) -> UInt64, isAlive: (NodeID) -> Bool
    ) -> [BackupShare] {
        let alive = Set(table.members.map(\.id).filter(isAlive))
        var machines: [NodeID: Int] = [:]
        for (number, members) in table.machines.enumerated() {
            for member in members { machines[member.id] = number }
        }
        let marks = table.backupMarks
        var shares = table.members.map { _ in BackupShare() }
        for (index, piece) in table.backupPieces(at: marks).enumerated() {
            let owner = table.members[piece.owner].id
            let whole = piece.holders.filter { role in
                alive.contains(owner) && alive.contains(role.node) && role.node != owner
                    && role.isWhole && role.state != .doubtful
                    && (table.hasBackupRoles || table.isCopied(piece, by: copied(owner)))
            }
            let share =
                table.placement.hasRanges
                ? 1 / Double(marks.count) : ArcLayout.arc(index, of: marks).share
            shares[piece.owner].owned += share
            if whole.contains(where: { machines[$0.node] != machines[owner] }) {
                shares[piece.owner].covered += share
            } else if whole.isEmpty {
                shares[piece.owner].hasSecondCopy = false
            } else {
                shares[piece.owner].sharesMachine = true
            }
            let isSent = !table.hasBackupRoles || piece.backups.roles.map(\.state) == [.complete]
            if whole.isEmpty || !isSent || piece.handOff != nil {
                shares[piece.owner].isCopied = false
            }
        }
        return shares
    }
}
