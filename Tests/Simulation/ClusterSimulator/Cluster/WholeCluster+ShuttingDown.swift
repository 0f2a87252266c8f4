// The last drill: the nodes leave one after the other, and the voters go down from three to one.

import ControlPlane
import Placement
import Primitives
import Raft

extension WholeCluster {
    /// The time limit for a node to leave.
    private static let leavingTime: Int64 = 20_000_000_000
    /// The time limit for the last owner, which has nothing to wait for.
    private static let lastLeavingTime: Int64 = 3_000_000_000

    /// Lets the owners leave in turn, in some seeds; none of them starts again.
    mutating func shutDown() throws(Finding) {
        guard founding.random.chance(permille: 400) else { return }
        isStopped = true
        try settle(within: ClusterSimulation.recovery, "a cluster is whole before it shuts down")
        try run(until: world.now + 1_000_000_000)
        isShuttingDown = true
        let killsSecondVoter = founding.random.chance(permille: 500)
        for node in nodes.shuffled(using: &founding.random) where node.weight > 0 {
            guard try leave(node, killingSecondVoter: killsSecondVoter) else { return }
            try run(until: world.now + 1_000_000_000)
        }
    }

    /// Lets a node leave, and watches the voters meanwhile; returns false if it ends with a kill.
    private mutating func leave(
        _ node: ClusterNode, killingSecondVoter: Bool
    ) throws(Finding) -> Bool {
        guard let topology = node.process?.control.topology else { return true }
        let isLastOwner = !topology.members.contains { $0.id != node.id && $0.weight > 0 }
        // A drained node that can vote takes over from the last owner.
        let hasSuccessor = nodes.contains { $0 !== node && $0.weight > 0 && couldVote($0) }
        let hasReplacement = nodes.count { $0 !== node && couldVote($0) } >= 3
        world.note("drill: \(node.name) leaves for good")
        if settings.stop.keepsVote {
            try ask(.retire, at: node.index)
            try run(atMost: Self.drillPatience) { _ in
                node.process?.control.state.addresses.retired.contains(node.id) != false
            }
        }
        try beginStop(of: node.index)
        let end =
            world.now + (isLastOwner && !hasSuccessor ? Self.lastLeavingTime : Self.leavingTime)
        while node.process != nil, world.now < end {
            try run(until: world.now + 1_000_000)
            guard let leader, let raft = nodes[leader].process?.control.raft,
                raft.configuration.voters.count == 2
            else { continue }
            if hasReplacement {
                throw Finding("a voter is replaced before it leaves", consensus)
            }
            let isCommitted = raft.commitIndex == raft.lastIndex
            if killingSecondVoter, isCommitted, !raft.configuration.voters.contains(node.id),
                nodes.count(where: { $0 !== node && couldVote($0) }) == 2
            {
                try killSecondVoter(beside: leader)
                return false
            }
        }
        guard node.process == nil else {
            throw Finding("a node leaves in time", "\(node.name) is still waiting; \(consensus)")
        }
        if isLastOwner { world.coverage.add(.lastOwnersLeft) }
        return true
    }

    private func couldVote(_ node: ClusterNode) -> Bool {
        guard let control = node.process?.control, control.hasDisk else { return false }
        return !control.state.operatorOverrides.isDraining(node.id, bootID: control.identity.bootID)
    }

    /// Kills the second of two voters once that configuration is committed; the leader must
    /// continue.
    private mutating func killSecondVoter(beside leader: Int) throws(Finding) {
        let voters = nodes[leader].process?.control.raft.configuration.voters ?? []
        for node in nodes where node.index != leader && voters.contains(node.id) {
            world.note("drill: \(node.name) is killed as the second voter")
            stop(node.index, losingPower: false, forHowLong: 0)
        }
        // This address needs a table change, which cannot be committed with one of two voters down.
        try step(.resolved(clientIP: "198.51.100.1"), on: leader)
        try run(until: world.now + 2_000_000_000)
        guard self.leader == nil else { return }
        throw Finding("a leader steps away from two voters at once", consensus)
    }
}
