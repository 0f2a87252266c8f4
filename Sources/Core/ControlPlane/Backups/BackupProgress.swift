// What the owners have reported. This is kept beside the table, because it changes no node's role.
import Placement
public import Primitives

/// The latest backup that each owner has counted or, in a table without roles, completed.
public struct BackupProgress: Equatable, Sendable {
    struct Entry: Equatable, Sendable {
        var owner: NodeID
        var id: UInt64
        var counts: [BackupCount] = []
    }

    /// One entry for each owner that has completed a backup.
    var entries: [Entry] = []

    /// Returns the ID of the latest backup that an owner has completed, or 0.
    public func completed(by owner: NodeID) -> UInt64 {
        entries.last { $0.owner == owner }?.id ?? 0
    }

    /// Returns an owner's latest count of each prefix; empty if there is none.
    func counts(of owner: NodeID) -> [BackupCount] {
        entries.last { $0.owner == owner }?.counts ?? []
    }

    /// Records a report, unless the table has replaced its backup.
    mutating func record(_ report: BackupReport, of owner: NodeID, _ topology: Topology) -> Bool {
        guard topology.backup(of: owner)?.id == report.id else { return false }
        entries.removeAll { $0.owner == owner || topology.backup(of: $0.owner) == nil }
        entries.append(Entry(owner: owner, id: report.id, counts: report.counts))
        return true
    }

    /// Drops all counts, because the list of prefixes has changed.
    mutating func removeCounts() { entries.removeAll { !$0.counts.isEmpty } }
}

// In Protobuf's wire format; the schema is CompletedBackup in proto/control.proto.
extension BackupProgress.Entry: ProtobufMessage {
    static var blank: Self { Self(owner: NodeID(0), id: 0) }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &owner)
        try fields.varint(2, &id)
        try fields.parts(3, &counts, limit: BackupList.limit)
    }
}
