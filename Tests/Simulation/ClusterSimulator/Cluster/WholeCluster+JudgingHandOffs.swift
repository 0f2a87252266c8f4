// Checks that items survive a change of owner. Losing items in a hand-off would break no guarantee
// to clients, but would make the hand-off pointless.

import ControlPlane
import DataPlane
import Placement
import Primitives
import Raft
import Routing

extension WholeCluster {
    /// Checks that a leader does not keep proposing hand-offs that leave the table unchanged, which
    /// would block all its other work.
    func judgeProposals(
        _ entries: [RaftInstance.Entry], of node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        guard process.isLeader, let epoch = process.control.topology?.epoch else { return }
        for entry in entries {
            guard case .command(let bytes) = entry.payload,
                case .beginHandOff? = try? Command(protobuf: bytes)
            else { continue }
            let before = process.proposedHandOffs
            process.proposedHandOffs = (epoch, before.epoch == epoch ? before.count + 1 : 1)
            guard process.proposedHandOffs.count > 8 else { continue }
            throw Finding(
                "a leader does not insist on what is refused",
                "\(node.name) proposes one hand-off after another under table \(epoch)")
        }
    }

    /// Returns a hand-off's keys, by the positions of the table in which it began.
    func arcSet(of handOff: HandOff) -> ArcSet {
        ArcSet(handOff.arcs, on: topologies[handOff.id]?.placement ?? ring.placement)
    }

    /// Records the incoming hand-off that a loop's new table describes.
    mutating func noteArrival(by table: RoutingTable, on index: Int, _ process: ClusterProcess) {
        let coming = table.topology.handOffs.first {
            $0.target == nodes[index].id && $0.targetBootID == process.bootID
        }
        guard let coming else { return }
        if process.arrival?.handOff.id ?? 0 < coming.id {
            process.arrival = ClusterArrival(handOff: coming)
            for key in keys.indices {
                guard let item = stored(key, in: process, at: clock(of: index)),
                    ledger.isOutdated(key, item)
                else { continue }
                process.arrival?.outdated[key] = item
            }
        } else if process.arrival?.handOff.id == coming.id {
            process.arrival?.handOff = coming
            // The source is several tables ahead and has already sent its final message.
            if coming.phase == .copying, process.arrival?.isOver == true {
                world.coverage.add(.lateTables)
            }
        }
    }

    /// Checks that a process does not continue a hand-off of its predecessor, whose items it lacks.
    func judgeDepartures(in table: RoutingTable, of loop: ClusterLoop) throws(Finding) {
        for handOff in table.topology.handOffs
        where handOff.sourceBootID != loop.address.bootID && loop.router.sends(handOff: handOff.id)
        {
            throw Finding(
                "only the process that began a hand-off sends it",
                "m\(loop.address.machine) continues hand-off \(handOff.id) after a restart")
        }
    }

    /// Checks a target's items when it reports that a hand-off has finished.
    mutating func judgeEnd(
        of report: HandOffReport, _ process: ClusterProcess, _ loop: ClusterLoop
    ) throws(Finding) {
        guard let arrival = process.arrival, arrival.handOff.id == report.id, !arrival.isOver
        else { return }
        process.arrival?.isOver = true
        world.note("hand-off \(report.id) is \(report.status)")
        process.arrival?.isAbandoned = report.status == .undelivered
        guard report.status == .delivered else { return }
        noteTokens(of: arrival.handOff)
        try judgeKeptItems(of: arrival, process, loop)
        try judgeDelivery(process, loop)
        try judgePurge(before: arrival, process, loop)
    }

