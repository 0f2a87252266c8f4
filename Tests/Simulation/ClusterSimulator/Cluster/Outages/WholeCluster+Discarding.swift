// Checks `--after-outage`: clients that hash, drop writes and fail over read no stale value that
// a pool of memcached would not have served them too.

import Coherence
import ControlPlane
import Placement
import Primitives
import Raft
import Routing
import SWIM

extension WholeCluster {
    /// The time limit for a stopped node to be removed and known as gone.
    private static let removal: Int64 = 25_000_000_000
    /// The time in which a healthy cluster commits and installs a few tables.
    private static let installing: Int64 = 1_500_000_000

    // MARK: Observing

    /// Updates the keys' homes from a table that is newer than all before it.
    mutating func noteHomes(in topology: Topology) {
        guard topology.epoch > pool.table?.epoch ?? 0 else { return }
        let previous = pool.table
        pool.table = topology
        for member in topology.members where pool.admissions[member.id] == nil {
            pool.admissions[member.id] = world.now
        }
        // Ketama rings are too slow to build for every table.
        if ring.kind == .ketama, previous?.members == topology.members,
            previous?.ring == topology.ring
        {
            return
        }
        for (key, home) in homes(in: topology).enumerated() where home != pool.homes[key].home {
            pool.homes[key] = (home, world.now)
        }
    }

    private func homes(in topology: Topology) -> [PoolLedger.Home] {
        let setting = topology.ring.afterOutage
        guard setting != .keep else { return keys.map { _ in .none } }
        guard ring.kind != .ketama else { return ketamaHomes(in: topology) }
        let begun = topology.crossing.flatMap { $0.hasBegun ? $0 : nil }
        let (function, homes) = (
            begun?.function ?? topology.function, begun?.homes ?? topology.homes
        )
        return zip(keys, hashes).map { key, hash in
            guard let member = homes.home(at: function.position(of: key.span.bytes, hash)) else {
                return setting == .forget ? .any : .none
            }
            return nodes.first { $0.id == member }.map { .machine($0.index) } ?? .none
        }
    }

    /// Returns where clients ask whose list has the members, and the node that is down.
    private func ketamaHomes(in topology: Topology) -> [PoolLedger.Home] {
        func server(_ member: Member) -> KetamaRing.Server {
            KetamaRing.Server(host: member.client.host, port: 11_211, weight: member.weight)
        }
        var homes = keys.map { _ in PoolLedger.Home.none }
        for node in nodes where node.weight > 0 {
            let own = member(node)
            let list = [own] + topology.members.filter { $0.client != own.client }
            guard let ring = try? KetamaRing(list.map(server)) else { continue }
            for (key, bytes) in keys.enumerated()
            where homes[key] == .none && ring.serverIndex(forKey: bytes.span.bytes) == 0 {
                homes[key] = .machine(node.index)
            }
        }
        return homes
    }

    /// True while a copy of a discarded item may still be on its way out.
    var areCopiesBeingRecalled: Bool {
        nodes.contains { node in
            node.process.map { $0.control.installedEpoch < pool.discardingEpoch } ?? true
                || world.now < pool.starts[node.index] + 2 * ReadSessions.longestLease
        }
    }

    /// Checks that a command sent to a key's home finds no value from before that process.
    mutating func judgeReopened(
        _ operation: ClusterOperation, _ reply: ClusterReply, over connection: ClusterConnection
    ) throws(Finding) {
        let (node, (home, since)) = (nodes[connection.machine], pool.homes[operation.key])
        let start = pool.starts[node.index]
        guard home.includes(node.index),
            operation.kind != .flush, let process = node.process,
            process.bootID == connection.bootID, let admission = pool.admissions[node.id],
            max(since, admission) + PoolLedger.spreading < start, !isInPlace(process)
        else { return }
        world.coverage.add(.commandsAtReopened)
        // The previous process may have executed a command whose connection it passed on.
        if let executed = operation.executedAt, executed < start { return }
        // A delete may be sent on by the node that owes it, and reveals no value.
        guard !operation.deletes, !operation.mayReadRecalledCopy, reply != .unknown,
            let seen = operation.before, let written = ledger.timeOfWriting(seen), written < start
        else { return }
        throw Finding(
            "an address comes back empty",
            "\(operation.brief) through \(node.name) finds \(seen), written"
                + " \((start - written) / 1_000_000) ms before its process started")
    }

    private func isInPlace(_ process: ClusterProcess) -> Bool {
        process.control.topology?.members.contains {
            $0.id == process.control.id && $0.bootID == process.bootID && $0.restartedInPlace
        } ?? false
    }

    // MARK: The drill

