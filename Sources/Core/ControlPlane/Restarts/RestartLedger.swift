// The leader's record of the members that restart in place.
//
// The nodes report their restarts in their lease requests, and repeat that with each request. A new
// leader therefore needs nothing from the log.
import Placement
import Primitives
import SWIM

/// A node's report on a restart in place.
public enum RestartNotice: UInt8, Sendable {
    /// No restart is in progress, or the successor has come too late.
    case none
    /// The process is about to stop, and should take part in no hand-off.
    case preparing
    /// The process serves nothing any more, and gives its lease back.
    case stopped
    /// The process succeeds one that has given its lease back, but some clients were disconnected.
    case succeeding
    /// The process succeeds one that has given its lease back, and has kept its clients.
    case succeedingInPlace
}

/// The restarts in place that a leader knows of, at most one per member.
struct RestartLedger: Sendable {
    private struct Record: Sendable {
        let id: NodeID
        /// The process that the routing table lists.
        let bootID: UInt64
        /// The process that sent the latest report.
        var reporter: UInt64
        var report: RestartNotice
        /// The time after which the latest report no longer counts.
        var end: Instant
        /// True once the listed process is known to have given its lease back.
        var hasStopped: Bool
    }

    /// The time for which a successor's report counts; it repeats the report while it is on time.
    private static let reportLifetime = Duration.milliseconds(200)

    private var records: [Record] = []

    /// Records the report in a lease request.
    mutating func note(
        _ request: LeaseRequest, from id: NodeID, _ topology: Topology?, at now: Instant
    ) {
        guard request.restart != .none || !records.isEmpty, let topology else { return }
        records.removeAll { !topology.lists($0.id, bootID: $0.bootID) }
        let place = records.firstIndex { $0.id == id }
        let known = place.map { records[$0] }
        let isSuccessor = request.restart == .succeeding || request.restart == .succeedingInPlace
        var bootID = isSuccessor ? request.predecessor : request.bootID
        // A new process that reports nothing ends the wait for a successor.
        if request.restart == .none {
            guard let known, request.bootID > known.bootID else { return }
            bootID = known.bootID
        }
        guard topology.lists(id, bootID: bootID), request.bootID >= known?.reporter ?? 0 else {
            return
        }
        let lifetime = isSuccessor ? Self.reportLifetime : RestartStage.longestPause
        let record = Record(
            id: id, bootID: bootID, reporter: request.bootID, report: request.restart,
            end: request.restart == .none ? now : now.advanced(by: lifetime),
            hasStopped: known?.hasStopped == true || isSuccessor || request.restart == .stopped)
        if let place { records[place] = record } else { records.append(record) }
    }

    private func record(of member: Member) -> Record? {
        records.first { $0.id == member.id && $0.bootID == member.bootID }
    }

    /// Returns true while a member's restart is on time, so that it must not be removed.
    func isRestarting(_ id: NodeID, in topology: Topology?, at now: Instant) -> Bool {
        records.contains {
            $0.id == id && now < $0.end && topology?.lists(id, bootID: $0.bootID) == true
        }
    }

    /// Returns the report of a process that is on time to succeed a member, or else nil.
    func succession(of id: NodeID, by bootID: UInt64, at now: Instant) -> RestartNotice? {
        records.first {
            $0.id == id && $0.reporter == bootID && $0.bootID != bootID && now < $0.end
        }?
        .report
    }

    /// Returns true if a process has kept its predecessor's clients, or may yet report that.
    func mayBeInPlace(_ process: SWIMInstance.Member, at now: Instant) -> Bool {
        records.contains { record in
            guard record.id == process.id, now < record.end else { return false }
            return record.reporter == record.bootID
                || record.reporter == process.bootID && record.report == .succeedingInPlace
        }
    }

    /// Returns true if a new process may take a member's place in the routing table.
    ///
    /// - Parameters:
    ///   - present: The member as the table lists it.
    ///   - leaseEnd: The expiry of the last lease that the member may have been granted.
    ///   - now: The leader's clock.
    /// - Returns: False while the member may still serve, or its successor has yet to report.
    func mayReplace(_ present: Member, leaseEnd: Instant, at now: Instant) -> Bool {
        guard let record = record(of: present) else { return now >= leaseEnd }
        // Gossip may announce the successor first, which must not make its restart a crash.
        if record.reporter == record.bootID && now < record.end { return false }
        return record.hasStopped || now >= leaseEnd
    }

    /// Returns the value of ``Member/restartedInPlace`` for a member that joins or changes.
    func isInPlace(_ member: Member, _ topology: Topology, at now: Instant) -> Bool {
        guard let present = topology.memberIndex(of: member.id).map({ topology.members[$0] })
        else { return false }
        guard present.bootID != member.bootID else { return present.restartedInPlace }
        return record(of: present) != nil
            && succession(of: member.id, by: member.bootID, at: now) == .succeedingInPlace
    }
}
