// Decides when the cluster discards all ordinary items, because the majority had stopped.
//
// No write reaches any key in that time, and clients give up on every address. Nothing is committed
// either, so the replicated state still names the voters' previous processes when they return. The
// leader checks this before it admits a process or changes the voters, which would erase that.

import Placement
import Primitives
import Raft
import SWIM

/// Compares the voters' processes with those that the replicated state knows.
struct MajorityWatch {
    /// The time for which a lease request shows that a suspected voter runs.
    private static let requestLifetime = Duration.seconds(1)

    private let topology: Topology
    private let book: AddressBook
    private let voters: [NodeID]
    /// The processes that have followed one that ended, and that the cluster has yet to record.
    private(set) var returned: [SWIMInstance.Member] = []
    /// The number of voters that do not run.
    private var absent = 0

    /// Takes the leader's view; nil if no voter has a new process, or the cluster keeps all items.
    init?(_ leader: ControlPlaneInstance, at now: Instant) {
        guard let topology = leader.topology, topology.ring.afterOutage != .keep else { return nil }
        (self.topology, book) = (topology, leader.state.addresses)
        voters = leader.raft.configuration.voters
        for voter in voters {
            let process = voter == leader.id ? leader.swim.myself : leader.swim.member(voter)
            let isRestarting =
                voter == leader.id
                ? leader.restart.isArriving(at: now)
                : leader.leaderState?.restarts.isRestarting(voter, in: topology, at: now) == true
            guard !isRestarting else { continue }
            let heard = leader.leaderState?.entry(voter)?.lastHeard
            let isHeard = heard.map { now < $0.advanced(by: Self.requestLifetime) } ?? false
            guard let process, process.status == .alive || process.status.isLive && isHeard else {
                absent += 1
                continue
            }
            if isNew(process) { returned.append(process) }
        }
        guard !returned.isEmpty else { return nil }
    }

    private func isNew(_ process: SWIMInstance.Member) -> Bool {
        let known = (topology.members + book.entries.map(\.member)).filter { $0.id == process.id }
        return !known.isEmpty && known.allSatisfy { $0.bootID < process.bootID }
    }

    /// False while gossip lacks some of the voters that have elected the leader.
    var isComplete: Bool { 2 * absent < voters.count }

    /// True if most voters were down at once.
    var wasLost: Bool { 2 * (returned.count + absent) > voters.count }

    /// Returns the next command that discards items, after those for the members in `done`.
    func discarding(after done: [NodeID]) -> Command? {
        let processes = returned.compactMap { Member($0) }
        let left = topology.nodesWithKnownKeys.filter { !done.contains($0.id) }
        guard let member = left.first ?? topology.members.first, !processes.isEmpty else {
            return nil
        }
        let isLast = left.count <= 1
        return .discardAll(keysOf: member, returned: isLast ? processes : [])
    }
}
