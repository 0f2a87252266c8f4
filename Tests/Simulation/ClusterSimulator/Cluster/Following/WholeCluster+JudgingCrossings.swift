// Checks crossings, renewals and purges. A lost item breaks no promise to clients, and a wrong
// table leads to a stale read only in rare interleavings, so the observer looks at both directly.

import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing
import Storage

/// An item as its shard stores it, whether or not a table lets it count.
struct ShardItem: Equatable {
    var version: Version
    var cas: UInt64
    var value: [UInt8]
    var isStub: Bool
    var isOnFlash: Bool
}

extension ClusterShard {
    /// Returns the item under a key, without counting as a read.
    func item(_ key: [UInt8], _ hash: KeyHash, at now: Instant) -> ShardItem? {
        shard.store.find(key.span.bytes, hash: hash, at: now, notBefore: .lowest).map {
            ShardItem(
                version: $0.attributes.version, cas: $0.attributes.cas,
                value: shard.store.wholeValue(of: $0), isStub: $0.attributes.state.contains(.stub),
                isOnFlash: $0.isOnFlash)
        }
    }
}

extension WholeCluster {
    // MARK: Tables

    /// Checks a table that is seen for the first time, if it gives the keys new positions.
    mutating func judgeCrossing(in topology: Topology, on node: ClusterNode) throws(Finding) {
        guard topologies[topology.epoch] == nil, let previous = topologies[topology.epoch - 1]
        else { return }
        guard previous.placement != topology.placement else {
            if previous.homes != topology.homes { world.coverage.add(.homesChanged) }
            if topology.crossing?.hasBegun == true, topology.members.count < previous.members.count
            {
                world.coverage.add(.membersLostInCrossings)
            }
            return
        }
        world.coverage.add(topology.crossing == nil ? .crossingsEnded : .crossingsBegun)
        if !topology.placement.followsClients { world.coverage.add(.crossingsBack) }
        let name = "table \(topology.epoch)"
        guard previous.handOffs.isEmpty, topology.previousOwners.isEmpty else {
            throw Finding(
                "no arc outlives its positions",
                "\(name) follows \(previous.handOffs), and keeps \(topology.previousOwners)")
        }
        for member in topology.members where previous.keepsAll(of: member.id, in: topology) {
            throw Finding("new positions end all copies", "\(name) spares those of \(member.name)")
        }
        try judgeRenewals(demandedBy: previous)
        let (before, after): (RoutingTable, RoutingTable)
        do throws(PlacementError) {
            before = try RoutingTable(previous, for: node.id)
            after = try RoutingTable(topology, for: node.id)
        } catch { throw Finding("every topology makes a table", "\(node.name): \(error)") }
        for key in keys.indices { try judgePosition(of: key, before, after) }
    }

    /// Checks that each process has renewed its items, if it was a member when that became due.
    private func judgeRenewals(demandedBy table: Topology) throws(Finding) {
        for case (let member, let renewal?) in zip(table.members, Relabelling(table).restampings) {
            guard topologies[renewal.epoch]?.lists(member.id, bootID: member.bootID) == true,
                let process = nodes.first(where: { $0.id == member.id })?.process,
                process.bootID == member.bootID,
                process.shards.contains(where: { $0.shard.restampedEpoch < renewal.epoch })
            else { continue }
            throw Finding(
                "new positions wait for all renewals",
                "\(member.name) has not renewed its items under table \(renewal.epoch)")
        }
    }

    private mutating func judgePosition(
        of key: Int, _ before: RoutingTable, _ after: RoutingTable
    ) throws(Finding) {
        let (word, name) = (keys[key], "table \(after.epoch), key-\(key)")
        let old = before.route(word.span.bytes, hashes[key])
        let new = after.route(word.span.bytes, hashes[key])
        guard old.owner == new.owner else {
            throw Finding("new positions change no owner", "\(name): \(old) becomes \(new)")
        }
        let (oldBound, newBound) = (
            before.minVersion(of: word.span.bytes, hashes[key]),
            after.minVersion(of: word.span.bytes, hashes[key])
        )
        guard newBound >= oldBound,
            after.arcEpoch(new) >= before.arcEpoch(old)
        else { throw Finding("merged records allow nothing new", name) }
        let owner = after.topology.members[Int(new.owner)]
        guard let node = nodes.first(where: { $0.id == owner.id }), let process = node.process,
            process.bootID == owner.bootID,
            let item = process.shards[key % Self.shardsPerNode].item(
                word, hashes[key], at: clock(of: node.index)),
            item.version >= oldBound
        else { return }
        guard item.version >= newBound else {
            throw Finding("new positions lose no item", "\(name): \(node.name) had \(item)")
        }
        world.coverage.add(.itemsCrossed)
    }

    // MARK: Background work

    /// Returns the items of a loop's shard by key, if the loop may renew or purge some of them.
    func itemsAtRisk(_ loop: ClusterLoop, _ process: ClusterProcess) -> [(Int, ShardItem)] {
        guard following.kind != nil, loop.router.mayRestampOrPurge else { return [] }
        return stride(from: loop.number, to: keys.count, by: Self.shardsPerNode).compactMap { key in
            process.shards[loop.number].item(keys[key], hashes[key], at: loop.clock)
                .map { (key, $0) }
        }
    }

    /// Checks what the end of a turn has done to `items`, and tells the ledger of renewals.
    mutating func judgeUpkeep(
        of items: [(Int, ShardItem)], _ loop: ClusterLoop, _ process: ClusterProcess
    ) throws(Finding) {
        guard !items.isEmpty else { return }
        let shard = process.shards[loop.number]
        // A renewal reads the serve lease again, which a paused turn may have begun without.
        var gate = loop.gate
        gate?.begin(loop.host.lease, at: loop.clock)
        for (key, old) in items {
            let new = shard.item(keys[key], hashes[key], at: loop.clock)
            guard new != old else { continue }
            var counts = false
            let word = keys[key]
            if case .serve(let notBefore)? = gate?.verdict(word.span.bytes, hashes[key]) {
                counts = old.version >= notBefore
            }
            let name = "m\(loop.address.machine) makes \(String(describing: new)) of \(old)"
            guard let new else {
                // A hand-off removes the values that a stalled disk cannot deliver.
                let isStalled = old.isOnFlash && process.memory.flash?.isStalled == true
                guard counts, !isStalled, ledger.latest(key)?.version == old.cas else { continue }
                throw Finding("a purge spares what its node serves", "key-\(key): \(name)")
            }
            // Deferred commands change values or grant fills, and a warm return renews the items
            // of arcs that are arriving.
            let isArriving = loop.gate?.table.topology.handOffs.contains {
                $0.target == process.control.id
                    && arcSet(of: $0).contains(word.span.bytes, hashes[key])
            }
            guard new.value == old.value, !new.isStub, new.version != old.version,
                counts || isArriving != true
            else { continue }
            guard counts, new.version.epoch == shard.epoch else {
                throw Finding("a renewal is like a write of what counts", "key-\(key): \(name)")
            }
            world.note("key-\(key) is renewed: \(name)")
            world.coverage.add(new.cas == old.cas ? .renewedKeepingCAS : .itemsRestamped)
            ledger.renewed(key, from: old.cas, to: new.cas)
        }
    }
}
