// A node that may lack a backed-up item is not the authority on it.
//
// A process that inherits items takes its predecessor's place in the table, with its arcs and its
// backup roles. It reports in its lease requests how far it has loaded those items:
//
// 1. It is not admitted while it loads. Its backup nodes answer the reads, and take over if they
//    have all its items and have been ready for a while.
// 2. If it lacks items, and the nodes that share its keys have all theirs, it is admitted as if it
//    were empty. Otherwise, or if they had no room for most of its items, its own are the best.
// 3. The source of a switched hand-off is not replaced before the hand-off has ended, because the
//    table forgets that it has the items. They are needed if the target does not return.

import Placement
import Primitives
import SWIM

/// The leader's decision about a process that has inherited items.
enum HeirAdmission {
    case admit, wait
    /// Admit it without its items, so that the backup nodes take over.
    case admitEmpty
    /// Remove its predecessor, so that the backup nodes take over; it returns once it has loaded.
    case replace
}

extension ControlPlaneInstance {
    /// The longest wait, after which the reads of backed-up keys would fail.
    private static let heirPatience = Duration.seconds(50)
    /// The time for which an heir may load after the others, which is less than a write waits.
    private static let loadingLag = Duration.seconds(3)

    /// Decides about a process that the table does not list yet.
    func admission(of process: SWIMInstance.Member, _ topology: Topology, at now: Instant)
        -> HeirAdmission
    {
        guard let leaderState, topology.hasBackupRoles, process.metadata.heirOf != 0,
            !topology.lists(process.id, bootID: process.bootID),
            !leaderState.restarts.isRestarting(process.id, in: topology, at: now)
        else { return .admit }
        guard let entry = leaderState.entry(process.id), entry.bootID == process.bootID else {
            return .wait
        }
        guard now < entry.bootIDSince.advanced(by: Self.heirPatience) else { return .admit }
        guard topology.lists(process.id, bootID: process.metadata.heirOf) else {
            return entry.loading == .running ? .wait : .admit
        }
        if topology.handOffs.contains(where: { $0.source == process.id && $0.phase == .switched }) {
            return .wait
        }
        guard entry.loading != .complete else { return .admit }
        let partners = topology.backupPartners(of: process.id)
        let copies = state.backups.counts(of: process.id).reduce(BackupCount(), +)
        guard entry.loading == .partial else {
            let since = (partners ?? []).reduce(entry.bootIDSince) {
                max($0, leaderState.arrival(of: $1.id))
            }
            let isLate =
                partners?.allSatisfy(isRunning) == true && copies.missing == 0
                && now >= since.advanced(by: Self.loadingLag)
            return isLate && settings.movesItems && !state.operatorOverrides.isPaused
                ? .replace : .wait
        }
        guard copies.missing * 2 <= copies.items else { return .admit }
        return switch partners?.map(items).max() ?? .partial {
        case .complete: .admitEmpty
        case .partial: .admit
        case .running: .wait
        }
    }

    /// Returns true if the process that the table lists is alive.
    func isRunning(_ member: Member) -> Bool {
        process(of: member.id).map { $0.status == .alive && $0.bootID == member.bootID } ?? false
    }

    /// Returns the state of a member's items; those of an absent one may yet be loaded.
    private func items(of member: Member) -> ItemLoading {
        if isRunning(member) { return .complete }
        guard let process = process(of: member.id), process.bootID > member.bootID,
            let entry = leaderState?.entry(member.id), entry.bootID == process.bootID
        else { return .running }
        return process.metadata.heirOf == member.bootID ? entry.loading : .partial
    }
}
