// Drills for the situations with backups that random faults rarely reach.
import ControlPlane
import DataPlane
import Placement
import Primitives

extension WholeCluster {
    /// The longest time for which a backup node lags before a write, and after it.
    ///
    /// Both together are shorter than its lease.
    private static let (lagBeforeWrite, lagAfterWrite): (Int64, Int64) = (700_000_000, 300_000_000)

    /// Keeps a prefix flush from a backup node while a key is written, and then a hand-off.
    mutating func delayBackupNode() throws(Finding) {
        // The first node is never drained, so that some node always owns the keys.
        guard let list = try awaitProtection(), let table = leaderControl?.topology,
            let owner = backups.random.pick(
                nodes.dropFirst().filter { !backedUpKeys(of: $0.index, list).isEmpty }),
            let process = owner.process, let backup = table.backup(of: owner.id),
            let lagging = nodes.first(where: { $0.id == backup.node })?.process,
            case let backedUp = backedUpKeys(of: owner.index, list),
            let key = backups.random.pick(backedUp)
        else { return }
        world.note("drill: the backup node of \(owner.name) lags")
        lagging.areTablesHeld = true
        let shard = process.shards[key % Self.shardsPerNode]
        let known = shard.knownFlush
        try flush("key-", at: owner.index)
        try run(atMost: Self.lagBeforeWrite) { _ in shard.knownFlush > known }
        try write(key, through: owner.index, whileDelaying: lagging)
        guard settings.movesItems else { return }

        for key in backedUp { _ = try store(key, through: [owner.index]) }
        try ask(.steer(.drain(.init(owner.id, bootID: process.bootID))), at: owner.index)
        try run(atMost: Self.returnPatience) {
            $0.movingKey(of: backedUp, notTo: backup.node) != nil
        }
        if let key = movingKey(of: backedUp, notTo: backup.node) {
            world.coverage.add(.backupNodesLagging)
            lagging.areTablesHeld = true
            try run(atMost: Self.lagBeforeWrite) { $0.server(of: key, besides: owner.index) != nil }
            let entry = server(of: key, besides: owner.index) ?? owner.index
            try write(key, through: entry, whileDelaying: lagging)
        }
        try ask(.steer(.keep(owner.id)), at: owner.index)
        try awaitStableTable()
    }

    private func backedUpKeys(of index: Int, _ list: BackupList) -> [Int] {
        servedKeys(of: index).filter { key in
            let bytes = keys[key]
            return list.contains(bytes.span.bytes)
        }
    }

    /// Returns a node other than `index` that serves a key.
    private func server(of key: Int, besides index: Int) -> Int? {
        nodes.firstIndex { node in
            guard node.index != index, let loop = node.process?.loops.first,
                case .serve? = verdict(loop, key)
            else { return false }
            return true
        }
    }

    /// Returns a key that the leader's table moves, unless it moves to `node`.
    private func movingKey(of candidates: [Int], notTo node: NodeID) -> Int? {
        let handOffs = leaderControl?.topology?.handOffs.filter { $0.target != node } ?? []
        return candidates.first { key in
            let bytes = keys[key]
            return handOffs.contains { arcSet(of: $0).contains(bytes.span.bytes, hashes[key]) }
        }
    }

    /// Writes a key while a process's tables are held, and releases them a little later.
    private mutating func write(
        _ key: Int, through index: Int, whileDelaying lagging: ClusterProcess
    ) throws(Finding) {
        let write = make(.set, key, ClusterClient.driller, seconds: 0)
        sendAsDriller(write, over: try connectDriller(to: index))
        try run(atMost: Self.lagAfterWrite) { _ in write.isAnswered }
        lagging.areTablesHeld = false
        try run(atMost: Self.outagePatience) { _ in write.isAnswered }
        guard write.isAcknowledged else {
            throw Finding("a write waits for a backup node that lags", write.brief)
        }
    }

    /// Has an owner removed while it holds the reply to a write that its backup node never gets.
    ///
    /// The owner learns of its removal before the reply times out, and must not acknowledge the
    /// write.
    mutating func loseOwnerWithWrite() throws(Finding) {
        guard let list = try awaitProtection(), isMissingNoDisk, let leader else { return }
        let owners = nodes.indices.filter { $0 != leader && !backedUpKeys(of: $0, list).isEmpty }
        guard let owner = backups.random.pick(owners), let process = nodes[owner].process,
            let key = backups.random.pick(backedUpKeys(of: owner, list))
        else { return }
        _ = try store(key, through: [owner])
        world.note("drill: \(nodes[owner].name) is lost with a write of key-\(key)")
        let links = try blockLinks(of: owner) { _ in true }
        let write = make(.set, key, ClusterClient.driller, seconds: 0)
        sendAsDriller(write, over: try connectDriller(to: owner))
        // Only the control thread stalls, so that the loops keep the reply.
        while isMember(owner, process.bootID), world.now < write.began + Self.outagePatience {
            process.controlRestsUntil = world.now + 50_000_000
            try run(until: world.now + 40_000_000)
        }
        if write.hasWritten, !write.isAnswered { world.coverage.add(.ownersLostWithWrites) }
        try run(atMost: Self.outagePatience) { _ in write.isAnswered }
        // The ledger rejects the previous value if the write was acknowledged.
        _ = try carryOut(.gets, key, at: leader, patience: Self.outagePatience)
        for link in links { link.isBlocked = false }
        try settle(within: ClusterSimulation.recovery, "a lost owner comes back")
    }

