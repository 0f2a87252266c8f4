// Faults and drills for the fast failover:
//
// - A short stall removes no member, and a lost member's keys are soon served again.
// - A member is accused although it runs. It learns of its removal late, keeps asking the
//   witnesses, and has clients, while witnesses lag behind or restart.

import ControlPlane
import Placement
import Primitives
import Raft

extension WholeCluster {
    /// The time within which the next owner serves a lost member's keys.
    private static let failoverTime: Int64 = 900_000_000
    /// The pauses that end around the time of an early removal.
    private static let stalls: ClosedRange<Int64> = 400_000_000...2_000_000_000

    /// Sometimes changes the setting, or stalls a node for about as long as its short lease.
    mutating func disturbFailover(at index: Int) throws(Finding) {
        guard options.failsOverFast, let ring = nodes[index].process?.table?.topology.ring else {
            return
        }
        if accusing.chance(permille: ring.failsOverFast ? 5 : 100) {
            try ask(.failOver(fast: !ring.failsOverFast), at: index)
        } else if accusing.chance(permille: 25), nodes[index].machine.pausedUntil <= world.now {
            let time = min(accusing.within(Self.stalls), accusing.within(Self.stalls))
            world.note("world: \(nodes[index].name) stalls for \(time / 1_000_000) ms")
            nodes[index].machine.pause(from: world.now, until: world.now + time)
        }
    }

    mutating func drillFailover() throws(Finding) {
        guard options.failsOverFast else { return }
        for _ in 0..<3 {
            guard let victim = try awaitFastFailover() else { return }
            try accuseWrongly(victim)
        }
        if let victim = try awaitFastFailover() { try returnQuickly(victim) }
        if let victim = try awaitFastFailover() { try stallBriefly(victim) }
        if let victim = try awaitFastFailover() { try timeFailover(of: victim) }
        try awaitStableTable()
    }

    /// Waits until any owner could be removed early, and returns one; nil if that stays impossible.
    mutating func awaitFastFailover() throws(Finding) -> ClusterNode? {
        if let leader, leaderControl?.topology?.ring.failsOverFast == false {
            try ask(.failOver(fast: true), at: leader)
        }
        try awaitStableTable()
        for _ in 0..<10 {
            guard let leader, let control = leaderControl, let table = control.topology else {
                return nil
            }
            switch control.failoverObstacle(at: clock(of: leader)) {
            case nil:
                let owners = nodes.filter { table.owns($0.id) }
                return owners.count > 1 && isMissingNoDisk ? accusing.pick(owners) : nil
            case .rationed, .incompleteBackups, .slowDisk: try awaitStableTable()
            case .setting, .noLeader, .pausedRebalancing, .tooFewVoters: return nil
            }
        }
        return nil
    }

    private mutating func stallBriefly(_ victim: ClusterNode) throws(Finding) {
        let before = world.coverage[.earlyRemovals]
        world.note("drill: \(victim.name) stalls briefly")
        victim.machine.pause(from: world.now, until: world.now + 400_000_000)
        try run(until: world.now + 1_500_000_000)
        world.coverage.add(.stallsOutlasted)
        guard world.coverage[.earlyRemovals] != before else { return }
        throw Finding("a short stall removes no member", "\(victim.name) has stalled for 0.4 s")
    }

    private mutating func timeFailover(of victim: ClusterNode) throws(Finding) {
        world.note("drill: \(victim.name) is lost, with the fast failover")
        let end = world.now + Self.failoverTime
        if accusing.chance(permille: 500) {
            stop(
                victim.index, losingPower: accusing.chance(permille: 500), forHowLong: Self.lossTime
            )
        } else {
            victim.machine.pause(from: world.now, until: world.now + Self.lossTime)
        }
        try run(until: end)
        world.coverage.add(.failoversTimed)
        guard let control = leaderControl, control.id != victim.id,
            let removal = control.topology?.witnesses.earlyRemoval, removal.node == victim.id,
            control.topology?.memberIndex(of: victim.id) == nil,
            control.lease.settled >= removal.epoch
        else {
            throw Finding("a lost owner is replaced within 0.9 s", "\(victim.name); \(consensus)")
        }
        try run(until: end + Self.lossTime)
    }

