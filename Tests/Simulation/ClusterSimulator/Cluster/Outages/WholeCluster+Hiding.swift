// Checks address bounds: a client with an unknown hash reads no value that an empty memcached would
// not have, even after a warm return, a hand-off or a crossing has given the value a new version.

import ControlPlane
import Placement
import Primitives

extension WholeCluster {
    /// The length of a pause that gets a member removed.
    private static let absence: Int64 = 8_000_000_000

    // MARK: Observing

    /// Records the process for which a table sets a bound, if it still runs.
    mutating func noteBound(_ epoch: UInt64, at id: NodeID, bootID: UInt64) {
        guard let node = nodes.first(where: { $0.id == id }), node.process?.bootID == bootID
        else { return }
        pool.reopenings[epoch] = pool.starts[node.index]
    }

    /// Checks that a command at an address with a bound finds no value from before its reopening.
    mutating func judgeHidden(
        _ operation: ClusterOperation, _ reply: ClusterReply, over connection: ClusterConnection
    ) throws(Finding) {
        let node = nodes[connection.machine]
        // The setting `keep` lifts the bound, and the owner may be the first to know.
        guard let start = pool.reopenings[operation.addressBound],
            pool.table?.addressBounds.epoch(of: node.id) == operation.addressBound
        else { return }
        world.coverage.add(.commandsUnderBounds)
        guard operation.kind != .flush, reply != .unknown, let seen = operation.before,
            let written = ledger.timeOfWriting(seen), written < start
        else { return }
        throw Finding(
            "an address hides what is older than its reopening",
            "\(operation.brief) through \(node.name) finds \(seen), written"
                + " \((start - written) / 1_000_000) ms before it reopened")
    }

    // MARK: The drill

    /// Takes an address down under a client whose hash has nothing to do with the table's.
    mutating func dropWritesByUnknownHash() throws(Finding) {
        try choose(.auto)
        guard let leader else { return }
        // Clients that the cluster knows nothing about are protected too.
        let isLearned = pool.table?.followMode != .off && pool.random.chance(permille: 500)
        let isUpgraded = nodes.allSatisfy { $0.protocolVersion >= AddressBounds.guestVersion }
        guard isLearned || isUpgraded else { return }
        let routing = isLearned ? ClientRouting.byKey : .unknown
        try ask(.clientRouting(routing), at: leader)
        for index in nodes.indices where !isLearned { try step(.clientWrote, on: index) }
        // A node that starts after a prefix flush gives new versions to the items that it receives.
        if pool.random.chance(permille: 500) {
            try ask(.flushPrefix(Array("key-".utf8)), at: leader)
        }
        try run(until: world.now + 1_500_000_000)
        let owners = nodes.filter { $0.index != leader && $0.weight > 0 }
        guard let victim = pool.random.pick(owners),
            nodes.allSatisfy({ $0.process?.control.state.addresses.routing == routing })
        else { return }
        if pool.random.chance(permille: 300),
            let other = pool.random.pick(owners.filter { $0 !== victim })
        {
            try dropWrites(at: other, whileAvoiding: victim)
        }
        let own = keys.indices.filter { $0 % 3 != 0 }
        let model = try takeDown(victim, askedFor: own, isDiscarded: false)
        try readHidden(own, at: victim, model)
        if settings.movesItems, pool.random.chance(permille: 600),
            let other = pool.random.pick(owners.filter { $0 !== victim })
        {
            world.note("drill: \(other.name) stands still with hidden values")
            other.machine.pause(from: world.now, until: world.now + Self.absence)
            try run(until: world.now + Self.absence)
            try settle(within: ClusterSimulation.recovery, "who stood still comes back")
            try run(until: world.now + 1_000_000_000)
            try settle(within: ClusterSimulation.recovery, "who stood still comes back")
            try readHidden(own, at: victim, model)
        }
        guard following.kind != nil, let leader = self.leader, let table = pool.table,
            table.followMode == .on
        else { return }
        world.note("drill: a crossing with hidden values")
        try follow(following.function(), at: leader, table)
        try run(until: world.now + 1_000_000_000)
        try settle(within: ClusterSimulation.recovery, "a crossing comes to its end")
        try readHidden(own, at: victim, model)
    }

    /// Restarts two nodes under a client that fails over to the second, and returns to the first.
    private mutating func dropWrites(
        at second: ClusterNode, whileAvoiding first: ClusterNode
    ) throws(Finding) {
        world.note("drill: a client avoids \(first.name) while \(second.name) restarts too")
        try takeDown(first, askedFor: [], isDiscarded: false)
        let model = try takeDown(
            second, askedFor: Array(keys.indices), isDiscarded: false, failsOver: false)
        for key in keys.indices {
            guard let loop = first.process?.loops.first, case .serve? = verdict(loop, key) else {
                continue
            }
            try read(key, at: first.index, model)
        }
    }

    /// Kills a guest, which must then hide older values from its own clients and from no others.
    mutating func drillCrash(of guest: ClusterNode) throws(Finding) {
        guard !options.hasFlash, pool.random.chance(permille: 500) else { return }
        let setting = pool.table?.ring.afterOutage ?? .keep
        areClientsHeld = true
        defer { areClientsHeld = false }
        try choose(.auto)
        try run(until: world.now + ClusterClient.patience + Self.outagePatience)
        let values = try storeOrdinaryKeys()
        let table = pool.table
        world.note("drill: \(guest.name) crashes")
        // The bound must outlast the process that has set it.
        for isOrderly in [false, true] {
            guest.guest?.isStopping = isOrderly
            stop(guest.index, losingPower: false, forHowLong: 0)
            try awaitGuests()
            try demandGone(values, at: guest.index, "a crashed guest comes back empty")
        }
        // Keys that change their owner may lose their items.
        let isStable =
            table?.members == pool.table?.members && table?.overrides == pool.table?.overrides
        for (key, value) in values where isStable {
            let index = pool.random.below(nodes.count)
            let (read, _) = try carryOut(.gets, key, at: index, patience: Self.outagePatience)
            if read.before?.value == value { world.coverage.add(.valuesHiddenAtGuests) }
        }
        guard !isStable || table?.records == pool.table?.records else {
            throw Finding("a guest's crash discards nothing", guest.name)
        }
        try choose(setting)
    }

    /// Reads keys through another node, which leaves copies, and then at their address.
    private mutating func readHidden(
        _ own: [Int], at node: ClusterNode, _ model: MemcachedPool
    ) throws(Finding) {
        for key in own {
            let other = (node.index + 1 + pool.random.below(nodes.count - 1)) % nodes.count
            if let seen = try carryOut(.gets, key, at: other).operation.before {
                world.coverage.add(seen.isRenewed ? .renewedValuesHidden : .valuesHidden)
            }
            for _ in 0..<2 { try read(key, at: node.index, model) }
        }
        // The general check sees to it that a command which continues a value finds none.
        if let key = pool.random.pick(own) { _ = try carryOut(.append, key, at: node.index) }
    }
}