    /// Loses the reply to a forwarded write that reaches its backup node, and then the owner.
    ///
    /// The sender repeats the write, and the ledger objects if it takes effect twice.
    mutating func loseReplyAndOwner(isQuickCrash: Bool = false) throws(Finding) {
        guard let list = try awaitProtection(), isMissingNoDisk else { return }
        let owners = nodes.indices.filter { !backedUpKeys(of: $0, list).isEmpty }
        guard let owner = backups.random.pick(owners),
            let key = backups.random.pick(backedUpKeys(of: owner, list)),
            let entry = backups.random.pick(nodes.indices.filter { $0 != owner })
        else { return }
        world.note("drill: the reply to a write of key-\(key) is lost, and \(nodes[owner].name)")
        let write = make(.set, key, ClusterClient.driller, seconds: 0)
        sendAsDriller(write, over: try connectDriller(to: entry))
        try run(atMost: Self.drillPatience) { _ in write.hasWritten || write.isAnswered }
        let links = try blockLinks(of: entry) { $0.receiver == owner }
        try run(until: world.now + 50_000_000)
        var absence: Int64 = 0
        let isInPlace = !isQuickCrash && backups.random.chance(permille: 500)
        if isInPlace {
            // The new process has the item, but not the receipt.
            let bootID = nodes[owner].process?.bootID
            try restartInPlace(owner)
            try run(atMost: Self.outagePatience) { $0.nodes[owner].process?.bootID != bootID }
        } else {
            absence = isQuickCrash ? 200_000_000 : Self.lossTime
            stop(owner, losingPower: false, forHowLong: absence)
        }
        for link in links { link.isBlocked = false }
        try run(until: world.now + absence)
        try run(atMost: 2 * Self.outagePatience) { _ in write.isAnswered }
        guard write.isAcknowledged || isInPlace || !settings.movesItems else {
            throw Finding("a write in flight survives its owner's crash", write.brief)
        }
        try settle(within: ClusterSimulation.recovery, "a lost owner comes back")
    }

    /// Loses the reply to a forwarded delete, stores the key again, and then loses the owner.
    ///
    /// The new item stands for another client's lock, which the delete must not remove.
    mutating func loseReplyToDelete() throws(Finding) {
        guard let list = try awaitProtection(), isMissingNoDisk else { return }
        let owners = nodes.indices.filter { !backedUpKeys(of: $0, list).isEmpty }
        guard let owner = backups.random.pick(owners),
            let key = backups.random.pick(backedUpKeys(of: owner, list)),
            let backup = leaderControl?.topology?.backup(of: nodes[owner].id),
            let entry = nodes.first(where: { $0.index != owner && $0.id != backup.node })?.index
        else { return }
        world.note("drill: the reply to a delete of key-\(key) is lost, and \(nodes[owner].name)")
        let delete = make(.delete, key, ClusterClient.driller, seconds: 0)
        sendAsDriller(delete, over: try connectDriller(to: entry))
        try run(atMost: Self.drillPatience) { _ in delete.executions > 0 || delete.isAnswered }
        let links = try blockLinks(of: entry) { $0.receiver == owner }
        let value = try store(key, through: [owner], attempts: 1)
        if delete.executions > 0, !delete.isAnswered { world.coverage.add(.deletesRepeated) }
        stop(owner, losingPower: false, forHowLong: Self.lossTime)
        for link in links { link.isBlocked = false }
        try run(until: world.now + Self.lossTime)
        if delete.executions > 0 { try expect(key, toBe: value, at: entry) }
        try settle(within: ClusterSimulation.recovery, "a lost owner comes back")
    }

    /// Has the cluster discard items that are not backed up, and then backs up all keys.
    ///
    /// The discarded items are still in their owners' memory, where the scan finds them.
    mutating func backUpDiscardedKeys() throws(Finding) {
        guard let ring = leaderControl?.topology?.ring else { return }
        let kept = Array("key-1".utf8)
        try backUp(adding: [kept], removing: ring.backups.prefixes.filter { $0 != kept })
        try choose(.forget)
        for key in keys.indices {
            _ = try carryOut(.set, key, at: 0, seconds: 0, patience: 2 * Self.outagePatience)
        }
        if let index = backups.random.pick(nodes.indices.filter { $0 != leader }) {
            world.note("drill: \(nodes[index].name) restarts, and then all keys are backed up")
            stop(index, losingPower: false, forHowLong: 200_000_000)
        }
        _ = try awaitProtection()
        try backUp(adding: [[]], removing: [])
        if try awaitProtection() != nil {
            for key in keys.indices { try judgeScannedItem(of: key) }
        }
        try choose(ring.afterOutage)
    }

    /// Checks that a key's backup node has no value other than the one that its owner serves.
    private mutating func judgeScannedItem(of key: Int) throws(Finding) {
        let bytes = keys[key]
        guard let table = leader.flatMap({ nodes[$0].process?.table }),
            let place = table.backup(of: bytes.span.bytes, hashes[key]), let owner = place.sender,
            let role = place.reader, let node = table.topology.memberIndex(of: role.node)
        else { return }
        func value(on member: Int, notBefore: Version) -> String? {
            let node = nodes.first { $0.id == table.topology.members[member].id }
            let now = ClockReading(instant: clock(of: node?.index ?? 0), unixSeconds: 1_800_000_000)
            let shard = node?.process?.shards[key % Self.shardsPerNode]
            return shard?.peek(bytes, notBefore: notBefore, at: now)?.value
        }
        let lowest = table.minVersion(of: bytes.span.bytes, hashes[key])
        let served = value(on: owner, notBefore: lowest)
        let stored = value(on: owner, notBefore: .lowest)
        let backedUp = value(on: node, notBefore: max(lowest, role.bound))
        if served != stored { world.coverage.add(.discardedKeysBackedUp) }
        guard let backedUp, backedUp != served else { return }
        throw Finding(
            "an invalid item is not backed up",
            "key-\(key) is \(backedUp) on its backup node, and \(served ?? "missing") on its owner")
    }
}
