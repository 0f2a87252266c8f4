// Drills: single faults in an otherwise healthy cluster, each with its expected outcome
// (dissertation 6.2, 9.6; Howard and Abraham, "Raft does not guarantee liveness in the face of
// network faults").

import Primitives
import Raft

extension RaftCluster {
    /// The time that a cluster without faults may take to settle, allowing for a few split votes.
    static let settlingTime: Int64 = 5_000_000_000

    /// Runs all drills in sequence.
    mutating func drill() throws(Finding) {
        guard options.nodes > 2 else { return }
        try memberReturns()
        try leaderIsCutOff()
        try partialPartitionSettles()
        try leaderSends()
        try changeMembersInTrouble()
    }

    /// Checks that a member returning from a partition does not depose the leader, thanks to
    /// pre-votes.
    ///
    /// While clients write, the member's outdated log alone would cost it the votes, so the drill
    /// is repeated without clients.
    mutating func memberReturns() throws(Finding) {
        let before = try leadership()
        let others = nodes.indices.filter { $0 != before.leader && isVoter($0, of: before.leader) }
        guard let member = choices.pick(others) else { return }
        world.note("drill: \(nodes[member].id) is away and comes back")
        setCut(of: [member], from: nodes.indices.filter { $0 != member }, by: 1)
        try run(until: world.now + 1_500_000_000)
        setCut(of: [member], from: nodes.indices.filter { $0 != member }, by: -1)
        try run(until: world.now + 1_000_000_000)
        let after = try leadership()
        guard after == before else {
            throw Finding(
                "a returning member deposes nobody",
                "\(nodes[before.leader].id) led term \(before.term), now \(nodes[after.leader].id)"
                    + " leads term \(after.term)")
        }
    }

    /// Checks that restarted voters elect nobody for an election timeout.
    ///
    /// The clients must have stopped, so that the waiting candidate's log is up to date.
    mutating func restartedVotersStayLoyal() throws(Finding) {
        let before = try leadership().leader
        let voters = nodes.indices.filter { $0 != before && isVoter($0, of: before) }
        guard voters.count > 1, let candidate = choices.pick(voters) else { return }
        let restarting = voters.filter { $0 != candidate }
        world.note("drill: \(nodes[candidate].id) stands for election while the others restart")
        setCut(of: [before], from: [candidate], by: 1)
        try run(until: world.now + 700_000_000)
        setCut(of: [before], from: restarting, by: 1)
        for index in restarting { stop(index, losingPower: false, forHowLong: 1_000_000) }
        // The shortest election timeout is 300 ms.
        try run(until: world.now + 200_000_000)
        guard !nodes[candidate].leads else {
            throw Finding("restarted voters wait for the leader", "\(nodes[candidate].id) leads")
        }
        setCut(of: [before], from: voters, by: -1)
    }

    /// Checks that a leader without a majority grants no read, steps down within an election
    /// timeout and is replaced.
    private mutating func leaderIsCutOff() throws(Finding) {
        let before = try leadership()
        let others = nodes.indices.filter { $0 != before.leader }
        world.note("drill: leader \(nodes[before.leader].id) is cut off")
        setCut(of: [before.leader], from: others, by: 1)
        clients.begun += 1
        clients.isolatedRead = clients.begun
        try step(.read(ticket: clients.begun), on: before.leader)
        // The shortest election timeout on a clock that is 1% slow, plus a tick.
        try run(until: world.now + 320_000_000)
        guard !nodes[before.leader].leads else {
            throw Finding("check-quorum", "\(nodes[before.leader].id) leads without a majority")
        }
        try run(until: world.now + Self.settlingTime)
        let after = try leadership()
        setCut(of: [before.leader], from: others, by: -1)
        guard after.leader != before.leader else {
            throw Finding("a lost leader is replaced", "nobody but it leads")
        }
        world.coverage.add(.stepDowns)
        try run(until: world.now + 1_000_000_000)
    }

    /// Checks that the cluster settles when two voters can each reach only one of the other, fully
    /// connected voters.
    private mutating func partialPartitionSettles() throws(Finding) {
        let leader = try leadership().leader
        let voters = nodes.indices.filter { isVoter($0, of: leader) }.shuffled(using: &choices)
        guard voters.count >= 5 else { return }
        let core = Array(voters.dropLast(2))
        let fourth = voters[voters.count - 2]
        let fifth = voters[voters.count - 1]
        let cuts = [
            (fourth, core.filter { $0 != core[1] } + [fifth]),
            (fifth, core.filter { $0 != core[2] }),
        ]
        world.note("drill: partial partition of \(voters.map { nodes[$0].id })")
        for (one, others) in cuts { setCut(of: [one], from: others, by: 1) }
        try run(until: world.now + Self.settlingTime)
        let settled = try leadership()
        try run(until: world.now + 2_000_000_000)
        let after = try leadership()
        for (one, others) in cuts { setCut(of: [one], from: others, by: -1) }
        guard settled == after else {
            throw Finding(
                "a partial partition settles", "term \(settled.term) became \(after.term)")
        }
        try run(until: world.now + Self.settlingTime)
    }

    /// Checks that a leadership transfer promptly makes the named voter the leader.
    private mutating func leaderSends() throws(Finding) {
        let before = try leadership()
        let others = nodes.indices.filter { $0 != before.leader && isVoter($0, of: before.leader) }
        guard let heir = choices.pick(others) else { return }
        world.note("drill: \(nodes[before.leader].id) hands over to \(nodes[heir].id)")
        try step(.transferLeadership(to: nodes[heir].id), on: before.leader)
        // Well below an election timeout, since a transfer must not wait for one.
        try run(until: world.now + 150_000_000)
        guard try leadership().leader == heir else {
            throw Finding("leadership transfer", "\(nodes[heir].id) does not lead")
        }
    }

    /// A leader and its term.
    struct Leading: Equatable {
        var leader: Int
        var term: UInt64
    }

    /// Returns the leader and its term.
    func leadership() throws(Finding) -> Leading {
        guard let leader, let term = nodes[leader].instance?.term else {
            throw Finding("a healthy cluster has a leader", "there is none")
        }
        return Leading(leader: leader, term: term)
    }

    func isVoter(_ index: Int, of leader: Int) -> Bool {
        nodes[leader].instance?.configuration.voters.contains(nodes[index].id) ?? false
    }

    /// Cuts or restores the links between two groups.
    mutating func setCut(of some: [Int], from others: [Int], by change: Int) {
        for one in some {
            for other in others {
                world.network[from: one, to: other].cuts += change
                world.network[from: other, to: one].cuts += change
            }
        }
    }
}
