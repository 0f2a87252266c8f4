// A drill: the last changes of a hand-off are delayed, so that the target owns its arcs for a while
// without serving them. That time is usually too short for a flush or a pipeline to fall into it.

import ControlPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// The time for which messages from the source to the target are delayed.
    private static let stall: Int64 = 60_000_000
    /// The time for which the drill waits for the arcs to change their owner.
    private static let switchLimit: Int64 = 1_000_000_000

    /// Drains a node, and flushes or sends a pipeline while the target waits for the last changes.
    ///
    /// Half of the items have a time to live, which they must keep.
    mutating func stallHandOff() throws(Finding) {
        // The first node is never drained, so that some node always owns the keys.
        let owners = nodes.indices.dropFirst().filter { !servedKeys(of: $0).isEmpty }
        guard settings.movesItems, let source = havoc.pick(owners),
            let bootID = nodes[source].process?.bootID,
            let key = choices.pick(servedKeys(of: source))
        else { return }
        for key in keys.indices { _ = try carryOut(.set, key, at: source, seconds: key % 2) }
        let expiry = world.now + 1_000_000_000 + 2 * ItemEnd.slack
        world.note("drill: \(nodes[source].name) is drained, and key-\(key) arrives late")
        try ask(.steer(.drain(.init(nodes[source].id, bootID: bootID))), at: source)
        try run(atMost: Self.switchLimit) { $0.switchedTarget(of: key) != nil }
        if let target = switchedTarget(of: key) {
            world.coverage.add(.handOffsStalled)
            world.network[from: source, to: target].cloggedUntil = world.now + Self.stall
            if havoc.chance(permille: 500) {
                try flush("key-", at: target)
            } else if let asker = choices.pick(nodes.indices.filter { $0 != target }) {
                try readThenWrite(key, through: asker, at: target)
            }
        }
        try run(until: expiry)
        try awaitDrain(of: source, bootID: bootID)
        try settle(within: ClusterSimulation.recovery, "a stalled hand-off completes")
        for key in keys.indices { _ = try carryOut(.gets, key, at: 0) }
    }

    /// Returns the machine that a hand-off in the leader's table has just made a key's owner.
    private func switchedTarget(of key: Int) -> Int? {
        let word = keys[key]
        let handOff = leader.flatMap { nodes[$0].process?.control.topology }?.handOffs.first {
            $0.phase == .switched && arcSet(of: $0).contains(word.span.bytes, hashes[key])
        }
        return nodes.firstIndex { $0.id == handOff?.target }
    }

    /// Sends a read that the target refuses, and behind it a write that the target executes.
    ///
    /// The refusal arrives only after that, so a retry of the read would see the later write.
    private mutating func readThenWrite(
        _ key: Int, through asker: Int, at target: Int
    ) throws(Finding) {
        let (driller, end) = (ClusterClient.driller, world.now + Self.stall)
        try run(until: world.now + Self.stall / 3)
        world.network[from: target, to: asker].cloggedUntil = end + Self.stall / 3
        let connection = try connectDriller(to: asker)
        sendAsDriller(make(.gets, key, driller), over: connection)
        try run(until: end + Self.stall / 6)
        guard clients[driller].connection === connection else { return }
        let write = make(.set, key, driller)
        sendAsDriller(write, over: connection)
        try run(atMost: Self.outagePatience) { _ in write.isAnswered }
        guard write.isAnswered else {
            throw Finding("a healed cluster serves", "\(write.brief) has no answer")
        }
    }
}
