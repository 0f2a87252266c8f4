// Validates the parts of a topology, whether it was derived, decoded or built by hand.
import Primitives

/// The rules that a topology's members, overrides, records and hand-offs must meet.
struct TopologyRules {
    private let table: Topology

    init(_ table: Topology) { self.table = table }

    /// Checks that the parts are distinct, of the ring's kind and within their limits.
    func check() throws(PlacementError) {
        try checkMembers()
        try checkOverrides()
        try checkRecords()
        try checkHandOffs()
    }

    /// Checks that the backups of a decoded topology name two members each, and past epochs.
    func checkBackups() throws(PlacementError) {
        var owners: Set<NodeID> = []
        for backup in table.backups {
            guard table.memberIndex(of: backup.owner) != nil,
                table.memberIndex(of: backup.node) != nil, backup.owner != backup.node,
                backup.since >= 1, backup.since <= backup.id, backup.id <= table.epoch,
                owners.insert(backup.owner).inserted
            else { throw .invalidBackup(id: backup.id) }
        }
        try checkMarks(table.backedUpArcs.map(\.mark))
        let members = Set(table.members.map(\.id))
        for role in table.backedUpArcs.flatMap(\.roles)
        where !members.contains(role.node) || role.boundEpoch > table.epoch {
            throw .invalidBackup(id: role.boundEpoch)
        }
    }

    private func checkMembers() throws(PlacementError) {
        for (member, next) in zip(table.members, table.members.dropFirst())
        where member.name == next.name {
            throw .duplicateMember(name: member.name)
        }
        let byID = table.members.sorted { $0.id < $1.id }
        for (member, next) in zip(byID, byID.dropFirst()) where member.id == next.id {
            throw .duplicateMember(name: next.name)
        }
    }

    private func checkOverrides() throws(PlacementError) {
        guard table.overrides.count <= Topology.overrideLimit else {
            throw .tooManyOverrides(count: table.overrides.count, limit: Topology.overrideLimit)
        }
        for item in table.overrides {
            guard item.replicas.count <= Override.replicaLimit else {
                throw .tooManyReplicas(item.mark, limit: Override.replicaLimit)
            }
        }
        try checkMarks(table.overrides.map(\.mark))
    }

    private func checkRecords() throws(PlacementError) {
        guard let first = table.records.first else { throw .incompleteRecords }
        guard table.records.count <= Topology.recordLimit else {
            throw .tooManyRecords(count: table.records.count, limit: Topology.recordLimit)
        }
        guard !table.placement.hasRanges || first.mark == table.ring.firstMark else {
            throw .incompleteRecords
        }
        for record in table.records {
            // Reject a minimum version from a future epoch, because it would make every item a
            // miss.
            guard (1...table.epoch).contains(record.epoch),
                record.minBackedUpVersion.map({ $0 < record.minVersion }) ?? true,
                record.minVersion.value >> Version.counterBits <= table.epoch
            else { throw .recordOutOfRange(record.mark, epoch: record.epoch) }
        }
        try checkMarks(table.records.map(\.mark))
    }

    /// Checks that the hand-offs are consistent with each other and with the members, and are
    /// within the limits.
    ///
    /// Arc ownership is not checked here; the change that starts a hand-off ensures it.
    private func checkHandOffs() throws(PlacementError) {
        guard !table.handOffs.isEmpty else { return }
        guard table.handOffs.count <= table.members.count else {
            throw .tooManyHandOffs(count: table.handOffs.count, limit: table.members.count)
        }
        var targets: Set<NodeID> = []
        for (index, item) in table.handOffs.enumerated() {
            let isKnown = index > 0 && table.handOffs[index - 1].id == item.id
            let isSourceThere = table.members.contains { $0.isSource(of: item) }
            guard (1...table.epoch).contains(item.id), !isKnown, item.source != item.target,
                table.members.contains(where: { $0.isTarget(of: item) }),
                isSourceThere || item.phase == .switched,
                targets.insert(item.target).inserted,
                (1...HandOff.arcLimit).contains(item.arcs.count),
                item.arcs.allSatisfy({ $0.isOfRanges == table.placement.hasRanges })
            else { throw .invalidHandOff(id: item.id) }
        }
    }

    /// Checks that the sorted `marks` are distinct and of the right kind for the ring.
    private func checkMarks(_ marks: [ArcMark]) throws(PlacementError) {
        for mark in marks {
            switch mark {
            case .position where !table.placement.hasRanges: continue
            case .boundary(let bytes) where table.placement.hasRanges:
                guard bytes.count <= RangeMap.splitBytesLimit else {
                    throw .splitLengthOutOfRange(
                        count: bytes.count, limit: RangeMap.splitBytesLimit)
                }
            default: throw .foreignMark(mark)
            }
        }
        for (mark, next) in zip(marks, marks.dropFirst()) where mark == next {
            throw .duplicateMark(mark)
        }
    }
}
