// What nobody sees who only looks at answers: a queue that is run by a node which has lost its key,
// and copies that could be served when everybody counts on their end. Both become an old value only
// where much else comes together; here each is a violation of itself.

import Coherence
import ControlPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// The session of a copy that a node could answer a read from now.
    private func servableCopy(of key: Int, on holder: ClusterNode) -> (ReadLease, UInt64)? {
        guard let process = holder.process else { return nil }
        let shard = process.shards[key % Self.shardsPerNode]
        guard let copy = shard.copy(of: keys[key]) else { return nil }
        let lease = process.leases.entries[Int(copy.owner)].lease
        let now = ClockReading(instant: clock(of: holder.index), unixSeconds: 1_800_000_000)
        guard lease.covers(copy.session, at: now.instant),
            // One that was lent ends by itself.
            shard.peek(keys[key], notBefore: .lowest, at: now) != nil
        else { return nil }
        return (lease, copy.session)
    }

    /// A key changes on its owner when nobody can serve a copy of it any more, by true time.
    func judgeChange(of key: Int, on index: Int) throws(Finding) {
        for holder in nodes where holder.index != index {
            guard let (lease, session) = servableCopy(of: key, on: holder) else { continue }
            let left = lease.end.nanoseconds - clock(of: holder.index).nanoseconds
            throw Finding(
                "a key changes when all its copies have ended",
                "\(nodes[index].name) changes key-\(key), \(holder.name) may serve its copy of"
                    + " session \(session) for \(left / 1_000) us")
        }
    }

    /// A node has been given a lease: what it may serve now is the last that was stored.
    func judgeLease(from owner: NodeID, on holder: ClusterNode) throws(Finding) {
        let now = ClockReading(instant: clock(of: holder.index), unixSeconds: 1_800_000_000)
        for key in keys.indices where servableCopy(of: key, on: holder) != nil {
            let shard = holder.process?.shards[key % Self.shardsPerNode]
            guard let copy = shard?.peek(keys[key], notBefore: .lowest, at: now),
                ledger.latest(key) != copy
            else { continue }
            throw Finding(
                "what a lease covers is the last that was stored",
                "\(holder.name) has \(copy) as key-\(key), stored was "
                    + String(describing: ledger.latest(key)))
        }
        guard let former = nodes.first(where: { $0.id == owner }), let process = former.process,
            process.shards.allSatisfy({ $0.epoch == process.tables.topology?.epoch ?? 0 })
        else { return }
        try judgeCopies(ofLostKeysOf: former.index, process)
    }

    /// Checks that a command which waited for the end of a key's copies is run by the key's owner
    /// alone, under its serve lease.
    ///
    /// Judged by the loop's table and the node's lease as the turn began, not by the gate that the
    /// code under test asks.
    func judgeQueued(
        _ operation: ClusterOperation, _ loop: ClusterLoop, on index: Int
    ) throws(Finding) {
        guard let table = loop.gate?.table else { return }
        let bytes = keys[operation.key]
        let word = bytes.span.bytes
        let route = table.route(word, KeyHash(of: word))
        let isOwn = table.isOwn(route)
        // Of arcs whose last changes were awaited they prove what a settled change does.
        let awaited = table.topology.handOffs.first { handOff in
            handOff.phase == .switched && handOff.target == nodes[index].id
                && ArcSet(handOff.arcs, on: table.topology.ring.kind)
                    .contains(word, KeyHash(of: word))
        }
        let isFree =
            awaited.map { $0.id <= loop.lease.delivered }
            ?? (table.arcEpoch(route) <= loop.lease.settled)
        guard isOwn, loop.clock < loop.lease.end, isFree else {
            let reason = isOwn ? "has no lease for it" : "does not own it"
            throw Finding(
                "what waited for a round is run by who may serve its key",
                "\(nodes[index].name) runs \(operation.brief), and \(reason)")
        }
    }

    /// Nothing waits longer for the end of copies than one lease lasts, however silent
    /// their holders are.
    ///
    /// The loop that has brought it looks after that. What it stood still does not count:
    /// invalidations are looked at more often than that.
    mutating func judgeWaiting(_ process: ClusterProcess, _ loop: ClusterLoop) throws(Finding) {
        let bound = ReadSessions.longestLease * 102 / 100 + InvalidationRounds.patience + 30_000_000
        for ticket in process.deferred.keys.sorted() {
            guard var command = process.deferred[ticket], command.loop == loop.number else {
                continue
            }
            guard loop.router.awaits(ticket: ticket) else {
                if command.operation.executions == 0 { world.coverage.add(.queuedRefused) }
                process.deferred[ticket] = nil
                continue
            }
            let gone = loop.clock.nanoseconds - command.counted.nanoseconds
            guard gone > 0, !command.isOver else { continue }
            command.waited += min(gone, 10_000_000)
            command.counted = loop.clock
            process.deferred[ticket] = command
            guard command.waited > bound else { continue }
            throw Finding(
                "a change waits for leases, and no longer",
                "\(command.operation.brief) has waited for \(command.waited / 1_000_000) ms")
        }
    }

    /// A table counts as installed on a node: no copy of a key that it does not own any more may be
    /// served.
    func judgeCopies(ofLostKeysOf index: Int, _ process: ClusterProcess) throws(Finding) {
        let tables = process.loops.compactMap { $0.gate?.table }
        guard let oldest = tables.min(by: { $0.epoch < $1.epoch }) else { return }
        for key in keys.indices {
            let bytes = keys[key]
            let word = bytes.span.bytes
            guard !oldest.isOwn(oldest.route(word, KeyHash(of: word))) else { continue }
            for holder in nodes where holder.index != index {
                guard let other = holder.process,
                    let copy = other.shards[key % Self.shardsPerNode].copy(of: keys[key]),
                    other.leases.entries[Int(copy.owner)].owner == nodes[index].id,
                    // What an earlier life has given is waited for by the leader.
                    copy.session >= ReadSessions.firstNumber(ofLife: process.life),
                    other.leases.cells.covers(
                        copy.owner, copy.session, at: clock(of: holder.index))
                else { continue }
                throw Finding(
                    "no copy of a lost key is served once its former owner has the table",
                    "\(holder.name) still serves key-\(key) of \(nodes[index].name)")
            }
        }
    }
}
