// A drill: one node is cut off while messages to it are still in flight, and keeps serving its
// clients until its lease expires. Meanwhile the cluster flushes everything. The flush must not
// complete until that node has stopped serving, or its clients would read flushed items.
//
// In half of the runs the node is the leader. Late heartbeat responses make it believe that it
// still leads long after the others have elected a new leader.

import ControlPlane
import Primitives
import Raft

extension WholeCluster {
    /// The victim and the fault, chosen at random for each run of the drill.
    private struct CutOff {
        let victim: Int
        /// The added delay of messages to or from the victim.
        let slowness: Int64
        let isSlowToReach: Bool
        /// True if the cut is in both directions; false if only the victim's messages are lost.
        let isDeaf: Bool
        /// The time from the cut, or the election that follows it, until everything is flushed.
        let flushAfter: Int64
    }

    /// The longest message delay in the drill, a fraction of a lease.
    private static let slowest: Int64 = 600_000_000
    /// The step by which the delay grows, kept below an election timeout so that the leader is not
    /// deposed early.
    private static let slowStep: Int64 = 120_000_000
    /// The time within which the other nodes must elect a leader.
    private static let election: Int64 = 5_000_000_000
    /// A time that covers a lease, its clock-drift margin and failure detection by gossip.
    private static let silence: Int64 = 3_500_000_000

    /// Cuts a node off, if the remaining voters still form a majority.
    mutating func cutOff() throws(Finding) {
        guard let leader, let plan = drawCutOff(leader) else { return }
        world.coverage.add(.cutOffs)
        let name = nodes[plan.victim].name
        world.note("drill: \(name) becomes slow by \(plan.slowness / 1_000_000) ms")
        lure = plan.victim
        for number in clients.indices { clients[number].loyalty = 0 }
        try slowDown(plan)
        world.note("drill: \(name) is cut off")
        changeCuts(plan, by: 1)
        let cut = world.now
        if plan.victim == leader { try awaitOtherLeader(than: plan.victim) }
        try run(until: world.now + plan.flushAfter)
        let others = nodes.indices.filter { $0 != plan.victim && nodes[$0].process != nil }
        if let index = choices.pick(others) {
            try flush(havoc.chance(permille: 500) ? "key-" : nil, at: index)
        }
        try run(until: cut + Self.silence)
        changeCuts(plan, by: -1)
        world.network.changeAll { $0.slowness = 0 }
        lure = nil
        world.note("drill: \(name) is back")
        try settle(within: ClusterSimulation.recovery, "who was cut off comes back")
    }

    private mutating func drawCutOff(_ leader: Int) -> CutOff? {
        let members = nodes.indices.filter { $0 != leader }
        let plan = CutOff(
            victim: havoc.chance(permille: 500) ? leader : havoc.pick(members) ?? leader,
            slowness: havoc.within(0...Self.slowest), isSlowToReach: havoc.chance(permille: 700),
            isDeaf: havoc.chance(permille: 500), flushAfter: havoc.within(0...1_000_000_000))
        return canElect(without: plan.victim, under: leader) ? plan : nil
    }

    /// Returns true if the leader's voters have a majority without one node.
    func canElect(without victim: Int, under leader: Int) -> Bool {
        let voters = nodes[leader].process?.control.raft.configuration.voters ?? []
        // A node that gave up its vote because of a full disk, or that was replaced under another
        // name, may still be listed as a voter.
        let rest = voters.filter { voter in
            nodes.contains { node in
                node.id == voter && node.index != victim && !node.isDiskFull
                    && node.process?.control.hasDisk == true
            }
        }
        return rest.count * 2 > voters.count
    }

    private mutating func slowDown(_ plan: CutOff) throws(Finding) {
        var slowness: Int64 = 0
        while slowness < plan.slowness {
            slowness = min(plan.slowness, slowness + Self.slowStep)
            for other in nodes.indices where other != plan.victim {
                if plan.isSlowToReach {
                    world.network[from: other, to: plan.victim].slowness = slowness
                } else {
                    world.network[from: plan.victim, to: other].slowness = slowness
                }
            }
            try run(until: world.now + Self.slowStep)
        }
        // Wait until the messages sent with a shorter delay have arrived.
        try run(until: world.now + plan.slowness)
    }

    private mutating func changeCuts(_ plan: CutOff, by count: Int) {
        for other in nodes.indices where other != plan.victim {
            world.network[from: plan.victim, to: other].cuts += count
            if plan.isDeaf { world.network[from: other, to: plan.victim].cuts += count }
        }
    }

    mutating func awaitOtherLeader(than victim: Int) throws(Finding) {
        let end = world.now + Self.election
        while leader == victim || leader == nil {
            guard world.now < end else {
                throw Finding(
                    "others elect a leader", "\(nodes[victim].name) is cut off: \(consensus)")
            }
            try run(until: world.now + 10_000_000)
        }
    }
}
