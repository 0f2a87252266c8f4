// Drills for copies that might outlive a change of their key.
//
// In one, a loop reads its clock and then pauses before it answers a holder's read lease renewal.
// Meanwhile the session expires, and another loop of the same node changes a copied key at the
// earliest allowed moment. The first loop then resumes with its old clock reading. It must not
// extend the session, because the holder's copy is stale.

import Coherence
import Placement
import Primitives
import Routing

/// A trap that pauses a loop when a holder's lease renewal arrives.
struct LeaseTrap {
    let key: Int
    let owner: Int
    let holder: NodeID
    /// The paused loop, the time its session expires, and the time it resumes.
    var caught: (loop: Int, sessionEnds: Int64, goesOn: Int64)?
}

extension WholeCluster {
    /// The time allowed for clients' requests in flight to finish.
    private static let rest: Int64 = 300_000_000
    /// The number of reads within which a holder gets a copy.
    private static let readsForCopy = 60
    /// The time within which a holder renews its lease.
    private static let nextQuestion: Int64 = 400_000_000
    /// The delay from the session's expiry until the loop resumes.
    private static let lateness: ClosedRange<Int64> = 2_000_000...30_000_000
    /// The time after the session's expiry by which any lease requested before it has expired too.
    private static let aftermath: Int64 = 200_000_000

    /// Returns the time to pause a loop if it is about to handle the renewal that the trap waits
    /// for.
    mutating func ambush(_ loop: ClusterLoop, _ process: ClusterProcess) -> Int64? {
        let address = loop.address
        guard let trap, trap.caught == nil, trap.owner == address.machine else { return nil }
        let sessions: [UInt64] = loop.work.compactMap { item in
            guard case .frame(let frame) = item, frame.node == trap.holder,
                frame.header.kind == .coherence,
                case .renewal(let renewal)? = try? CoherenceMessage(protobuf: frame.payload).body
            else { return nil }
            return renewal.session
        }
        guard let session = sessions.first,
            let end = process.memory.sessions.end(of: session, trap.holder, at: loop.clock)
        else { return nil }
        let left = nodes[address.machine].machine.clock.trueDuration(
            ofLocal: end.nanoseconds - loop.clock.nanoseconds)
        let pause = left + delays.within(Self.lateness)
        self.trap?.caught = (loop.number, world.now + left, world.now + pause)
        world.note("drill: m\(address.machine).\(loop.number) stands still for \(pause / 1_000) us")
        return pause
    }

    /// Makes a session expire while one loop is about to extend it.
    mutating func outliveLease() throws(Finding) {
        guard copyPermille > 0, nodes.count > 1, let (key, owner) = drawOwnedKey(),
            let holder = choices.pick(nodes.filter { $0.index != owner })
        else { return }
        areClientsHeld = true
        try run(until: world.now + Self.rest)
        trap = LeaseTrap(key: key, owner: -1, holder: holder.id)
        let written = try carryOut(.metaSet, key, at: owner)
        if written.reply == .done, try isCopied(key, to: holder.index) {
            trap = LeaseTrap(key: key, owner: owner, holder: holder.id)
            let end = world.now + Self.nextQuestion
            while trap?.caught == nil, world.now < end { try run(until: world.now + 1_000_000) }
            if let caught = trap?.caught { try changeBehind(caught, key, owner, holder.index) }
        }
        trap = nil
        areClientsHeld = false
    }

    private mutating func changeBehind(
        _ caught: (loop: Int, sessionEnds: Int64, goesOn: Int64), _ key: Int, _ owner: Int,
        _ holder: Int
    ) throws(Finding) {
        try run(until: caught.sessionEnds)
        let written = try carryOut(
            .metaSet, key, at: owner, loop: (caught.loop + 1) % Self.loopsPerNode)
        guard written.reply == .done, world.now < caught.goesOn else { return }
        world.coverage.add(.leasesOutlived)
        try run(until: caught.goesOn + 1_000_000)
        while world.now < caught.sessionEnds + Self.aftermath {
            _ = try carryOut(.gets, key, at: holder)
            try run(until: world.now + 2_000_000)
        }
    }

    /// Deletes a key whose item the owner has evicted, while another node still has a copy.
    mutating func deleteEvictedItem() throws(Finding) {
        guard let (key, owner) = drawOwnedKey(),
            let holder = choices.pick(nodes.filter { $0.index != owner })
        else { return }
        trap = LeaseTrap(key: key, owner: -1, holder: holder.id)
        defer { trap = nil }
        guard try carryOut(.set, key, at: owner).reply == .done,
            try isCopied(key, to: holder.index),
            let shard = nodes[owner].process?.shards[key % Self.shardsPerNode],
            shard.evict(keys[key], at: clock(of: owner))
        else { return }
        world.coverage.add(.evictedItemsDeleted)
        world.note("drill: key-\(key) is evicted and deleted while \(holder.name) has a copy")
        _ = try carryOut(.delete, key, at: owner)
        _ = try carryOut(.gets, key, at: holder.index)
    }

    /// Picks a random key and returns it with the machine that owns it.
    mutating func drawOwnedKey() -> (key: Int, owner: Int)? {
        let key = choices.below(keys.count)
        guard let leader, let table = nodes[leader].process?.table else { return nil }
        let bytes = keys[key]
        let route = table.route(bytes.span.bytes, KeyHash(of: bytes.span.bytes))
        let member = table.topology.members[Int(route.owner)].id
        return nodes.first { $0.id == member }.map { (key, $0.index) }
    }

    /// Reads a key through a node until the node has a copy; returns false if it never gets one.
    mutating func isCopied(_ key: Int, to holder: Int) throws(Finding) -> Bool {
        for _ in 0..<Self.readsForCopy {
            _ = try carryOut(.gets, key, at: holder)
            if nodes[holder].process?.shards[key % Self.shardsPerNode].copy(of: keys[key]) != nil {
                return true
            }
            if !nearCopies(of: key, on: nodes[holder]).isEmpty { return true }
            try run(until: world.now + 4_000_000)
        }
        return false
    }
}
