// Combines what a table's separate lists say about the backups of each arc.
import Primitives

/// A part of the key space with one owner, one record, one set of roles and at most one hand-off.
struct BackupPiece {
    /// The index of the owner among the members.
    let owner: Int
    /// The member that sends the items: the owner, or the source until its hand-off has ended.
    ///
    /// It is nil if that source has gone.
    let sender: Int?
    let record: ArcRecord
    let handOff: HandOff?
    var backups: BackedUpArc

    var mark: ArcMark { backups.mark }
    /// True between a hand-off's switch and its end, when no node changes the backed-up keys.
    var isSwitched: Bool { handOff?.phase == .switched }

    /// The roles, and the source of a switched hand-off, which has all items too.
    var holders: [BackupRole] {
        guard let sender, sender != owner, let source = handOff?.source else {
            return backups.roles
        }
        let role = BackupRole(
            node: source, state: .complete, boundEpoch: 0, since: backups.ownerSince)
        return backups.roles + [role]
    }
}

extension Topology {
    /// True if the table lists each arc's backup nodes, which then stay while the arc moves.
    ///
    /// It is false in old logs, and in the first table of every backup
    /// (`Earlier/Topology+OwnerBackups.swift`).
    public var hasBackupRoles: Bool { !backedUpArcs.isEmpty }

    /// The marks between which nothing about backups differs.
    var backupMarks: [ArcMark] {
        ArcLayout.union(
            layout.marks, backedUpArcs.map(\.mark),
            handOffs.flatMap(\.marks).sorted())
    }

    /// The pieces of the whole key space, in order.
    var backupPieces: [BackupPiece] { backupPieces(at: backupMarks) }

    /// Returns the piece at each of the sorted `marks`.
    func backupPieces(at marks: [ArcMark]) -> [BackupPiece] {
        let moves = members.map { member in
            handOffs.filter { $0.owner == member.id }.map { ($0, ArcSet($0.arcs, on: placement)) }
        }
        let arcs = layout.indices(covering: marks)
        let recorded = records.indices(covering: marks)
        let listed = hasBackupRoles ? backedUpArcs.indices(covering: marks) : nil
        return marks.enumerated().map { index, mark in
            let owner = layout.owners[arcs[index]]
            let record = records[recorded[index]]
            let handOff = moves[owner].first { $0.1.contains(mark) }?.0
            guard var backups = listed.map({ backedUpArcs[$0[index]] }) else {
                let roles = handOff == nil ? ownerRoles(of: owner, record) : []
                return BackupPiece(
                    owner: owner, sender: owner, record: record, handOff: handOff,
                    backups: BackedUpArc(mark: mark, roles: roles, ownerSince: .max))
            }
            backups.mark = mark
            var sender: Int? = owner
            if let handOff { sender = members.firstIndex { $0.isSource(of: handOff) } }
            return BackupPiece(
                owner: owner, sender: sender, record: record, handOff: handOff, backups: backups)
        }
    }

    /// Returns the nodes to which each member sends items, in member order.
    func backupNodes(in pieces: [BackupPiece]) -> [[NodeID]] {
        var nodes = members.map { backup(of: $0.id).map { [$0.node] } ?? [] }
        for piece in pieces {
            guard let sender = piece.sender else { continue }
            for role in piece.backups.roles where !nodes[sender].contains(role.node) {
                nodes[sender].append(role.node)
            }
        }
        return nodes
    }
}
