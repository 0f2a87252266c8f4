// The loop's part in tables and epochs, beside its router's.
internal import Coherence
internal import DataPlane
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

extension PeerTraffic {
    /// Uses another table from now on, or knows of later flushes under the same one.
    mutating func install(_ table: ClusterTable, _ clients: inout LoopClients) {
        // What was composed under the table before is sent as it is.
        clients.deliver()
        clients.router.install(table.gate, table.handOffs, table.flushes)
        carryOut(&clients)
        shared.cluster?.acknowledge()
    }

    /// Mints versions in `epoch` from now on, in this loop's part of the shards: no loop uses an
    /// older table any more.
    func adopt(epoch: UInt64, _ clients: inout LoopClients) {
        guard let cluster = shared.cluster else { return }
        clients.router.adopt(epoch: epoch, counter: UnsafeSwitches.active.firstCounter)
        let members = clients.router.gate?.pointee.table.topology.members ?? []
        // The next process is to see that the table knows this one by its life.
        if members.contains(where: { $0.id == cluster.member.id && $0.incarnation == cluster.life })
        {
            shared.shards.pool.noteOwner(
                cluster: cluster.clusterID.load(ordering: .acquiring), life: cluster.life)
        }
        cluster.acknowledge()
    }

    /// The interval between requests for another epoch, until it comes.
    private static let renewalNanoseconds: Int64 = 10_000_000_000

    /// Has versions go on in another epoch: the numbers of some shard run out.
    ///
    /// Half of them are left then, which at full speed takes a day or more.
    mutating func renewEpoch(at now: Instant) {
        if let cluster = shared.cluster {
            guard now >= nextRenewal else { return }
            nextRenewal = now.advanced(by: .nanoseconds(Self.renewalNanoseconds))
            cluster.post(.request(ControlRequest(.renewal, loop: nil)))
            return
        }
        let counter = UnsafeSwitches.active.firstCounter
        shards.forEach(of: number, among: shared.configuration.threads) { shard in
            if shard.needsEpoch { shard.adopt(epoch: shard.epoch + 1, counter: counter) }
        }
    }

    /// The pause of a loop between two counts.
    private static let censusPauseNanoseconds: Int64 = 200_000_000

    /// Counts some more of what is in the ranges that this node owns.
    mutating func countRanges(_ gate: UnsafePointer<ServeGate>?, at now: Instant) {
        guard let cluster = shared.cluster, let table = gate?.pointee.table,
            table.topology.ring.kind == .range,
            now >= nextCensus
        else { return }
        if census?.tallies.epoch != table.epoch {
            census = RangeCensus(
                epoch: table.epoch, loop: number, of: shared.configuration.threads)
        }
        guard census?.advance(shards, table, at: now) == true, let done = census
        else { return }
        census = nil
        nextCensus = now.advanced(by: .nanoseconds(Self.censusPauseNanoseconds))
        cluster.ranges.put(done.tallies, loop: number)
    }

    /// Clears up what is over of copies in the loop's part of the shards, and counts what is left.
    func sweepCopies(_ clients: borrowing LoopClients) {
        guard leases != nil else { return }
        clients.router.sweepCopies()
        var (copies, keys, rounds, suspensions) = (0, 0, UInt64(0), UInt64(0))
        shards.forEach(of: number, among: shared.configuration.threads) { instance in
            copies += instance.remoteCopies.count
            keys += instance.rounds.count
            rounds &+= instance.rounds.roundCount
            suspensions &+= instance.rounds.suspensions
        }
        clients.counters.set(.copies, to: UInt64(copies))
        clients.counters.set(.heldKeys, to: UInt64(keys))
        clients.counters.set(.copyRounds, to: rounds)
        clients.counters.set(.copyRoundsSuspended, to: suspensions)
    }
}
