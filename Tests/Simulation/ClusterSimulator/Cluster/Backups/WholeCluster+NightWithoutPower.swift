// Drills for fixed machines: all nodes stop, in any order and at any pace, and start again. They
// must serve every backed-up item, although one node stays away, loads slowly or has saved only a
// part. No deleted item may come back with that node.
import ControlPlane
import Placement
import Primitives
import Raft

extension WholeCluster {
    /// The times between two stops: together, during the other's drain, and long after it.
    private static let stopGaps: [ClosedRange<Int64>] = [
        0...0, 0...30_000_000, 0...300_000_000, 0...1_500_000_000, 10_000_000_000...10_000_000_000,
    ]
    /// The time after which the simulator would no longer start a stopped node by itself.
    private static let night: Int64 = 5_000_000_000
    /// The time for which a read of a backed-up key waits for its item.
    private static let loadingPatience: Int64 = 60_000_000_000

    /// Stops all nodes, starts all but one, and later that one.
    mutating func stopAllAndStartMajority(_ values: inout [Int: String]) throws(Finding) {
        let machines = Array(nodes)
        guard settings.movesItems, machines.count > 2, values.count > 1,
            try restoreSetup(of: machines), let absent = backups.random.pick(machines)
        else { return }
        let keys = values.keys.sorted()
        for key in keys { values[key] = try store(key, through: machines.map(\.index)) }
        try logOut(keys[0], &values, at: absent.index)
        try stopInAnyOrder(machines)
        if backups.random.chance(permille: 300), let early = backups.random.pick(machines) {
            world.note("drill: \(early.name) starts alone, and stops again")
            early.keeper.memoryFile = nil
            try start(early.index)
            try run(until: world.now + backups.random.within(0...3_000_000_000))
            try stopInAnyOrder([early])
        }

        world.note("drill: all nodes but \(absent.name) start again")
        let started = machines.filter { $0 !== absent }
        for node in started.shuffled(using: &backups.random) {
            node.keeper.memoryFile = nil
            try start(node.index)
            try run(until: world.now + backups.random.within(0...2_000_000_000))
        }
        try run(atMost: ClusterSimulation.recovery) { $0.serves(with: started, without: absent) }
        guard serves(with: started, without: absent) else {
            throw Finding("any majority starts a stopped cluster", consensus)
        }
        world.coverage.add(.majoritiesStarted)
        for key in keys { try expect(key, toBe: values[key], at: started[0].index) }
        try logOut(keys[1], &values, at: started[1].index)

        absent.keeper.memoryFile = nil
        for node in nodes { try start(node.index) }
        _ = try awaitProtection()
        for key in keys { try expect(key, toBe: values[key], at: absent.index) }
    }

    /// Stops and starts all nodes, one of which saves only a part of its items or loads slowly.
    mutating func stopAllAndHamperOne(_ values: inout [Int: String]) throws(Finding) {
        let machines = Array(nodes)
        guard settings.movesItems, machines.count > 2, values.count > 1,
            try restoreSetup(of: machines), let hampered = backups.random.pick(machines)
        else { return }
        let keys = values.keys.sorted()
        for key in keys { values[key] = try store(key, through: machines.map(\.index)) }
        hampered.keeper.unsavedPermille = backups.random.pick([0, 500, 1_000])
        try stopInAnyOrder(machines, gaps: [0...30_000_000])
        world.note("drill: all nodes start again, and \(hampered.name) is hampered")
        hampered.keeper.loadsSlowly = backups.random.chance(permille: 600)
        for node in machines.shuffled(using: &backups.random) {
            node.keeper.memoryFile = nil
            try start(node.index)
            try run(until: world.now + backups.random.within(0...200_000_000))
        }
        world.coverage.add(.hamperedStarts)
        for key in keys {
            let entry = backups.random.below(machines.count)
            try expect(key, toBe: values[key], at: entry, patience: Self.loadingPatience)
        }
        try logOut(keys[0], &values, at: hampered.index)
        _ = try awaitProtection()
        for key in keys { try expect(key, toBe: values[key], at: hampered.index) }
    }

    /// Undoes what the faults and the operator have left, and returns false if that is impossible.
    private mutating func restoreSetup(of machines: [ClusterNode]) throws(Finding) -> Bool {
        for node in machines {
            guard try awaitProtection() != nil, isMissingNoDisk else { return false }
            try ask(.steer(.keep(node.id)), at: node.index)
            try ask(.steer(.weigh(.init(node.id, 1))), at: node.index)
            guard node.process?.items.header == nil || node.process?.control.hasDisk == false
            else { continue }
            stop(node.index, losingPower: false, forHowLong: 0)
        }
        return try awaitProtection() != nil && isMissingNoDisk
    }

    private mutating func stopInAnyOrder(
        _ machines: [ClusterNode], gaps: [ClosedRange<Int64>] = stopGaps
    ) throws(Finding) {
        isShuttingDown = true
        for node in machines.shuffled(using: &backups.random) {
            world.note("drill: \(node.name) stops for the night")
            try beginStop(of: node.index)
            let gap = backups.random.pick(gaps) ?? 0...0
            try run(until: world.now + backups.random.within(gap))
        }
        try run(atMost: ClusterSimulation.recovery) { _ in machines.allSatisfy { $0.process == nil }
        }
        guard machines.allSatisfy({ $0.process == nil }) else {
            throw Finding("a node leaves in time", consensus)
        }
        try run(until: world.now + Self.night)
        isShuttingDown = false
    }

    /// Returns true if these nodes are members with a lease, and no key waits for the absent one.
    private func serves(with started: [ClusterNode], without absent: ClusterNode) -> Bool {
        started.allSatisfy { node in
            guard let process = node.process, let topology = process.table?.topology else {
                return false
            }
            return topology.lists(node.id, bootID: process.bootID)
                && topology.memberIndex(of: absent.id) == nil
                && clock(of: node.index) < process.lease.end
        }
    }

    mutating func logOut(_ key: Int, _ values: inout [Int: String], at entry: Int)
        throws(Finding)
    {
        let (delete, reply) = try carryOut(.delete, key, at: entry, patience: Self.outagePatience)
        guard reply == .done || reply == .miss else {
            throw Finding("a backed-up key's write waits for an owner", "\(delete.brief): \(reply)")
        }
        values[key] = nil
    }
}
