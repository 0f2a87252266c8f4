// The simulated operator, which replaces lost servers and makes random membership changes.

import Primitives
import Raft

/// The operator's state and goals.
struct RaftSteward {
    /// The interval between operator actions, in nanoseconds.
    static let interval: Int64 = 150_000_000

    /// The desired number of voters.
    var wantedVoters = 0
    /// The voters in the newest committed configuration.
    var committedVoters: [NodeID] = []
    var committedLearners: [NodeID] = []
    /// The identities whose disks were lost, which never return.
    var lost: [NodeID] = []
    /// The logs that were on the lost disks.
    var lostLogs: [NodeID: ShadowLog] = [:]
    /// A server whose file has been damaged while it was down.
    var damaged: NodeID?
    /// The next identity, for a machine with a new disk.
    var nextIdentity: UInt64 = 100
    /// True while the operator makes no changes, during a drill.
    var rests = false
    /// The operator's next ticket, above all client tickets.
    var nextTicket: UInt64 = 1 << 40
}

extension RaftCluster {
    /// Performs one round of operator actions.
    mutating func operate() throws(Finding) {
        world.schedule(.operate, after: RaftSteward.interval)
        guard !steward.rests, let leader, let configuration = nodes[leader].instance?.configuration
        else { return }
        if !isAtPeace, choices.chance(permille: 60) {
            world.coverage.add(.leadershipTransfers)
            let target = choices.chance(permille: 500) ? choices.pick(configuration.voters) : nil
            let heir = target.map { "\($0)" } ?? "anybody"
            world.note("operator: \(nodes[leader].id) hands over to \(heir)")
            return try step(.transferLeadership(to: target), on: leader)
        }
        guard let change = nextChange(configuration, leader: nodes[leader].id) else { return }
        try propose(change, on: leader)
    }

    /// Proposes a membership change on a server.
    mutating func propose(
        _ change: RaftInstance.MembershipChange, on index: Int
    ) throws(Finding) {
        steward.nextTicket += 1
        world.note("operator: \(change) at \(nodes[index].id)")
        try step(.propose(.change(change), ticket: steward.nextTicket), on: index)
    }

    /// Chooses the most urgent change: remove lost servers, promote learners, then add new servers.
    private mutating func nextChange(
        _ configuration: RaftInstance.Configuration, leader: NodeID
    ) -> RaftInstance.MembershipChange? {
        if let gone = configuration.members.first(where: { steward.lost.contains($0) }) {
            return .remove(gone)
        }
        let wants = configuration.voters.count < steward.wantedVoters
        if wants, let learner = choices.pick(configuration.learners) { return .promote(learner) }
        let outside = nodes.indices.filter {
            nodes[$0].instance != nil && !configuration.members.contains(nodes[$0].id)
        }
        if wants || choices.chance(permille: 100), let index = choices.pick(outside) {
            return .addLearner(nodes[index].id)
        }
        // Remove no server while a disk has damage that is not yet detected.
        guard !isAtPeace, steward.damaged == nil, choices.chance(permille: 80) else { return nil }
        if choices.chance(permille: 300), let learner = choices.pick(configuration.learners) {
            return choices.chance(permille: 500) ? .remove(learner) : .promote(learner)
        }
        guard configuration.voters.count > 2, let voter = choices.pick(configuration.voters)
        else { return nil }
        return choices.chance(permille: 500) ? .demote(voter) : .remove(voter)
    }

    /// Remembers the members when their entry is committed.
    mutating func noteMembers(_ configuration: RaftInstance.Configuration) {
        world.coverage.add(.membershipChanges)
        if configuration.learners.contains(where: { !steward.committedLearners.contains($0) }) {
            world.coverage.add(.learnersAdded)
        }
        if steward.committedVoters.contains(where: { !configuration.voters.contains($0) }) {
            world.coverage.add(.votersRemoved)
        }
        steward.committedVoters = configuration.voters
        steward.committedLearners = configuration.learners
    }

    /// Returns true if the cluster can tolerate losing this machine's disk permanently.
    ///
    /// Consensus only survives the loss of a minority, so no second disk is lost while any member
    /// still depends on the first.
    func canLoseDisk(of index: Int) -> Bool {
        guard steward.damaged == nil else { return false }
        let configurations = nodes.map { $0.instance?.configuration.voters ?? $0.lastVoters }
        return (configurations + [steward.committedVoters]).allSatisfy { voters in
            // A server without a configuration depends on no disk.
            voters.isEmpty
                || (voters.count > 2 && !voters.contains { steward.lost.contains($0) })
        }
    }

    /// Puts an empty disk into a machine that is down; it gets a new identity.
    mutating func replaceDisk(of index: Int) {
        precondition(nodes[index].instance == nil, "the disk of a running server is not replaced")
        let old = nodes[index].id
        if steward.damaged == old { steward.damaged = nil }
        nodes[index].machine.disk.wipe()
        nodes[index].files = RaftFiles(segmentLimit: segmentLimit)
        if has(.newDiskKeepsIdentity) { return }
        steward.lost.append(old)
        steward.lostLogs[old] = nodes[index].durableLog
        machines[old] = nil
        steward.nextIdentity += 1
        let id = NodeID(steward.nextIdentity)
        machines[id] = index
        nodes[index].id = id
        nodes[index].lastVoters = []
        nodes[index].log = ShadowLog()
        nodes[index].durableLog = ShadowLog()
        nodes[index].durable = RaftInstance.HardState()
        world.note("\(old) is gone, its machine becomes \(id)")
    }
}
