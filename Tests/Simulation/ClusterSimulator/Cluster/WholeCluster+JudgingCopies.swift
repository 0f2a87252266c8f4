// Detects bugs that replies alone would not reveal: deferred commands run by a node that has lost
// their key, and copies that are still servable after they should be invalid. Either causes a stale
// read only in rare interleavings, so each counts as a violation by itself.

import Coherence
import ControlPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// Returns the lease and session of a copy that a node could serve right now.
    private func servableCopy(of key: Int, on holder: ClusterNode) -> (ReadLease, UInt64)? {
        guard let process = holder.process else { return nil }
        let shard = process.shards[key % Self.shardsPerNode]
        guard let copy = shard.copy(of: keys[key]) else { return nil }
        let lease = process.leases.entries[Int(copy.owner)].lease
        let now = ClockReading(instant: clock(of: holder.index), unixSeconds: 1_800_000_000)
        guard lease.covers(copy.session, at: now.instant),
            // A loaned copy expires by itself.
            shard.peek(keys[key], notBefore: .lowest, at: now) != nil
        else { return nil }
        return (lease, copy.session)
    }

    /// Checks that an owner changes a key only when no copy of it is servable, in true time.
    func judgeChange(of key: Int, on index: Int) throws(Finding) {
        try judgeNearCopies(ofChanged: key, on: index)
        for holder in nodes.withGuests where holder.index != index {
            guard let (lease, session) = servableCopy(of: key, on: holder) else { continue }
            let left = lease.end.nanoseconds - clock(of: holder.index).nanoseconds
            throw Finding(
                "a key changes when all its copies have ended",
                "\(nodes[index].name) changes key-\(key), \(holder.name) may serve its copy of"
                    + " session \(session) for \(left / 1_000) us")
        }
    }

    /// Checks that every copy covered by a newly granted read lease holds the latest value.
    func judgeLease(from owner: NodeID, on holder: ClusterNode) throws(Finding) {
        try judgeNearCopies(on: holder)
        let now = ClockReading(instant: clock(of: holder.index), unixSeconds: 1_800_000_000)
        for key in keys.indices where servableCopy(of: key, on: holder) != nil {
            let shard = holder.process?.shards[key % Self.shardsPerNode]
            guard let copy = shard?.peek(keys[key], notBefore: .lowest, at: now),
                !ledger.isCurrent(key, copy)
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

    /// Checks that a command deferred for invalidation runs only on the key's owner, under its
    /// serve lease.
    ///
    /// The check uses the loop's table and the node's lease at the start of the turn, not the gate
    /// that the code under test consults.
    func judgeQueued(
        _ operation: ClusterOperation, _ loop: ClusterLoop, on index: Int
    ) throws(Finding) {
        guard let table = loop.gate?.table else { return }
        let bytes = keys[operation.key]
        let word = bytes.span.bytes
        let route = table.route(word, KeyHash(of: word))
        let isOwn = table.isOwn(route)
        // For handed-off arcs, delivery of the last changes replaces a settled epoch.
        let awaited = table.topology.handOffs.first { handOff in
            handOff.phase == .switched && handOff.target == nodes[index].id
                && ArcSet(handOff.arcs, on: table.placement)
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

    /// Checks that no command waits for invalidation longer than one lease, even if holders never
    /// answer.
    ///
    /// The loop that deferred the command is responsible for this. Gaps between turns count as at
    /// most 10 ms, because a running loop checks invalidations more often than that.
    mutating func judgeWaiting(_ process: ClusterProcess, _ loop: ClusterLoop) throws(Finding) {
        let bound =
            ReadSessions.longestLease * 102 / 100 + InvalidationRounds.acknowledgementTimeout
            + 30_000_000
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

    /// Checks that once a node has installed a table, no copy of a key that it lost can be served.
    func judgeCopies(ofLostKeysOf index: Int, _ process: ClusterProcess) throws(Finding) {
        let tables = process.loops.compactMap { $0.gate?.table }
        guard let oldest = tables.min(by: { $0.epoch < $1.epoch }) else { return }
        for key in keys.indices {
            let bytes = keys[key]
            let word = bytes.span.bytes
            guard !oldest.isOwn(oldest.route(word, KeyHash(of: word))) else { continue }
            try judgeNearCopies(ofLost: key, by: index, process)
            for holder in nodes.withGuests where holder.index != index {
                guard let other = holder.process,
                    let copy = other.shards[key % Self.shardsPerNode].copy(of: keys[key]),
                    other.leases.entries[Int(copy.owner)].owner == nodes[index].id,
                    // The leader waits out the leases granted by a previous process.
                    copy.session >= ReadSessions.firstNumber(forBootID: process.bootID),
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