    /// Checks that a target no longer has the outdated items that it had in the arcs.
    private func judgePurge(
        before arrival: ClusterArrival, _ process: ClusterProcess, _ loop: ClusterLoop
    ) throws(Finding) {
        let arcs = arcSet(of: arrival.handOff)
        // A quick return has no purge; `judgeRestoring` checks the items that count again.
        guard !arrival.keepsAll else { return }
        // A purge spares backups.
        for (key, bytes) in keys.enumerated() where !ledger.wasBackedUp[key] {
            guard let item = arrival.outdated[key], arcs.contains(bytes.span.bytes, hashes[key]),
                stored(key, in: process, at: loop.clock) == item, ledger.latest(key) != item
            else { continue }
            throw Finding(
                "a target removes its old items",
                "m\(loop.address.machine) still has \(item) as key-\(key)")
        }
    }

    /// Checks that the table that ends an abandoned hand-off invalidates every item it delivered.
    ///
    /// The target also removes those items, but that is slow in a large shard.
    mutating func judgeAbandoned(
        by table: RoutingTable, _ process: ClusterProcess, _ loop: ClusterLoop
    ) throws(Finding) {
        guard let arrival = process.arrival, arrival.isAbandoned, table.epoch > arrival.handOff.id,
            !table.topology.handOffs.contains(where: { $0.id == arrival.handOff.id })
        else { return }
        process.arrival?.isAbandoned = false
        let arcs = arcSet(of: arrival.handOff)
        for key in keys.indices {
            let word = keys[key]
            guard arcs.contains(word.span.bytes, hashes[key]),
                let item = stored(key, in: process, at: loop.clock)
            else { continue }
            world.coverage.add(.itemsAbandoned)
            let bound = table.minVersion(of: word.span.bytes, hashes[key])
            // The target has confirmed every acknowledged write of a backed-up key.
            // But a flush that arrives with this table is applied only after this check.
            let known = process.shards[key % Self.shardsPerNode].knownFlush
            let awaitsFlush = known < process.news?.flushes.newest ?? 0
            let isBackup =
                table.isBackedUp(word.span.bytes) && (awaitsFlush || !ledger.isOutdated(key, item))
            guard item.version >= bound.value, !isBackup else { continue }
            throw Finding(
                "an abandoned hand-off leaves nothing that counts",
                "key-\(key) is \(item) under table \(table.epoch)")
        }
    }

    /// Checks that a target accepts nothing from a hand-off once a later one has begun there.
    func judgeTaking(of frame: ClusterFrame, _ answer: HandOffHeader?, _ loop: ClusterLoop)
        throws(Finding)
    {
        if answer?.kind == .readyForList { process(loop.address)?.arrival?.keepsAll = true }
        guard [.applied, .ready, .readyForList].contains(answer?.kind),
            let id = frame.handOffHeader?.id,
            let present = process(loop.address)?.arrival?.handOff.id, id < present
        else { return }
        throw Finding(
            "nothing of an earlier hand-off is taken",
            "a message of hand-off \(id) counts during hand-off \(present)")
    }

    /// Checks that a target accepts items only if it knows of the flushes that preceded them.
    func judgeFlushes(of frame: ClusterFrame, _ process: ClusterProcess) throws(Finding) {
        guard let header = frame.handOffHeader, frame.payload.count > header.count,
            header.kind == .elements || header.kind == .final
        else { return }
        let known = process.shards.map(\.knownFlush).min() ?? 0
        guard header.knownFlush ?? 0 > known else { return }
        throw Finding(
            "what is stored after a flush comes to who knows that",
            "hand-off \(header.id) brings items of flush \(header.knownFlush ?? 0) to \(known)")
    }

    /// Checks that the items a process kept from an earlier ownership are up to date once the
    /// hand-off has delivered the last changes.
    private mutating func judgeKeptItems(
        of arrival: ClusterArrival, _ process: ClusterProcess, _ loop: ClusterLoop
    ) throws(Finding) {
        let arcs = arcSet(of: arrival.handOff)
        // A target that was removed before it read the last message has missed later changes. It
        // serves nothing until another hand-off, which is checked in turn.
        let wasRemoved = topologies.contains { epoch, topology in
            epoch > arrival.handOff.id
                && !topology.members.contains { $0.id == arrival.handOff.target }
        }
        for key in keys.indices {
            let word = keys[key]
            // Other arcs may hold items left over from earlier hand-offs.
            guard arcs.contains(word.span.bytes, KeyHash(of: word.span.bytes)),
                let item = stored(key, in: process, at: loop.clock),
                item.isRenewed,
                ledger.latest(key) != item,
                !wasRemoved || ledger.latest(key)?.value == item.value
            else { continue }
            world.coverage.add(.itemsKept)
            try ledger.kept(key, item)
        }
    }

