// Faults and drills aimed at restarts that keep items. A process that finds the items of an earlier
// one is its heir. It may serve only those that no write, delete or flush has replaced since.

import ControlPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// The longest downtime of a quick restart; the others rarely remove the node in that time.
    private static let quickRestart: Int64 = 300_000_000
    /// The downtime in which the others remove a node and change its keys.
    private static let longAbsence: Int64 = 9_000_000_000
    /// The time limit for a node to leave, for a flush to be answered, or for items to load.
    private static let stepTime: Int64 = 20_000_000_000
    /// The time without a table change after which all arcs count as returned.
    private static let quietTime: Int64 = 1_000_000_000

    // MARK: The fault

    /// Restarts one node or all of them, in one of the ways in which kept items can go stale.
    mutating func restartWithItems(_ index: Int, lasting: Int64) throws(Finding) {
        world.coverage.add(.restartsWithItems)
        let pause = keeping.chance(permille: 500) ? keeping.within(0...Self.quickRestart) : lasting
        // Prefer a process that runs without its node's files, or that is still loading them.
        let exposed = nodes.filter { node in
            guard let process = node.process else { return false }
            return process.items.header == nil && node.keeper.memoryFile != nil
                || process.shards.contains(where: \.isLoading)
        }
        if let node = keeping.pick(exposed) {
            return stop(node.index, losingPower: false, forHowLong: pause)
        }
        if keeping.chance(permille: 250), world.now < lastLeave, isMissingNoDisk {
            steward.leavingUntil = world.now + Self.stepTime
            return try stopAll()
        }
        nodes[index].keeper.skipsFiles = keeping.chance(permille: 300)
        stop(index, losingPower: false, forHowLong: pause)
        if let other = keeping.pick(runningNodes) { try flush(drawPrefix(), at: other) }
    }

    private var runningNodes: [Int] { nodes.indices.filter { nodes[$0].process != nil } }

    /// Stops all nodes in order, so that the table keeps them as members and they save their items.
    private mutating func stopAll() throws(Finding) {
        world.coverage.add(.clustersStopped)
        world.note("operator: all nodes stop")
        for index in runningNodes { try beginStop(of: index) }
    }

    // MARK: The drills

    /// Runs about half of the drills, each on an owner that has a memory file.
    mutating func restartHeirs() throws(Finding) {
        for drill in 0..<4 where keeping.chance(permille: 500) {
            let candidates = nodes.filter { node in
                node.hasDisk && node.process?.items.header != nil
                    && (drill == 3 ? node.keeper.saves : node.keeper.usesMemoryFile)
                    && !ownKeys(of: node).isEmpty
            }
            guard let node = keeping.pick(candidates) else { continue }
            let written = try writeAllKeys()
            switch drill {
            case 0: try crashBriefly(node, written)
            case 1: try stayAway(node)
            case 2: try skipOneProcess(of: node)
            default: try restartAll()
            }
            try awaitHeirs()
            for key in keys.indices { _ = try carryOut(.gets, key, at: keeping.below(nodes.count)) }
        }
    }

    /// Kills a node, flushes one of its keys while it is down, and demands its other items back.
    ///
    /// Some keys are deleted before the new process has loaded them.
    private mutating func crashBriefly(_ node: ClusterNode, _ written: [String?]) throws(Finding) {
        guard let epoch = node.process?.table?.epoch else { return }
        let own = ownKeys(of: node)
        world.note("drill: \(node.name) crashes and restarts at once")
        node.keeper.loadsSlowly = keeping.chance(permille: 700)
        stop(node.index, losingPower: false, forHowLong: keeping.within(0...Self.quickRestart))
        let prefix = try flushOne(of: own)
        try settle(within: ClusterSimulation.recovery, "a node comes back with its items")
        let isLoading = node.process?.shards.contains(where: \.isLoading) == true
        let deleted = own.filter { _ in isLoading && keeping.chance(permille: 500) }
        for key in deleted { try change(key, by: .delete, through: runningNodes) }
        try awaitHeirs()
        // Items may be lost if arcs moved meanwhile.
        let stayed = topologies.allSatisfy { number, topology in
            number < epoch || topology.handOffs.isEmpty && topology.memberIndex(of: node.id) != nil
        }
        guard stayed else { return }
        for key in own where prefix.map({ !keys[key].starts(with: $0) }) ?? true {
            guard let value = written[key], !deleted.contains(key) else { continue }
            let read = try carryOut(.gets, key, at: node.index)
            guard case .hit(value, _) = read.reply else {
                throw Finding(
                    "a restarted node keeps its items",
                    "\(read.operation.brief) is told \(read.reply), not \(value)")
            }
            world.coverage.add(.keptItemsDemanded)
        }
    }

    /// Kills a node, and changes and flushes some of its keys once other nodes own them.
    private mutating func stayAway(_ node: ClusterNode) throws(Finding) {
        guard let bootID = node.process?.bootID else { return }
        let (own, end) = (ownKeys(of: node), world.now + Self.longAbsence)
        world.note("drill: \(node.name) crashes and stays away")
        stop(node.index, losingPower: false, forHowLong: Self.longAbsence)
        while isMember(node.index, bootID), world.now < end {
            try run(until: world.now + 10_000_000)
        }
        guard node.process == nil else { return }
        _ = try flushOne(of: own)
        for key in own where keeping.chance(permille: 400) {
            try change(
                key, by: keeping.chance(permille: 500) ? .set : .delete, through: runningNodes)
        }
        if keeping.chance(permille: 300) { try floodWithFlushes(while: node) }
        try start(node.index)
    }

    /// Flushes so many prefixes that the cluster forgets those that an absent node has missed.
    private mutating func floodWithFlushes(while absent: ClusterNode) throws(Finding) {
        guard let leader, let before = nodes[leader].process?.control.state.flushes.forgotten
        else { return }
        var count = 0
        while absent.process == nil, let control = nodes[leader].process?.control {
            guard control.state.flushes.forgotten == before else {
                return world.coverage.add(.flushFloods)
            }
            for _ in 0..<64 {
                count += 1
                try ask(.flushPrefix(Array("\(count):".utf8)), at: leader)
            }
            try run(until: world.now + 55_000_000)
        }
    }

    /// Runs one process of a node without its files, so that the next one finds stale items.
    private mutating func skipOneProcess(of node: ClusterNode) throws(Finding) {
        world.note("drill: \(node.name) runs once without its files")
        node.keeper.skipsFiles = true
        stop(node.index, losingPower: false, forHowLong: 0)
        try settle(within: ClusterSimulation.recovery, "a node restarts without its items")
        _ = try writeAllKeys()
        let isBrief = keeping.chance(permille: 600)
        stop(node.index, losingPower: false, forHowLong: isBrief ? 0 : Self.longAbsence / 2)
    }

    private mutating func restartAll() throws(Finding) {
        let before = nodes.map { $0.process?.bootID }
        try stopAll()
        let end = world.now + Self.stepTime
        while nodes.contains(where: { $0.process?.bootID == before[$0.index] }), world.now < end {
            try run(until: world.now + 50_000_000)
        }
    }

    // MARK: Steps

    private func ownKeys(of node: ClusterNode) -> [Int] {
        guard let loop = node.process?.loops.first else { return [] }
        return keys.indices.filter { if case .serve? = verdict(loop, $0) { true } else { false } }
    }

    /// Writes every key, and returns the acknowledged values.
    private mutating func writeAllKeys() throws(Finding) -> [String?] {
        var values: [String?] = []
        for key in keys.indices {
            let write = try carryOut(.set, key, at: keeping.below(nodes.count))
            values.append(write.reply == .done ? write.operation.after?.value : nil)
        }
        return values
    }

    /// Flushes the name of one of these keys as a prefix, and returns it.
    private mutating func flushOne(of own: [Int]) throws(Finding) -> [UInt8]? {
        guard let key = keeping.pick(own), let index = keeping.pick(runningNodes) else {
            return nil
        }
        try flush(String(decoding: keys[key], as: UTF8.self), at: index)
        return keys[key]
    }

    /// Runs until all nodes are back, have loaded their items, and no more arcs move.
    private mutating func awaitHeirs() throws(Finding) {
        let end = world.now + Self.stepTime
        var tables = 0
        repeat {
            try settle(within: ClusterSimulation.recovery, "a node comes back with its items")
            tables = topologies.count
            try run(until: world.now + Self.quietTime)
        } while world.now < end
            && (tables < topologies.count
                || nodes.contains { $0.process?.shards.contains(where: \.isLoading) == true })
        try settle(within: ClusterSimulation.recovery, "a node comes back with its items")
    }
}
