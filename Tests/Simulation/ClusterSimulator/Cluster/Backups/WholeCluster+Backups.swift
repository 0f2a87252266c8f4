// Chooses keys for backups, and checks the backups' rules with a view of all nodes:
//
// - When a write is acknowledged, no node could answer a read with an older value as a backup node.
// - By then the key's backup node has the value, unless it had to evict or flush it.
// - It also knows the earlier prefix flushes of the key, which would otherwise remove the value.
// - It accepts only messages of a backup in its table, and has no copy that counts as a backup.
// - It takes over when the owner loses its items, and a backup that was interrupted starts empty.
// - A command on a backed-up key gets no soft answer, and no miss that no node has found.
import Coherence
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
    /// True in the drill, whose nodes save all their items unless it decides otherwise.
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
    /// The newest prefix flush that the owner knew, and the newest of those that cover the key.
    let knownFlush, coveringFlush: UInt64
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

    /// Records the keys that a table backs up.
    mutating func noteBackedUpKeys(in topology: Topology) {
        guard topologies[topology.epoch] == nil else { return }
        for (key, bytes) in keys.enumerated() where topology.ring.backups.contains(bytes.span.bytes)
        {
            ledger.wasBackedUp[key] = true
        }
    }

    /// Returns the epoch before which a loop's address hides the values of a key.
    func addressBound(of key: Int, _ loop: ClusterLoop) -> UInt64 {
        guard let table = loop.gate?.table, case let bytes = keys[key] else { return 0 }
        let own = nodes[loop.address.machine].id
        return table.topology.ring.backups.addressBound(of: bytes.span.bytes, at: own)
            ?? table.addressBound
    }

    /// Records the backup, if any, that must confirm a write which has just been executed.
    func noteBackup(
        of operation: ClusterOperation, _ execution: ClusterExecution, _ loop: ClusterLoop
    ) {
        let (bytes, shard) = (keys[operation.key], loop.shard(of: hashes[operation.key]))
        guard ledger.wasBackedUp[operation.key], !operation.isPlainRead,
            shard.shard.backups.source.covers(bytes.span.bytes, hashes[operation.key]),
            let backup = loop.gate?.table.topology.backup(of: nodes[loop.address.machine].id),
            backup.id == execution.backupID
        else { return }
        let known = shard.knownFlush
        let covering = process(loop.address)?.news?.flushes.flushes.last {
            $0.number <= known && bytes.starts(with: $0.prefix)
        }
        operation.backup = BackupOfWrite(
            backup: backup, knownFlush: known, coveringFlush: covering?.number ?? 0)
    }

    /// Checks the backups of a key after its client was answered.
    mutating func judgeBackups(of operation: ClusterOperation, _ reply: ClusterReply)
        throws(Finding)
    {
        guard ledger.wasBackedUp[operation.key] else { return }
        if operation.isBackedUp, operation.executions == 0, !operation.deletes,
            [.miss, .unmet].contains(reply), !operation.mayMissUnasked
        {
            throw Finding(
                "a backed-up key gets no invented answer", "\(operation.brief) is told \(reply)")
        }
        for node in nodes {
            guard let process = node.process else { continue }
            try judgeReadableBackup(of: operation.key, on: node)
            try judgeCopy(ofBackedUp: operation.key, on: node, process)
            if reply == .done {
                try judgeConfirmation(of: operation, on: node, process)
            }
        }
    }

    private func judgeReadableBackup(of key: Int, on node: ClusterNode) throws(Finding) {
        guard case (let item?, let epoch)? = readAsBackup(key, on: node),
            ledger.isOutdated(key, item)
        else { return }
        throw Finding(
            "a backup node has no outdated value",
            "\(node.name) has \(item) as key-\(key) under table \(epoch)")
    }

    /// Returns a node's answer to a read as the key's backup node, or nil if it would refuse.
    func readAsBackup(_ key: Int, on node: ClusterNode) -> (item: StoredValue?, epoch: UInt64)? {
        let (bytes, now) = (keys[key], clock(of: node.index))
        guard let process = node.process,
            let loop = process.loops.min(by: { $0.router.epoch < $1.router.epoch }),
            var gate = loop.gate
        else { return nil }
        gate.begin(lease(of: process), at: now)
        guard let bound = gate.backupBound(bytes.span.bytes, hashes[key]) else { return nil }
        let item = loop.shard(of: hashes[key]).peek(
            bytes, notBefore: bound, at: ClockReading(instant: now, unixSeconds: 1_800_000_000))
        return (item, gate.table.epoch)
    }

    /// Checks that a backup node has no copy at or above its bound, even while the key moves.
    ///
    /// Such a copy stays in storage when its lease expires, and counts once the key has arrived.
    private func judgeCopy(
        ofBackedUp key: Int, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        let (bytes, shard) = (keys[key], process.shards[key % Self.shardsPerNode])
        guard shard.copy(of: bytes) != nil, let table = process.table,
            table.epoch == pool.table?.epoch,
            let role = table.backup(of: bytes.span.bytes, hashes[key])?.role(of: node.id),
            let version = shard.version(of: bytes, at: clock(of: node.index)),
            version >= role.bound
        else { return }
        throw Finding(
            "no copy counts as a backup",
            "\(node.name) has a copy of key-\(key) from epoch \(version.epoch)")
    }

    /// Checks that an owner gives no copy of a key to one of its backup nodes.
    func judgeGrant(in answer: [UInt8], to holder: NodeID, _ loop: ClusterLoop) throws(Finding) {
        guard backups.isUsed, case .copy(let copy)? = try? CoherenceMessage(protobuf: answer).body,
            copy.item != nil, let key = keys.firstIndex(of: copy.key), let table = loop.gate?.table,
            table.backup(of: copy.key.span.bytes, hashes[key])?.role(of: holder) != nil
        else { return }
        throw Finding(
            "no copy counts as a backup",
            "m\(loop.address.machine) gives a copy of key-\(key) to its backup node")
    }

    /// Checks that a node confirms a message only if its newest table has the message's backup.
    func judgeAcceptance(ofBackup frame: ClusterFrame, answer: [UInt8], _ loop: ClusterLoop)
        throws(Finding)
    {
        guard let header = HandOffHeader(answer.span.bytes), header.kind == .applied,
            let newest = process(loop.address)?.loops.max(by: { $0.router.epoch < $1.router.epoch })
        else { return }
        let node = nodes[loop.address.machine]
        let backup = newest.gate?.table.topology.backup(of: frame.node)
        guard backup?.id != header.id else { return }
        throw Finding(
            "no message counts for a later backup",
            "\(node.name) confirms backup \(header.id) under table \(newest.router.epoch)")
    }

    private mutating func judgeConfirmation(
        of write: ClusterOperation, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        let (key, bytes) = (write.key, keys[write.key])
        let shard = process.shards[key % Self.shardsPerNode]
        guard write.hasWritten, !write.isQuiet, let value = write.after, let noted = write.backup,
            ledger.latest(key) == value, ends[value.value] == nil,
            backups.evictedAt[key] ?? -1 < write.began, shard.knownFlush <= noted.knownFlush,
            let table = process.table, table.topology.lists(node.id, bootID: process.bootID),
            topologies.keys.max() == table.epoch, table.topology.backups.contains(noted.backup),
            value.version >= table.minVersion(of: bytes.span.bytes, hashes[key]).value,
            let bound = table.backup(of: bytes.span.bytes, hashes[key])?.role(of: node.id)?.bound
        else { return }
        guard shard.knownFlush >= noted.coveringFlush else {
            throw Finding(
                "an earlier flush does not remove an acknowledged value",
                "\(node.name) confirms \(write.brief) before it knows flush \(noted.coveringFlush)")
        }
        guard shard.knownFlush == noted.knownFlush else { return }
        world.coverage.add(.writesBackedUp)
        let now = ClockReading(instant: clock(of: node.index), unixSeconds: 1_800_000_000)
        let item = shard.peek(bytes, notBefore: bound, at: now)
        guard item != value else { return }
        throw Finding(
            "an acknowledged value is on the backup node",
            "\(write.brief) stored \(value), and \(node.name) has \(String(describing: item))")
    }

    /// Checks that an interrupted backup starts empty, and that a lost owner's backup is used.
    func judgeBackup(of key: Int, from before: RoutingTable, to after: RoutingTable) throws(Finding)
    {
        let (bytes, hash, epoch) = (keys[key], hashes[key], after.epoch)
        let old = before.backup(of: bytes.span.bytes, hash)
        // The source of a completed hand-off has all items, and the arc got its epoch before.
        let switched = before.topology.handOffs.first {
            $0.phase == .switched
                && ArcSet($0.arcs, on: before.placement).contains(bytes.span.bytes, hash)
        }
        for role in after.backup(of: bytes.span.bytes, hash)?.roles ?? []
        where role.bound < old?.role(of: role.node)?.bound ?? Version(epoch: epoch, counter: 0) {
            if let switched, switched.source == role.node || !after.topology.hasBackupRoles {
                continue
            }
            if old?.suspended?.node == role.node {
                try judgeResuming(role, for: key, in: after)
                continue
            }
            // The target of a quick return counts its old items, which `judgeRestoring` checks.
            let owner = after.topology.members[Int(after.route(bytes.span.bytes, hash).owner)]
            if role.node == owner.id, isReturningQuickly(key, in: after.topology) { continue }
            throw Finding(
                "a backup that has missed changes does not count",
                "table \(epoch) backs up key-\(key) again, from epoch \(role.bound.epoch)")
        }
        if before.topology.hasBackupRoles, let old {
            try judgePlannedChange(of: key, withRoles: old.roles, from: before, to: after)
            try judgeDrain(of: key, at: old, from: before.topology, to: after.topology)
        }
        let owner = before.topology.members[Int(before.route(bytes.span.bytes, hash).owner)]
        let next = after.topology.members[Int(after.route(bytes.span.bytes, hash).owner)]
        let members = after.topology.members
        let keepsItems = members.contains {
            $0.id == owner.id && ($0.bootID == owner.bootID || $0.heirOf == owner.bootID)
        }
        // A crashed owner may have a change that it never sent.
        if after.topology.hasBackupRoles, next.id == owner.id, next.bootID != owner.bootID,
            !next.restartedInPlace,
            after.backup(of: bytes.span.bytes, hash)?.roles.contains(where: {
                $0.state == .complete
            }) == true
        {
            throw Finding(
                "a backup that has missed changes does not count",
                "table \(epoch) trusts the backup of key-\(key) after \(owner.name) has crashed")
        }
        let able = (old?.roles ?? []).filter { role in
            members.contains {
                $0.id == role.node && $0.weight > 0
                    && before.topology.lists($0.id, bootID: $0.bootID)
            }
        }
        let best = able.contains(where: \.isWhole) ? able.filter(\.isWhole) : able
        guard !keepsItems, !best.isEmpty, !best.contains(where: { $0.node == next.id }),
            next.id != switched?.source
        else { return }
        throw Finding(
            "a backup node takes over from a lost owner",
            "table \(epoch) gives key-\(key) of \(owner.name) to \(next.name)")
    }

    /// Checks that neither a switch nor a crossing leaves a key without a whole second copy.
    ///
    /// A few keys are copied so quickly that a machine is hardly ever lost in between.
    private func judgePlannedChange(
        of key: Int, withRoles roles: [BackupRole], from before: RoutingTable,
        to after: RoutingTable
    ) throws(Finding) {
        let (bytes, hash, whole) = (keys[key], hashes[key], roles.filter(\.isWhole).map(\.node))
        let switching = after.topology.handOffs.first { handOff in
            handOff.phase == .switched
                && before.topology.handOffs.contains { $0.id == handOff.id && $0.phase == .copying }
                && ArcSet(handOff.arcs, on: after.placement).contains(bytes.span.bytes, hash)
        }
        let isEarly = switching.map { $0.restored == nil && !whole.contains($0.target) } ?? false
        let isDropped =
            before.placement != after.placement && !whole.isEmpty
            && after.backup(of: bytes.span.bytes, hash)?.roles.contains(where: \.isWhole) != true
        guard isEarly || isDropped else { return }
        throw Finding(
            "no planned event lowers the protection",
            "table \(after.epoch) \(isEarly ? "switches" : "crosses") without a copy of key-\(key)")
    }

    /// Checks that a drain does not end while its node has one of a key's only two whole copies.
    private func judgeDrain(
        of key: Int, at place: BackupPlace, from before: Topology, to after: Topology
    ) throws(Finding) {
        let staying = after.members.filter {
            $0.weight > 0 && !before.leavingMembers.contains($0.id)
        }
        guard settings.movesItems, staying.count > 1, let sender = place.sender else { return }
        let holders = [before.members[sender].id] + place.roles.filter(\.isWhole).map(\.node)
        guard staying.contains(where: { !holders.contains($0.id) }) else { return }
        let drained = before.members.first { member in
            member.weight > 0 && holders.contains(member.id)
                && after.lists(member.id, bootID: member.bootID)
                && after.members.contains { $0.id == member.id && $0.weight == 0 }
        }
        // An owner falls back on a draining node if its other backup node has stalled.
        guard holders.count == 2, let drained, before.backup(of: holders[0])?.node != drained.id
        else { return }
        throw Finding(
            "no planned event lowers the protection",
            "table \(after.epoch) ends the drain of \(drained.name) without a copy of key-\(key)")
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
