// The drill and the checks of a quick return, the one case in which old items become valid again.

import ControlPlane
import DataPlane
import Placement
import Primitives

extension WholeCluster {
    private static let standstill: Int64 = 3_000_000_000

    /// Pauses an owner, changes some keys meanwhile, and demands the others back.
    mutating func returnQuickly(_ victim: ClusterNode) throws(Finding) {
        guard let bootID = victim.process?.bootID else { return }
        let others = nodes.indices.filter { $0 != victim.index && nodes[$0].process != nil }
        areClientsHeld = true
        defer { areClientsHeld = false }
        try run(until: world.now + ClusterClient.patience + Self.outagePatience)
        var written: [Int: StoredValue] = [:]
        for key in keys.indices {
            let write = try carryOut(.set, key, at: accusing.below(nodes.count))
            if write.reply == .done { written[key] = write.operation.after }
        }
        if accusing.chance(permille: 200) {
            // The first change overflows a list.
            for shard in others.flatMap({ nodes[$0].process?.shards ?? [] }) {
                shard.shard.changes.listLimit = 0
            }
        }
        world.note("drill: \(victim.name) stands still, with the fast failover")
        let end = world.now + Self.standstill
        victim.machine.pause(from: world.now, until: end)
        while isMember(victim.index, bootID), world.now < end {
            try run(until: world.now + 10_000_000)
        }
        if accusing.chance(permille: 150) {
            written = [:]
            try discardAbsentItems(at: others)
        }
        for key in keys.indices where world.now < end && accusing.chance(permille: 400) {
            written[key] = nil
            try change(key, by: accusing.chance(permille: 500) ? .set : .delete, through: others)
        }
        if accusing.chance(permille: 250), let leader {
            let prefix = drawPrefix()
            written = written.filter { !keys[$0.key].starts(with: prefix.utf8) }
            try flush(prefix, at: leader)
        }
        try run(until: max(world.now, end))
        if accusing.chance(permille: 250) { try flushAtSwitch() }
        try run(until: world.now + 1_000_000_000)
        try awaitStableTable()
        for (key, bytes) in keys.enumerated() {
            let read = try carryOut(.gets, key, at: victim.index)
            guard let item = written[key], ends[item.value] == nil, !options.hasFlash,
                let table = victim.process?.table,
                item.version >= table.minVersion(of: bytes.span.bytes, hashes[key]).value
            else { continue }
            guard case .hit(item.value, _) = read.reply else {
                throw Finding(
                    "an unchanged item outlasts its owner's absence",
                    "\(read.operation.brief) is told \(read.reply), not \(item.value)")
            }
        }
    }

    /// Does what `kiln discard-absent` does, once the nodes have the table without the absent one.
    private mutating func discardAbsentItems(at others: [Int]) throws(Finding) {
        try run(until: world.now + 200_000_000)
        world.note("drill: the absent node's items are discarded")
        for process in others.compactMap({ nodes[$0].process }) {
            let epoch = process.table?.epoch ?? 0
            for shard in process.shards { shard.shard.changes.discard(through: epoch) }
        }
    }

    /// Flushes everything between the switch of a quick return and its end.
    private mutating func flushAtSwitch() throws(Finding) {
        try run(atMost: 1_000_000_000) {
            $0.leaderControl?.topology?.handOffs.contains { $0.restored != nil } == true
        }
        if let leader { try flush(nil, at: leader) }
    }

    /// Checks that the target of a quick return executes no command while its items do not count.
    func judgeReturn(executing operation: ClusterOperation, _ loop: ClusterLoop) throws(Finding) {
        guard options.failsOverFast, !operation.isPlainRead, let table = loop.gate?.table,
            case .serve? = verdict(loop, operation.key),
            isReturningQuickly(operation.key, in: table.topology)
        else { return }
        throw Finding("a returning owner waits for the end of the hand-off", operation.brief)
    }

    /// Returns true if a table has a quick return of a key that has switched.
    func isReturningQuickly(_ key: Int, in topology: Topology) -> Bool {
        let bytes = keys[key]
        let arcs = topology.handOffs.filter { $0.restored != nil }.flatMap(\.arcs)
        return ArcSet(arcs, on: topology.placement).contains(bytes.span.bytes, hashes[key])
    }

    /// Checks that a table which lowers a key's minimum version makes no outdated item valid.
    mutating func judgeRestoring(_ key: Int, by table: RoutingTable) throws(Finding) {
        let (bytes, hash) = (keys[key], hashes[key])
        let owner = table.topology.members[Int(table.route(bytes.span.bytes, hash).owner)]
        let lowest = table.minVersion(of: bytes.span.bytes, hash)
        let roles = table.backup(of: bytes.span.bytes, hash)?.roles ?? []
        for (id, bound) in [(owner.id, lowest)] + roles.map({ ($0.node, max($0.bound, lowest)) }) {
            guard let node = nodes.first(where: { $0.id == id }), let process = node.process,
                table.topology.lists(id, bootID: process.bootID),
                let item = stored(key, in: process, at: clock(of: node.index)),
                item.version >= bound.value
            else { continue }
            if id == owner.id { world.coverage.add(.itemsRestored) }
            guard ledger.isOutdated(key, item) else { continue }
            throw Finding(
                "what was changed meanwhile does not come back",
                "table \(table.epoch) makes \(item) valid as key-\(key) on \(node.name)")
        }
        guard roles.contains(where: { $0.isWhole && $0.state != .doubtful }) else { return }
        throw Finding(
            "a backup that has missed changes does not count",
            "table \(table.epoch) trusts the backup of key-\(key) after a quick return")
    }
}
