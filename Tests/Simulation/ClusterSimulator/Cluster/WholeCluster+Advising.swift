// Chooses hot keys and their holders at random, whereas real nodes count requests.

import Coherence
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// The interval after which holders are chosen again.
    private static let adviceNanoseconds: Int64 = 4_000_000_000

    /// Returns true if a node is currently advised to hold a copy of a key.
    ///
    /// The advice is random, so that every node encounters it in every state.
    func isHolder(_ key: Int, _ index: Int) -> Bool {
        if let trap, trap.key == key, nodes[index].id == trap.holder { return true }
        let draw = KeyHash(
            value: UInt64(key) &<< 40 ^ UInt64(index) &<< 32
                ^ UInt64(world.now / Self.adviceNanoseconds)
        ).mixed(with: options.seed | 1)
        return Int(draw >> 32) % 1_000 < copyPermille
    }

    /// Tells a loop which keys are hot and which nodes should hold copies, as the owners would.
    func advise(_ loop: ClusterLoop) {
        let period = world.now / Self.adviceNanoseconds
        let advice = period &* 64 &+ Int64(trap.map { $0.key + 1 } ?? 0)
        guard loop.advice != advice, let table = loop.gate?.table else { return }
        loop.advice = advice
        var hotKeys: [(owner: NodeID, keys: [CoherenceMessage.HotKey])] =
            table.topology.members.map { ($0.id, []) }
        for key in keys.indices {
            let (bytes, hash) = (keys[key], hashes[key])
            let owner = Int(table.route(bytes.span.bytes, hash).owner)
            let holders = nodes.withGuests.filter {
                $0.id != hotKeys[owner].owner && isHolder(key, $0.index)
            }.map(\.id)
            // Keys without holders may still be replicated with their arc.
            guard !holders.isEmpty else {
                if loop.number == 0, owner == table.ownIndex { loop.router.coolDown([hash]) }
                continue
            }
            hotKeys[owner].keys.append(.init(hash: hash, holders: holders))
        }
        loop.router.learn(hotKeys)
        guard options.usesGuests, let own = table.ownIndex else { return }
        let hot = keys.indices.filter { key in hotKeys[own].keys.contains { $0.hash == hashes[key] }
        }
        loop.router.handleMail(.ownHotKeys(hot.map { keys[$0] }))
    }
}
