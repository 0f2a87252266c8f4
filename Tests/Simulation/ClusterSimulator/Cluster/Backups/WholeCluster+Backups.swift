// Chooses keys for backups, and checks the backups' rules with a view of all nodes:
//
// - When a write is acknowledged, no node could answer a read with an older value as a backup node.
// - By then the key's backup node has the value, unless it had to evict or flush it.
// - A command on a chosen key gets no soft answer, and no miss that no node has found.
import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing

/// The part that backups play in one seed.
struct BackupPlanning {
    private static let prefixes = ["", "key-", "key-1", "key-2", "key-3"].map { Array($0.utf8) }

    let isUsed: Bool
    var random: SeededGenerator
    /// The time at which an item was last evicted under each key, on any node.
    var evictedAt: [Int: Int64] = [:]
    /// True in the drill, whose nodes must load their items within the time that chosen keys wait.
    var isDrilling = false

    init(_ options: SimulationOptions) {
        random = SeededGenerator(seed: options.seed, purpose: 70)
        isUsed = random.chance(permille: 350) || options.hasBackups
    }

    /// Draws a prefix; half of them cover all keys.
    mutating func drawPrefix() -> [UInt8] {
        Self.prefixes[random.below(random.chance(permille: 300) ? 2 : Self.prefixes.count)]
    }
}

/// The backup under which an owner executed a write.
struct BackupOfWrite {
    let backup: Backup
    let knownFlush: UInt64
}

extension WholeCluster {
    // MARK: The operator

    /// Sometimes adds or removes a prefix.
    mutating func changeBackups(at index: Int) throws(Finding) {
        guard backups.isUsed, let list = nodes[index].process?.table?.topology.ring.backups,
            backups.random.chance(permille: list.isEmpty ? 150 : 15)
        else { return }
        let removed =
            backups.random.chance(permille: 600) ? backups.random.pick(list.prefixes) : nil
        let added =
            removed == nil || backups.random.chance(permille: 300) ? [backups.drawPrefix()] : []
        world.note("operator: back up \(added), not \(String(describing: removed))")
        try ask(.backUp(adding: added, removing: removed.map { [$0] } ?? []), at: index)
    }

    // MARK: Observing

    /// Records the keys that a table chooses.
    mutating func noteChosenKeys(in topology: Topology) {
        guard topologies[topology.epoch] == nil else { return }
        for (key, bytes) in keys.enumerated() where topology.ring.backups.contains(bytes.span.bytes)
        {
            ledger.wasChosen[key] = true
        }
    }

    /// Records the backup, if any, that must confirm a write which has just been executed.
    func noteBackup(of operation: ClusterOperation, _ loop: ClusterLoop) {
        let (bytes, shard) = (keys[operation.key], loop.shard(of: hashes[operation.key]))
        guard ledger.wasChosen[operation.key], !operation.isPlainRead,
            shard.shard.backups.source.covers(bytes.span.bytes, hashes[operation.key]),
            let backup = loop.gate?.table.topology.backup(of: nodes[loop.address.machine].id),
            backup.id == shard.shard.backups.source.id
        else { return }
        operation.backup = BackupOfWrite(backup: backup, knownFlush: shard.knownFlush)
    }

    /// Checks the backups of a key after its client was answered.
    mutating func judgeBackups(of operation: ClusterOperation, _ reply: ClusterReply)
        throws(Finding)
    {
        guard ledger.wasChosen[operation.key] else { return }
        if operation.isChosen, operation.executions == 0, !operation.deletes,
            [.miss, .unmet].contains(reply), !operation.mayMissUnasked
        {
            throw Finding(
                "a chosen key gets no invented answer", "\(operation.brief) is told \(reply)")
        }
        for node in nodes {
            guard let process = node.process else { continue }
            try judgeReadableBackup(of: operation.key, on: node, process)
            if reply == .done, node.id == operation.backup?.backup.node {
                try judgeConfirmation(of: operation, on: node, process)
            }
        }
    }

    private func judgeReadableBackup(
        of key: Int, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        let (bytes, now) = (keys[key], clock(of: node.index))
        guard let loop = process.loops.min(by: { $0.router.epoch < $1.router.epoch }),
            var gate = loop.gate
        else { return }
        gate.begin(lease(of: process), at: now)
        guard let bound = gate.backupBound(bytes.span.bytes, hashes[key]),
            let item = loop.shard(of: hashes[key]).peek(
                bytes, notBefore: bound,
                at: ClockReading(instant: now, unixSeconds: 1_800_000_000)),
            ledger.isOutdated(key, item)
        else { return }
        throw Finding(
            "a backup node has no outdated value",
            "\(node.name) has \(item) as key-\(key) under table \(gate.table.epoch)")
    }

    private mutating func judgeConfirmation(
        of write: ClusterOperation, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        let (key, bytes) = (write.key, keys[write.key])
        let shard = process.shards[key % Self.shardsPerNode]
        guard write.hasWritten, !write.isQuiet, let value = write.after, let noted = write.backup,
            ledger.latest(key) == value, ends[value.value] == nil,
            backups.evictedAt[key] ?? -1 < write.began, shard.knownFlush == noted.knownFlush,
            let table = process.table, table.topology.lists(node.id, bootID: process.bootID),
            topologies.keys.max() == table.epoch, table.topology.backups.contains(noted.backup),
            value.version >= table.minVersion(of: bytes.span.bytes, hashes[key]).value,
            let bound = table.backup(of: bytes.span.bytes, hashes[key])?.bound
        else { return }
        world.coverage.add(.writesBackedUp)
        let now = ClockReading(instant: clock(of: node.index), unixSeconds: 1_800_000_000)
        let item = shard.peek(bytes, notBefore: bound, at: now)
        guard item != value else { return }
        throw Finding(
            "an acknowledged value is on the backup node",
            "\(write.brief) stored \(value), and \(node.name) has \(String(describing: item))")
    }

    /// Sometimes breaks a link behind a backup message, which then arrives after its successors.
    mutating func postpones(backup frame: ClusterFrame, _ loop: ClusterLoop) throws(Finding) -> Bool
    {
        guard !isAtPeace, backups.random.chance(permille: 8) else { return false }
        world.coverage.add(.backupMessagesDelayed)
        let wait = max(0, frame.link.lastArrival - world.now)
        world.schedule(.frame(frame), after: wait + backups.random.within(0...2_500_000_000))
        try drop(frame.link, loop)
        return true
    }
}

extension ClusterOperation {
    /// True if the client may see a miss although no node has looked for the key.
    ///
    /// A quiet read and one key of several cannot report an error, and a read does not wait for a
    /// flush or for a fill.
    fileprivate var mayMissUnasked: Bool {
        isQuiet || isPart || isBehindFlush || kind == .vivify || kind == .patientRead
    }
}