    /// Checks that the target has all of the source's items after the source's final message.
    mutating func judgeDelivery(_ process: ClusterProcess, _ loop: ClusterLoop) throws(Finding) {
        guard let arrival = process.arrival else { return }
        let handOff = arrival.handOff
        let arcs = arcSet(of: handOff)
        let source = nodes.first { $0.id == handOff.source }
        for key in keys.indices where !arrival.evicted.contains(key) {
            let word = keys[key]
            guard arcs.contains(word.span.bytes, KeyHash(of: word.span.bytes)),
                let latest = ledger.latest(key), ends[latest.value] == nil
            else { continue }
            let item = stored(key, in: process, at: loop.clock)
            if item == latest {
                world.coverage.add(.itemsDelivered)
                process.arrival?.received[key] = latest
            } else if item == nil, let source, let giver = source.process,
                giver.bootID == handOff.sourceBootID,
                // Otherwise the arcs have moved again, and the source's item is newer.
                giver.loops.allSatisfy({ $0.router.sends(handOff: handOff.id) }),
                case let number = key % Self.shardsPerNode,
                !process.shards[number].hasFlushed(word, latest, unknownTo: giver.shards[number]),
                counts(latest, of: key, in: giver, sentTo: arrival),
                stored(key, in: giver, at: clock(of: source.index)) == latest
            {
                throw Finding(
                    "a hand-off brings every item",
                    "key-\(key) stays at \(source.name): \(latest)")
            }
        }
    }

    /// Returns true if a source would still serve an item.
    ///
    /// A flush also removes items stored before the shards adopted its epoch, and items that
    /// reached a target before the target learned of the preceding `flush_all`.
    private func counts(
        _ item: StoredValue, of key: Int, in process: ClusterProcess, sentTo arrival: ClusterArrival
    ) -> Bool {
        let word = keys[key]
        return process.loops.allSatisfy { loop in
            guard let table = loop.gate?.table else { return false }
            let bound = table.minVersion(of: word.span.bytes, hashes[key])
            return bound.value <= item.version && !arrival.mayHaveComeBefore(bound)
        }
    }

    /// Checks that a hand-off's items are still present once it has left the table.
    mutating func judgeReceived(_ process: ClusterProcess, _ loop: ClusterLoop) throws(Finding) {
        guard let arrival = process.arrival, !arrival.received.isEmpty,
            process.loops.allSatisfy({ $0.router.areHandOffsSettled })
        else { return }
        process.arrival?.received = [:]
        for key in keys.indices {
            guard let item = arrival.received[key], ledger.latest(key) == item,
                // A `touch` may have given it a time to live since.
                ends[item.value] == nil,
                case .serve(let notBefore) = verdict(loop, key), notBefore.value <= item.version
            else { continue }
            world.coverage.add(.itemsSettled)
            guard stored(key, in: process, at: loop.clock) == nil,
                !arrival.mayHaveComeBefore(notBefore)
            else { continue }
            throw Finding(
                "what a hand-off has brought stays",
                "key-\(key) is gone after hand-off \(arrival.handOff.id), it was \(item)")
        }
    }

    /// Returns the value that a process has stored under a key, ignoring its table.
    func stored(
        _ key: Int, in process: ClusterProcess, at now: Instant
    ) -> StoredValue? {
        process.shards[key % Self.shardsPerNode].peek(
            keys[key], notBefore: .lowest,
            at: ClockReading(instant: now, unixSeconds: 1_800_000_000))
    }
}
