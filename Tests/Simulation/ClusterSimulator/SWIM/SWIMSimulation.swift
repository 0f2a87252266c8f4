// One run of a SWIM cluster: startup, a phase with faults, recovery and a drill.

import Primitives
import SWIM

/// Runs a seed of a SWIM cluster.
enum SWIMSimulation {
    /// The time after the last fault by which no live member may be considered suspect or dead.
    static let recoveryMilliseconds: Int64 = 10_000
    /// The further time in which every member completes a push-pull: one interval plus a margin.
    static let exchangeMilliseconds: Int64 = 35_000

    /// Runs the seed to completion or to the first violation.
    static func run(_ options: SimulationOptions) -> SimulationReport {
        var cluster = SWIMCluster(options)
        var violation: Violation?
        do throws(Finding) {
            try cluster.gather()
            cluster.makeWar()
            try cluster.run(until: cluster.world.now + Int64(options.seconds) * 1_000_000_000)
            try cluster.makePeace()
            try cluster.run(milliseconds: recoveryMilliseconds)
            try cluster.judgeNobodyAccused()
            try cluster.run(milliseconds: exchangeMilliseconds)
            try cluster.judgeOneView()
            try cluster.drill()
        } catch {
            violation = Violation(
                property: error.property, detail: error.detail, tick: cluster.world.tick,
                milliseconds: cluster.world.now / 1_000_000)
        }
        return SimulationReport(
            seed: options.seed, digest: cluster.world.digest.value, ticks: cluster.world.tick,
            coverage: cluster.world.coverage, violation: violation,
            journal: cluster.world.journal.lines)
    }
}

extension SWIMCluster {
    /// Starts all members and checks that they find each other and raise no suspicion.
    mutating func gather() throws(Finding) {
        for index in nodes.indices { try startProcess(on: index) }
        try run(milliseconds: 5_000)
        try judgeOneView()
        tally = Tally(count: nodes.count)
        try run(milliseconds: 5_000)
        guard tally.suspicions == 0 else {
            throw Finding("no fault, no suspicion", "\(tally.suspicions) suspicions")
        }
    }

    /// Runs one of the drills, chosen by the seed.
    mutating func drill() throws(Finding) {
        tally = Tally(count: nodes.count)
        // First let the members' local health multipliers recover.
        try run(milliseconds: 5_000)
        let up = nodes.indices.filter { nodes[$0].instance != nil }.shuffled(using: &havoc)
        guard up.count > 2 else { return }
        tally = Tally(count: nodes.count)
        switch options.seed % 9 {
        case 0: try crash([up[0]])
        case 1: try leave(up[0])
        case 2: try cutOneWay(from: up[0], to: up[1])
        case 3: try pause(Array(up[..<(up.count * 3 / 10)]))
        case 4: try crash(Array(up[..<((up.count - 1) / 2)]))
        case 5: try flap(up[0])
        case 6: try blockDatagrams(up)
        case 7: try blind(up[0])
        default: try losePackets()
        }
    }

    /// Checks that crashes are detected within 2n - 1 probe periods (DSN 2002, section 4.3) plus
    /// the longest suspicion and the time for gossip.
    private mutating func crash(_ victims: [Int]) throws(Finding) {
        world.note("drill: \(victims.map { nodes[$0].id }) crash")
        for index in victims {
            nodes[index].isGone = true
            stop(index, forHowLong: nil)
        }
        let periods = Int64(2 * nodes.count - 1) * Int64(settings.periodMilliseconds)
        try run(
            milliseconds: periods + Int64(settings.suspicionMaximumMilliseconds) + 3_000)
        try judgeOneView()
        for index in nodes.indices where nodes[index].instance != nil {
            guard tally.deaths[index] == 0 else {
                throw Finding("survivors are not declared dead", "\(nodes[index].id) was")
            }
        }
    }

    private mutating func leave(_ index: Int) throws(Finding) {
        world.note("drill: \(nodes[index].id) leaves")
        nodes[index].isGone = true
        try step(.leave, on: index)
        try run(milliseconds: 2_500)
        for other in nodes.indices where nodes[other].instance != nil {
            let seen = nodes[other].instance?.member(nodes[index].id)
            guard seen?.status == .left else {
                throw Finding("a good-bye is heard", "\(nodes[other].id) did not hear it")
            }
        }
    }

    /// Checks that probes get through via relays when one direction of a link is cut.
    private mutating func cutOneWay(from one: Int, to other: Int) throws(Finding) {
        world.note("drill: \(nodes[one].id) does not reach \(nodes[other].id)")
        world.network[from: one, to: other].cuts += 1
        try run(milliseconds: 20_000)
        world.network[from: one, to: other].cuts -= 1
        guard tally.deaths[one] + tally.deaths[other] == 0, tally.suspicions == 0 else {
            throw Finding(
                "relays reach whom a broken path does not",
                "\(tally.suspicions) suspicions, \(tally.deaths[other]) verdicts")
        }
    }

    /// Checks that streams alone suffice: no member is suspected, and a crash is detected in time.
    private mutating func blockDatagrams(_ up: [Int]) throws(Finding) {
        world.note("drill: no datagram passes")
        world.network.changeAll { $0.datagramCuts += 1 }
        try run(milliseconds: 20_000)
        guard tally.suspicions == 0 else {
            throw Finding("who answers over a stream is there", "\(tally.suspicions) suspicions")
        }
        try crash([up[0]])
    }

    /// Checks that a member that cannot resolve names does not make others suspect each other.
    private mutating func blind(_ index: Int) throws(Finding) {
        world.note("drill: \(nodes[index].id) finds nobody")
        world.network.blind(index, by: 1)
        blindMember = index
        try run(milliseconds: 30_000)
        blindMember = nil
        world.network.blind(index, by: -1)
        try run(milliseconds: 10_000)
        try judgeNobodyAccused()
    }

    /// Checks that members pausing for 2 s of every 2.3 s declare no healthy member dead
    /// (Lifeguard).
    private mutating func pause(_ slow: [Int]) throws(Finding) {
        world.note("drill: \(slow.map { nodes[$0].id }) stand still again and again")
        for _ in 0..<10 {
            for index in slow { nodes[index].machine.pausedUntil = world.now + 2_000_000_000 }
            try run(milliseconds: 2_300)
        }
        for index in nodes.indices where !slow.contains(index) {
            guard tally.deaths[index] == 0 else {
                throw Finding(
                    "no healthy member is declared dead by slow ones", "\(nodes[index].id) was")
            }
        }
    }

    /// Checks that with 10% packet loss, relays and refutations keep all members alive.
    private mutating func losePackets() throws(Finding) {
        world.note("drill: 10 % of all packets are lost")
        world.network.changeAll { $0.lossPermille = 100 }
        try run(milliseconds: 60_000)
        world.network.changeAll { $0.lossPermille = 0 }
        guard tally.deaths.allSatisfy({ $0 == 0 }) else {
            throw Finding("loss kills nobody", "\(tally.deaths) verdicts, by member")
        }
    }

    /// Checks that a member that stops for eight seconds again and again harms no other.
    private mutating func flap(_ index: Int) throws(Finding) {
        world.note("drill: \(nodes[index].id) comes and goes")
        for _ in 0..<7 {
            nodes[index].machine.pausedUntil = world.now + 8_000_000_000
            try run(milliseconds: 8_300)
        }
        guard nodes.indices.allSatisfy({ $0 == index || tally.deaths[$0] == 0 }) else {
            throw Finding(
                "a flapping member kills nobody else", "\(tally.deaths) verdicts, by member")
        }
    }
}
