// A drill: a protected cluster loses one machine, and no backed-up key misses or goes back.
import ControlPlane
import Placement
import Primitives

extension WholeCluster {
    private enum Loss: CaseIterable {
        case kill, quickRestart, powerLoss, pause, stall
    }

    /// The time for which a lost machine stays away, which is enough to be removed.
    static let lossTime: Int64 = 6_000_000_000

    /// Loses one or two machines in turn, and then turns the backups off for the other drills.
    mutating func loseMachines() throws(Finding) {
        guard backups.isUsed else { return }
        try backUp(adding: [backups.drawPrefix()], removing: [])
        (areClientsHeld, backups.isDrilling) = (true, true)
        try run(until: world.now + ClusterClient.patience + Self.outagePatience)
        var values: [Int: String] = [:]
        for _ in 0..<backups.random.within(1...2) {
            guard let list = try awaitProtection() else { break }
            for (key, bytes) in keys.enumerated()
            where values[key] == nil && list.contains(bytes.span.bytes) {
                values[key] = try store(key, through: Array(nodes.indices))
            }
            // Some values must be found by a scan, which a new prefix starts.
            if backups.random.chance(permille: 400) {
                try backUp(adding: [Array("other-\(world.now)".utf8)], removing: [])
            }
            _ = try awaitProtection()
            try loseMachine(&values)
        }
        try loseMachineDuringEvent(&values)
        if settings.stop.keepsVote {
            try stopAllAndStartMajority(&values)
            try stopAllAndHamperOne(&values)
        }
        if options.failsOverFast { try stallAndLoseAnother(&values) }
        if backups.random.chance(permille: 500) { try delayBackupNode() }
        if backups.random.chance(permille: 350) { try loseOwnerWithWrite() }
        if backups.random.chance(permille: 300) { try loseReplyAndOwner() }
        if backups.random.chance(permille: 500) { try loseReplyAndOwner(isQuickCrash: true) }
        if backups.random.chance(permille: 350) { try loseReplyToDelete() }
        if backups.random.chance(permille: 350) { try backUpDiscardedKeys() }
        (areClientsHeld, backups.isDrilling) = (false, false)
        try backUp(adding: [], removing: leaderControl?.topology?.ring.backups.prefixes ?? [])
        // The other drills count on a ledger in which no change was lost.
        if let leader { try flush(nil, at: leader) }
        try run(until: world.now + 3_000_000_000)
        try settle(within: ClusterSimulation.recovery, "backups can be turned off")
        ledger.wasBackedUp = keys.map { _ in false }
    }

    var leaderControl: ControlPlaneInstance? {
        leader.flatMap { nodes[$0].process?.control }
    }

    /// Changes the list, and repeats the request if a leader loses it.
    mutating func backUp(adding: [[UInt8]], removing: [[UInt8]]) throws(Finding) {
        for _ in 0..<20 {
            if let leader { try ask(.backUp(adding: adding, removing: removing), at: leader) }
            try run(until: world.now + 500_000_000)
            guard let list = leaderControl?.topology?.ring.backups.prefixes else { continue }
            if adding.allSatisfy(list.contains), !removing.contains(where: list.contains) { return }
        }
        throw Finding("a healed cluster changes its backups", "\(adding) and \(removing)")
    }

    /// Waits until nothing moves and all is protected; nil if the cluster cannot protect its keys.
    mutating func awaitProtection() throws(Finding) -> BackupList? {
        var (since, epoch) = (world.now, UInt64(0))
        let end = world.now + ClusterSimulation.recovery
        while world.now < end {
            try run(until: world.now + 100_000_000)
            guard let control = leaderControl, let table = control.topology, unrest == nil else {
                continue
            }
            guard table.members.count(where: { $0.weight > 0 }) > 1 else {
                return nil
            }
            if table.epoch != epoch { (since, epoch) = (world.now, table.epoch) }
            if control.protection?.isCopied == true, world.now >= since + 1_500_000_000,
                control.remainingReturnWait(at: clock(of: leader ?? 0)) == .zero
            {
                return table.ring.backups
            }
        }
        throw Finding(
            "a healed cluster protects its backed-up keys",
            unrest ?? String(describing: leaderControl?.protection?.owners.map(\.keys)))
    }

    private mutating func loseMachine(_ values: inout [Int: String]) throws(Finding) {
        guard isMissingNoDisk, settings.movesItems, let victim = backups.random.pick(Array(nodes)),
            let loss = backups.random.pick(Loss.allCases),
            leaderControl?.state.operatorOverrides.isPaused == false
        else { return }
        world.note("drill: \(victim.name) is lost (\(loss)) with backups")
        world.coverage.add(.machinesLostWithBackups)
        let others = nodes.indices.filter { $0 != victim.index }
        switch loss {
        case .kill: stop(victim.index, losingPower: false, forHowLong: Self.lossTime)
        case .quickRestart: stop(victim.index, losingPower: false, forHowLong: 200_000_000)
        case .powerLoss: stop(victim.index, losingPower: true, forHowLong: Self.lossTime)
        case .pause: victim.machine.pause(from: world.now, until: world.now + Self.lossTime)
        case .stall: victim.machine.pause(from: world.now, until: world.now + 700_000_000)
        }
        // The keys are used all along, also while the machine returns and gets its share back.
        let end = world.now + Self.lossTime + 3_000_000_000
        while world.now < end, let key = backups.random.pick(values.keys.sorted()) {
            if backups.random.chance(permille: 150) {
                values[key] = try store(key, through: others, attempts: 1)
            }
            try expect(key, toBe: values[key], at: backups.random.pick(others) ?? 0)
            try run(until: world.now + backups.random.within(0...60_000_000))
        }
        try settle(within: ClusterSimulation.recovery, "a lost machine comes back")
        for key in values.keys.sorted() {
            try expect(key, toBe: values[key], at: backups.random.below(nodes.count))
        }
    }

    /// Stores a value, and repeats the write only if it was in flight when its owner was lost.
    mutating func store(_ key: Int, through entries: [Int], attempts: Int = 3) throws(Finding)
        -> String?
    {
        for _ in 0..<attempts {
            let entry = backups.random.pick(entries) ?? 0
            let (write, reply) = try carryOut(
                .set, key, at: entry, seconds: 0, patience: 2 * Self.outagePatience)
            if reply == .done { return write.after?.value }
            guard reply != .unknown else {
                try run(until: world.now + 1_000_000_000)
                continue
            }
            throw Finding("a backed-up key's write waits for an owner", "\(write.brief): \(reply)")
        }
        throw Finding("a backed-up key's write waits for an owner", "key-\(key) stays unknown")
    }

    mutating func expect(
        _ key: Int, toBe value: String?, at entry: Int, patience: Int64 = outagePatience
    ) throws(Finding) {
        let (read, reply) = try carryOut(.gets, key, at: entry, patience: patience)
        if value == nil, reply == .miss { return }
        guard case .hit(let found, _) = reply, found == value else {
            throw Finding(
                "a protected item survives the loss of one machine",
                "\(read.brief) through m\(entry) is told \(reply), not \(value ?? "")")
        }
    }
}