    /// Takes an address down under a hashing client in some runs, and then turns discarding off.
    ///
    /// The later drills demand that restarts keep items.
    mutating func dropWrites() throws(Finding) {
        let isFollowing = pool.table?.placement.clientsChooseNode == true
        if pool.random.chance(permille: isFollowing ? 700 : 200) {
            try choose(isFollowing && pool.random.chance(permille: 800) ? .auto : .forget)
            let victims = nodes.filter { node in
                node.index != leader && node.weight > 0
                    && pool.homes.contains { $0.home.includes(node.index) }
            }
            let heirs = victims.filter { $0.hasDisk && $0.keeper.usesMemoryFile }
            if let victim = pool.random.pick(heirs.isEmpty ? victims : heirs) {
                let own = keys.indices.filter { pool.homes[$0].home.includes(victim.index) }
                try takeDown(victim, askedFor: own, isDiscarded: true)
            }
        }
        if pool.random.chance(permille: 300) { try dropWritesByUnknownHash() }
        if pool.random.chance(permille: 300) { try stopMajority() }
        try choose(.keep)
    }

    /// Kills a majority of the voters; no address may serve an older value once they are back.
    private mutating func stopMajority() throws(Finding) {
        try choose(.auto)
        guard let voters = leaderControl?.raft.configuration.voters, isMissingNoDisk,
            case let machines = nodes.filter({ voters.contains($0.id) }),
            machines.count == voters.count, machines.allSatisfy(\.hasDisk)
        else { return }
        let values = try storeOrdinaryKeys()
        let count = machines.count / 2 + 1 + pool.random.below((machines.count + 1) / 2)
        world.note("drill: \(count) of \(machines.count) voters stop")
        world.coverage.add(.majoritiesStopped)
        for node in machines.shuffled(using: &pool.random).prefix(count) {
            let pause = pool.random.within(Self.installing...Self.removal / 5)
            stop(node.index, losingPower: false, forHowLong: pause)
        }
        try run(until: world.now + Self.removal / 5)
        try settle(within: ClusterSimulation.recovery, "a majority comes back")
        try run(until: world.now + Self.installing)
        try settle(within: ClusterSimulation.recovery, "a majority comes back")
        for index in nodes.indices {
            try demandGone(values, at: index, "a stop of the majority discards all items")
        }
    }

    /// Writes the keys that never had a backup, and returns the acknowledged values.
    mutating func storeOrdinaryKeys() throws(Finding) -> [(key: Int, value: String)] {
        var values: [(key: Int, value: String)] = []
        for key in keys.indices where !ledger.wasBackedUp[key] {
            let (write, reply) = try carryOut(
                .set, key, at: key % nodes.count, seconds: 0, patience: Self.outagePatience)
            if reply == .done, let value = write.after?.value { values.append((key, value)) }
        }
        return values
    }

    /// Checks that no read through a machine returns one of these values.
    mutating func demandGone(
        _ values: [(key: Int, value: String)], at index: Int, _ property: String
    ) throws(Finding) {
        for (key, value) in values {
            let (read, reply) = try carryOut(.gets, key, at: index, patience: Self.outagePatience)
            guard case .hit(value, _) = reply else { continue }
            throw Finding(property, "\(read.brief) through m\(index) is told \(value)")
        }
    }

    mutating func choose(_ setting: AfterOutage) throws(Finding) {
        let end = world.now + ClusterSimulation.recovery
        while pool.table?.ring.afterOutage != setting {
            guard world.now < end else {
                throw Finding("a healed cluster changes its setting", "it is not \(setting)")
            }
            if let leader { try ask(.afterOutage(setting), at: leader) }
            try run(until: world.now + 200_000_000)
        }
        try settle(within: ClusterSimulation.recovery, "a cluster follows its setting")
    }