    private mutating func accuseWrongly(_ victim: ClusterNode) throws(Finding) {
        if victim.index == leader {
            victim.machine.pause(from: world.now, until: world.now + 480_000_000)
            try run(until: world.now + 1_500_000_000)
        }
        guard victim.index != leader, let process = victim.process,
            let listed = leaderControl?.topology?.witnesses.nodes
        else { return }
        world.note("drill: \(victim.name) is accused wrongly")
        world.coverage.add(.wrongAccusations)
        lure = victim.index
        for number in clients.indices { clients[number].loyalty = 0 }
        let others = nodes.filter { listed.contains($0.id) && $0.index != victim.index }
        let lagging = accusing.pick(others.filter { $0.index != leader })
        process.isDiskHeld = accusing.chance(permille: 700)
        process.areTablesHeld = accusing.chance(permille: 500)
        // Slow answers must not lengthen the short lease.
        let slowness = accusing.chance(permille: 300) ? accusing.within(0...400_000_000) : 0
        for node in others { world.network[from: node.index, to: victim.index].slowness = slowness }
        try run(until: world.now + slowness + 200_000_000)
        cutRequests(of: victim, to: others, by: 1)
        if accusing.chance(permille: 100) { try changeListSlowly(others) }
        // A witness that still answers the victim may restart just before the removal.
        let loyal = others.count > 3 && accusing.chance(permille: 300) ? lagging : nil
        if let loyal { cutRequests(of: victim, to: [loyal], by: -1) }
        let last = leaderControl?.raft.lastIndex
        try run(atMost: Self.failoverTime) { $0.leaderControl?.raft.lastIndex != last }
        if let loyal {
            cutRequests(of: victim, to: [loyal], by: 1)
            stop(loyal.index, losingPower: false, forHowLong: 0)
            try run(until: world.now + 600_000_000)
        }
        try lag(lagging, whileAskedBy: victim, others)
        (process.isDiskHeld, process.areTablesHeld, lure) = (false, false, nil)
        world.network.changeAll { $0.slowness = 0 }
        try settle(within: ClusterSimulation.recovery, "who was accused wrongly comes back")
    }

    /// Keeps a change of the list from being committed until the accusations have arrived.
    private mutating func changeListSlowly(_ witnesses: [ClusterNode]) throws(Finding) {
        try run(until: world.now + 450_000_000)
        let processes = witnesses.compactMap(\.process)
        for process in processes { process.isDiskHeld = true }
        if let leader { try ask(.failOver(fast: false), at: leader) }
        try run(until: world.now + 250_000_000)
        for process in processes { process.isDiskHeld = false }
    }

    /// Lets an accused node reach its witnesses for some moments, while one is late or restarts.
    private mutating func lag(
        _ witness: ClusterNode?, whileAskedBy victim: ClusterNode, _ others: [ClusterNode]
    ) throws(Finding) {
        let process = witness?.process
        process?.isDiskHeld = accusing.chance(permille: 700)
        for _ in 0..<3 {
            let reached = others.filter { _ in accusing.chance(permille: 700) }
            cutRequests(of: victim, to: reached, by: -1)
            try run(until: world.now + accusing.within(0...150_000_000))
            cutRequests(of: victim, to: reached, by: 1)
            if accusing.chance(permille: 600) { process?.isDiskHeld = false }
            try run(until: world.now + accusing.within(0...200_000_000))
            if let witness, accusing.chance(permille: 150) {
                stop(witness.index, losingPower: false, forHowLong: accusing.within(0...50_000_000))
            }
        }
        process?.isDiskHeld = false
        try run(until: world.now + accusing.within(0...1_000_000_000))
        if let witness, let leader, accusing.chance(permille: 400) {
            // The witness may have confirmed, and starts again with an older table.
            stop(witness.index, losingPower: false, forHowLong: 0)
            world.network[from: leader, to: witness.index].cuts += 1
            cutRequests(of: victim, to: [witness], by: -1)
            try run(until: world.now + 300_000_000)
            cutRequests(of: victim, to: [witness], by: 1)
            world.network[from: leader, to: witness.index].cuts -= 1
        }
        cutRequests(of: victim, to: others, by: -1)
    }

    private mutating func cutRequests(
        of victim: ClusterNode, to others: [ClusterNode], by count: Int
    ) {
        for node in others { world.network[from: victim.index, to: node.index].cuts += count }
    }
}
