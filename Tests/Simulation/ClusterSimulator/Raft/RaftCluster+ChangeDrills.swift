// Drills in which a leader fails before it commits a membership change (dissertation 4.1 and 4.2.2;
// Ongaro, "bug in single-server membership changes", raft-dev 2015). Random faults almost never
// produce these cases, which need an even number of voters and specific cuts within a millisecond.

import Primitives
import Raft

extension RaftCluster {
    /// Runs one of the drills for half of the seeds, since each takes several seconds.
    mutating func changeMembersInTrouble() throws(Finding) {
        guard options.seed % 4 < 2 else { return }
        steward.rests = true
        if let scene = try evenVoters() {
            if options.seed % 4 == 0 {
                try changesByTwoLeaders(scene)
            } else {
                try leaverIsNeeded(scene)
            }
        }
        steward.rests = false
        // The operator restores the desired number of voters.
        try run(until: world.now + 2_000_000_000)
    }

    /// An even number of voters, and a learner that was demoted to make it even.
    private struct Scene {
        var leader: Int
        var others: [Int]
        var learner: Int
    }

    /// Demotes one of an odd number of voters to a learner; returns nil if that is not possible.
    private mutating func evenVoters() throws(Finding) -> Scene? {
        let leader = try leadership().leader
        let others = nodes.indices.filter { $0 != leader && isVoter($0, of: leader) }
            .shuffled(using: &choices)
        guard others.count >= 4, others.count.isMultiple(of: 2), let learner = others.last
        else { return nil }
        try propose(.demote(nodes[learner].id), on: leader)
        try run(until: world.now + 500_000_000)
        guard nodes[leader].leads, !isVoter(learner, of: leader) else { return nil }
        return Scene(leader: leader, others: Array(others.dropLast()), learner: learner)
    }

    /// Checks that two leaders with different uncommitted changes cannot both reach a majority.
    ///
    /// With 2k voters, the leader promotes a learner, and only that learner hears of it. The next
    /// leader immediately removes the previous one while it reaches k of 2k - 1 voters, itself
    /// included. That group is then cut off, and the others, k + 1 of 2k + 1, continue.
    private mutating func changesByTwoLeaders(_ scene: Scene) throws(Finding) {
        let (leader, learner) = (scene.leader, scene.learner)
        world.note("drill: \(nodes[leader].id) promotes \(nodes[learner].id), unheard by the rest")
        setCut(of: [leader, learner], from: scene.others, by: 1)
        try propose(.promote(nodes[learner].id), on: leader)
        let deadline = world.now + Self.settlingTime
        var next: Int?
        while next == nil, world.now < deadline {
            try run(until: world.now + 50_000)
            next = scene.others.first { nodes[$0].leads }
        }
        guard let next else {
            throw Finding("a lost leader is replaced", "nobody leads of \(scene.others.count)")
        }
        let half = scene.others.filter { $0 != next }
        let followers = Array(half.prefix(scene.others.count / 2))
        let rest = Array(half.dropFirst(followers.count))
        world.note("drill: \(nodes[next].id) removes \(nodes[leader].id), heard by half")
        setCut(of: rest, from: followers + [next], by: 1)
        try propose(.remove(nodes[leader].id), on: next)
        try run(until: world.now + 200_000_000)
        world.note("drill: the other half goes on")
        setCut(of: [leader, learner], from: rest, by: -1)
        try run(until: world.now + Self.settlingTime)
        setCut(of: [leader, learner] + rest, from: followers + [next], by: -1)
        try run(until: world.now + Self.settlingTime)
        _ = try leadership()
    }

    /// Checks that a leader removed by an uncommitted change still runs for election if only its
    /// log can win (dissertation 4.2.2).
    ///
    /// Of 2k voters only k others are up, and they lack its last entry.
    private mutating func leaverIsNeeded(_ scene: Scene) throws(Finding) {
        let leader = scene.leader
        let others = nodes.indices.filter { $0 != leader }
        world.note("drill: \(nodes[leader].id) makes itself a learner, unheard")
        setCut(of: [leader], from: others, by: 1)
        try propose(.demote(nodes[leader].id), on: leader)
        for index in scene.others.dropLast((scene.others.count + 1) / 2) {
            stop(index, losingPower: false, forHowLong: Self.settlingTime + 1_000_000_000)
        }
        try run(until: world.now + 1_000_000_000)
        setCut(of: [leader], from: others, by: -1)
        try run(until: world.now + Self.settlingTime - 1_000_000_000)
        guard self.leader != nil else {
            throw Finding(
                "who leaves stands while it is needed",
                "nobody leads, and \(nodes[leader].id) has the longest log")
        }
        try run(until: world.now + 2_000_000_000)
    }
}