    /// Stops and starts a node, and returns the memcached pool that saw the same commands.
    ///
    /// Only discarding protects the reads of a client that fails over, so `isDiscarded` adds them.
    /// A client that has no other address left does not fail over.
    @discardableResult
    mutating func takeDown(
        _ node: ClusterNode, askedFor own: [Int], isDiscarded: Bool, failsOver: Bool = true
    ) throws(Finding) -> MemcachedPool {
        var model = MemcachedPool(count: nodes.count)
        guard let bootID = node.process?.bootID else { return model }
        let home = node.index
        model.homesAsOf = isDiscarded ? world.now : nil
        let (began, majorityEpoch) = (world.now, pool.majorityEpoch)
        let hasOtherVoters = leaderControl?.raft.configuration.voters.count ?? 0 > 2
        for key in own { try write(key, at: home, &model) }
        world.note("drill: the address of \(node.name) closes under a hashing client")
        // Keep the machine down until the drill starts it.
        isShuttingDown = true
        let isOrderly = pool.random.chance(permille: 350)
        if isOrderly { try beginStop(of: home) }
        while isOrderly, node.process != nil, world.now < began + Self.removal {
            try run(until: world.now + 10_000_000)
        }
        stop(home, losingPower: false, forHowLong: 0)
        // The application changes these keys, and its client drops the writes.
        (model.servers[home], model.origin) = ([:], [:])
        if isOrderly || pool.random.chance(permille: 750), try awaitRemoval(of: node, bootID),
            failsOver
        {
            try failOver(own, from: home, reads: isDiscarded, &model)
        }
        isShuttingDown = false
        try start(home)
        let end = world.now + ClusterSimulation.recovery
        var pause: Int64 = 2_000_000
        while unrest != nil, world.now < end, let key = pool.random.pick(own) {
            try read(key, at: home, model)
            try run(until: world.now + pause)
            pause += pause / 8
        }
        try run(until: world.now + Self.installing)
        try settle(within: ClusterSimulation.recovery, "an address reopens")
        for key in own { try read(key, at: home, model) }
        guard !hasOtherVoters || majorityEpoch == pool.majorityEpoch else {
            throw Finding("one node is no majority", "all items are discarded for \(node.name)")
        }
        return model
    }

    /// Waits until the cluster has dealt with a node's absence; false if it cannot remove the node.
    private mutating func awaitRemoval(of node: ClusterNode, _ bootID: UInt64) throws(Finding)
        -> Bool
    {
        let end = world.now + Self.removal / 3
        while isMember(node.index, bootID)
            || leader.flatMap({ nodes[$0].process?.control.swim.member(node.id) })?.status.isLive
                == true
        {
            guard world.now < end else { return false }
            try run(until: world.now + 20_000_000)
        }
        try run(until: world.now + Self.installing)
        return true
    }

    /// Reads and fills keys at the next address, while another worker still drops their writes.
    private mutating func failOver(
        _ own: [Int], from home: Int, reads: Bool, _ model: inout MemcachedPool
    ) throws(Finding) {
        let next = (home + 1) % nodes.count
        for key in own where pool.random.chance(permille: 600) {
            if reads { try read(key, at: next, model) }
            try write(key, at: next, &model)
            for reader in nodes.indices where reader != home {
                _ = try carryOut(.gets, key, at: reader)
            }
            model.origin[key] = nil
            world.coverage.add(.failovers)
        }
    }

    private mutating func write(
        _ key: Int, at server: Int, _ model: inout MemcachedPool
    ) throws(Finding) {
        guard let value = try carryOut(.set, key, at: server).operation.after?.value else { return }
        (model.servers[server][key], model.origin[key]) = (value, value)
    }

    mutating func read(
        _ key: Int, at server: Int, _ model: MemcachedPool
    ) throws(Finding) {
        let (operation, reply) = try carryOut(.gets, key, at: server)
        world.coverage.add(.droppedWritesRead)
        guard case .hit(let value, _) = reply, !model.allows(value, of: key, at: server),
            model.homesAsOf.map({ !operation.mayReadRecalledCopy && pool.homes[key].since <= $0 })
                ?? true
        else { return }
        throw Finding(
            "no value is staler than on memcached",
            "\(operation.brief) through m\(server) is told \(value), whose write was dropped")
    }

    /// Checks that no node can serve a copy of an item that its owner's installed table discards.
    func judgeCopies(ofDiscardedKeysOf index: Int, _ process: ClusterProcess) throws(Finding) {
        guard pool.discardingEpoch > 0, let table = process.table else { return }
        for (key, bytes) in keys.enumerated() {
            let bound = table.minVersion(of: bytes.span.bytes, hashes[key])
            for holder in nodes.withGuests where holder.index != index {
                guard let other = holder.process,
                    case let shard = other.shards[key % Self.shardsPerNode],
                    let copy = shard.copy(of: bytes),
                    other.leases.entries[Int(copy.owner)].owner == nodes[index].id,
                    // The leader waits out the leases granted by a previous process.
                    copy.session >= ReadSessions.firstNumber(forBootID: process.bootID),
                    case let now = clock(of: holder.index),
                    other.leases.cells.covers(copy.owner, copy.session, at: now),
                    let version = shard.version(of: bytes, at: now), version < bound
                else { continue }
                throw Finding(
                    "no copy outlives the discarding of its item",
                    "\(holder.name) still serves version \(version.value) of key-\(key)")
            }
        }
    }
}
