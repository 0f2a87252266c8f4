// Passes an owner's reports on its backup, and the leader's decisions about backups, to the log.
import Placement
public import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// The protection of the backed-up keys, as far as this node knows; nil without a cluster.
    public var protection: Protection? { protection(whileRestarting: []) }

    /// Returns the protection, given the members that gossip may suspect for a restart in place.
    public func protection(whileRestarting restarting: [NodeID]) -> Protection? {
        state.topology.map { topology in
            Protection(topology, state.backups) { node in
                // A successor has the table before its first gossip.
                guard let status = swim.member(node)?.status else {
                    return node == id || restart.stage == .arriving
                }
                return node == id || status == .alive
                    || status == .suspect && restarting.contains(node)
            }
        }
    }

    /// Proposes a report unless it is known; the data plane repeats it if the proposal is lost.
    mutating func report(_ report: BackupReport, at now: Instant, _ effects: inout [Effect]) {
        guard let topology = state.topology, topology.backup(of: id)?.id == report.id,
            proposalCount < settings.requestLimit
        else { return }
        // A report that is repeated, or only updates a number, would keep a slow disk busy.
        guard !isDiskSlow || !pending.contains(where: { $0.purpose == .backup }) else { return }
        let known = state.backups.counts(of: id)
        let isNews =
            switch report.status {
            case .counted:
                state.backups.completed(by: id) != report.id
                    || known.map(\.missing) != report.counts.map(\.missing)
                    || known != report.counts && !isDiskSlow
            case .complete: topology.hasBackupRoles || state.backups.completed(by: id) != report.id
            case .resumed: true
            case .stuck: topology.members.count { $0.weight > 0 && !$0.isNear } > 2
            }
        if isNews { propose(.backup(report, of: id), for: .backup, at: now, &effects) }
    }

    /// Returns true if a member has crashed, and its backup nodes take over although it is back.
    ///
    /// Its new process has the items, but not the receipts of the writes that were in flight. It
    /// returns as a previous owner, and gets the unchanged items back with its arcs. It keeps them
    /// if they could not return, or if a backup node lacks some of their items.
    func isReplacedByBackups(_ member: Member, at now: Instant) -> Bool {
        guard hasHeir(member.id, bootID: member.bootID), let topology = state.topology,
            let heir = process(of: member.id)
        else { return false }
        if admission(of: heir, topology, at: now) == .replace { return true }
        guard settings.movesItems, !state.operatorOverrides.isPaused,
            state.backups.counts(of: member.id).allSatisfy({ $0.missing == 0 }),
            leaderState?.restarts.isRestarting(member.id, in: topology, at: now) == false
        else { return false }
        return topology.hasReceipts(of: member.id, on: isRunning)
    }

    /// Returns true if a newer process of a node has inherited the items of this one.
    func hasHeir(_ node: NodeID, bootID: UInt64) -> Bool {
        process(of: node).map { $0.bootID > bootID && $0.metadata.heirOf == bootID } ?? false
    }

    /// Returns the newest process of a node that gossip knows.
    func process(of node: NodeID) -> SWIMInstance.Member? {
        node == id ? swim.myself : swim.member(node)
    }

    /// Returns true if the table is to get backup roles, once its hand-offs have ended.
    func lacksBackupRoles(_ topology: Topology) -> Bool {
        !topology.ring.backups.isEmpty && !topology.hasBackupRoles
    }

    /// Returns the command that gives a table its backup roles, or moves them off leaving members.
    func backupRoleChange(_ topology: Topology) -> Command? {
        let isFirst = lacksBackupRoles(topology) && topology.handOffs.isEmpty
        guard isFirst || topology.hasBackupRoles else { return nil }
        let overrides = state.operatorOverrides
        let leaving = topology.members.filter { member in
            guard member.weight > 0 else { return false }
            let known = member.id == id ? swim.myself : swim.member(member.id)
            let weight = overrides.weight(of: member.id) ?? known.map { Int($0.metadata.weight) }
            return weight == 0 || overrides.isDraining(member.id, bootID: member.bootID)
        }.map(\.id)
        return isFirst || leaving != topology.leavingMembers ? .backupRoles(avoiding: leaving) : nil
    }
}

extension BackupList {
    /// Collects the prefixes that log entries add and do not remove, committed or not.
    init(addedBy entries: [RaftInstance.Entry]) {
        var prefixes: [[UInt8]] = []
        // An unreadable entry stops the node when it is applied.
        for case .command(let bytes) in entries.lazy.map(\.payload) {
            switch try? Command(protobuf: bytes) {
            case .backUp(let added, let removed), .backUpSessions(let added, let removed):
                prefixes = prefixes.filter { !removed.contains($0) } + added
            default: continue
            }
        }
        self.init(prefixes)
    }
}
