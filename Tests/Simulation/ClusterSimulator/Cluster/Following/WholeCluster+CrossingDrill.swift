// A drill: the cluster crosses to another function while most items lie untouched. During the
// faults, clients rewrite the few keys so often that hardly any item is old enough to be renewed.

import ControlPlane
import Placement
import Primitives

extension WholeCluster {
    /// The time without a table change after which no more arcs move.
    private static let stillness: Int64 = 300_000_000

    /// Runs a crossing, in half of the runs with a node killed at one of its tables, and
    /// sometimes changes the homes afterwards.
    mutating func cross() throws(Finding) {
        guard following.kind != nil, let leader else { return }
        var written = [String?](repeating: nil, count: keys.count)
        for key in keys.indices where key % 4 != 3 {
            let write = try carryOut(.set, key, at: leader)
            if write.reply == .done { written[key] = write.operation.after?.value }
        }
        world.note("drill: a crossing")
        try ask(.followMode(.on), at: leader)
        try run(until: world.now + 100_000_000)
        guard let topology = nodes[leader].process?.control.topology else { return }
        try follow(following.function(), at: leader, topology)
        let isDisturbed = following.random.chance(permille: 500)
        // A crossing takes three tables, and three more for each hand-off.
        let tables = following.random.pick([1, 2, 2, 3 + following.random.below(20)]) ?? 1
        try keepBusy(until: isDisturbed ? topology.epoch + UInt64(tables) : .max)
        if isDisturbed, let victim = following.random.pick([leader] + nodes.indices) {
            stop(victim, losingPower: false, forHowLong: following.random.within(0...3_000_000_000))
        }
        try settle(within: ClusterSimulation.recovery, "a crossing comes to its end")
        if let index = self.leader, let crossed = nodes[index].process?.control.topology,
            following.random.chance(permille: 400)
        {
            try follow(crossed.function, at: index, crossed)
        }
        try keepBusy(until: .max)
        for key in keys.indices {
            let read = try carryOut(.gets, key, at: following.random.below(nodes.count))
            guard !isDisturbed, let value = written[key] else { continue }
            guard case .hit(value, _) = read.reply else {
                throw Finding(
                    "nothing is lost in a crossing",
                    "\(read.operation.brief) is told \(read.reply), not \(value)")
            }
        }
    }

    /// Sends commands until the leader's table has reached `epoch` or has stopped changing.
    ///
    /// Reads leave copies of any key. Every fourth key is also written, deleted and filled.
    private mutating func keepBusy(until epoch: UInt64) throws(Finding) {
        let end = world.now + ClusterSimulation.recovery
        var (last, since) = (UInt64(0), world.now)
        while world.now < end,
            let topology = leader.flatMap({ nodes[$0].process?.control.topology }),
            topology.epoch < epoch
        {
            let isMoving = topology.crossing != nil || !topology.handOffs.isEmpty
            if isMoving || topology.epoch != last { (last, since) = (topology.epoch, world.now) }
            guard world.now < since + Self.stillness else { return }
            let key = following.random.below(keys.count)
            let changes: [ClusterOperation.Kind] = key % 4 == 3 ? [.set, .delete, .vivify] : []
            let kind = following.random.pick(changes) ?? .gets
            _ = try carryOut(kind, key, at: following.random.below(nodes.count))
            try run(until: world.now + following.random.within(0...20_000_000))
        }
    }
}
