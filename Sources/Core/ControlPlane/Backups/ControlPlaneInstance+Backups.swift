// Passes an owner's reports on its backup to the log.
import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// The protection of the chosen keys, as far as this node knows; nil without a cluster.
    public var protection: Protection? {
        state.topology.map {
            Protection($0, state.backups) { $0 == id || swim.member($0)?.status == .alive }
        }
    }

    /// Proposes a report unless it is known; the data plane repeats it if the proposal is lost.
    mutating func report(_ report: BackupReport, at now: Instant, _ effects: inout [Effect]) {
        guard let topology = state.topology, topology.backup(of: id)?.id == report.id,
            proposalCount < settings.requestLimit
        else { return }
        let isNews =
            switch report.status {
            case .complete: state.backups.completed(by: id) != report.id
            case .stuck: topology.members.count { $0.weight > 0 && !$0.isNear } > 2
            }
        if isNews { propose(.backup(report, of: id), for: .backup, at: now, &effects) }
    }
}

extension BackupList {
    /// Collects the prefixes that log entries add and do not remove, committed or not.
    init(addedBy entries: [RaftInstance.Entry]) {
        var prefixes: [[UInt8]] = []
        // An unreadable entry stops the node when it is applied.
        for case .command(let bytes) in entries.lazy.map(\.payload) {
            guard case .backUp(let added, let removed) = try? Command(protobuf: bytes) else {
                continue
            }
            prefixes = prefixes.filter { !removed.contains($0) } + added
        }
        self.init(prefixes)
    }
}
