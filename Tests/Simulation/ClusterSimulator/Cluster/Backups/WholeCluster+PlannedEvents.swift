// A drill: no planned event lowers the protection.
//
// During the event, every acknowledged value must be in the memory of two nodes. One machine is
// then killed, and no value may miss. Neither check asks the cluster what it considers protected.
import ControlPlane
import Placement
import Primitives
import Raft

extension WholeCluster {
    private enum PlannedEvent: CaseIterable {
        case drain, join, stop, comeBack, crossing, restartInPlace
    }

    /// Begins an event, and kills a machine after some of its tables.
    mutating func loseMachineDuringEvent(_ values: inout [Int: String]) throws(Finding) {
        guard try awaitProtection() != nil, isMissingNoDisk, settings.movesItems,
            !values.isEmpty,
            leaderControl?.state.operatorOverrides.isPaused == false,
            let owners = leaderControl?.topology?.members.filter({ $0.weight > 0 }),
            owners.count > 2, let event = backups.random.pick(PlannedEvent.allCases),
            let subject = backups.random.pick(
                nodes.dropFirst().filter { node in owners.contains { $0.id == node.id } })
        else { return }
        world.note("drill: a machine is lost during a \(event) of \(subject.name)")
        try begin(event, of: subject)
        let isDown = event == .stop || event == .restartInPlace
        let victim = isDown ? subject.index : backups.random.below(nodes.count)
        let entries = nodes.indices.filter { $0 != victim && $0 != subject.index }
        let last = (topologies.keys.max() ?? 0) + UInt64(backups.random.below(24))
        let end = world.now + backups.random.within(0...4_000_000_000)
        while topologies[last] == nil, world.now < end, subject.process != nil {
            let restarting = event == .restartInPlace ? subject : nil
            try judgeTwoCopies(of: values, restarting: restarting)
            for node in nodes where node !== restarting { try judgeReads(of: values, on: node) }
            try use(&values, through: entries)
        }
        // A returning node may not be a voter again yet.
        if isDown || isMissingNoDisk && leaderControl?.raft.configuration.voters.count ?? 0 > 2 {
            world.coverage.add(.machinesLostInEvents)
            stop(
                victim, losingPower: backups.random.chance(permille: 500), forHowLong: Self.lossTime
            )
        }
        for key in values.keys.sorted() { try expect(key, toBe: values[key], at: entries[0]) }
        try run(until: world.now + Self.lossTime)
        if let leader { try ask(.steer(.keep(subject.id)), at: leader) }
        try settle(within: ClusterSimulation.recovery, "a lost machine comes back")
        for key in values.keys.sorted() { try expect(key, toBe: values[key], at: entries[0]) }
    }

    private mutating func begin(_ event: PlannedEvent, of node: ClusterNode) throws(Finding) {
        switch event {
        case .drain, .join:
            try ask(
                .steer(.drain(.init(node.id, bootID: node.process?.bootID ?? 0))), at: node.index)
            guard event == .join else { return }
            try run(atMost: ClusterSimulation.recovery) {
                $0.leaderControl?.topology?.members.first { $0.id == node.id }?.weight == 0
            }
            try ask(.steer(.keep(node.id)), at: node.index)
        case .stop: try beginStop(of: node.index)
        case .comeBack:
            stop(node.index, losingPower: false, forHowLong: Self.lossTime)
            try run(until: world.now + Self.lossTime)
            try run(atMost: ClusterSimulation.recovery) { cluster in
                node.process.map { cluster.isMember(node.index, $0.bootID) } == true
            }
        case .crossing:
            guard following.kind != nil, let topology = leaderControl?.topology else { return }
            try ask(.followMode(.on), at: node.index)
            try run(until: world.now + 100_000_000)
            try follow(following.function(), at: node.index, topology)
        case .restartInPlace: try restartInPlace(node.index)
        }
    }

    /// Writes or reads one key, and lets a little time pass.
    private mutating func use(_ values: inout [Int: String], through entries: [Int]) throws(Finding)
    {
        guard let key = backups.random.pick(values.keys.sorted()) else { return }
        // The other keys keep the values that only a scan can bring to a new backup node.
        if key % 2 == 0 {
            values[key] = try store(key, through: entries, attempts: 1)
        } else {
            try expect(key, toBe: values[key], at: entries[0])
        }
        try run(until: world.now + backups.random.within(0...10_000_000))
    }

    /// Checks that a node has every value for which it would answer a read as the backup node.
    private func judgeReads(of values: [Int: String], on node: ClusterNode) throws(Finding) {
        for key in values.keys.sorted() {
            guard let read = readAsBackup(key, on: node), read.item == nil else { continue }
            throw Finding(
                "a backup node answers only once it has the items",
                "key-\(key) would miss at \(node.name) under table \(read.epoch)")
        }
    }

    /// Checks that two nodes store each value; one that is `restarting` may not have loaded it.
    private func judgeTwoCopies(of values: [Int: String], restarting: ClusterNode?) throws(Finding)
    {
        for key in values.keys.sorted() {
            let holders = nodes.filter { node in
                let now = ClockReading(instant: clock(of: node.index), unixSeconds: 1_800_000_000)
                let shard = node.process?.shards[key % Self.shardsPerNode]
                return node.index == restarting?.index
                    || shard?.peek(keys[key], notBefore: .lowest, at: now)?.value == values[key]
            }
            guard holders.count < 2 else { continue }
            throw Finding(
                "no planned event lowers the protection",
                "key-\(key) is only on \(holders.map(\.name))")
        }
    }
}
