// Installs routing tables and epochs on an event loop, and runs periodic work on its shards.
internal import Coherence
internal import DataPlane
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

extension PeerTraffic {
    /// Installs a new routing table, or an update that changes only its list of flushes.
    mutating func install(
        _ table: ClusterTable, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        // First send the replies built under the previous table.
        clients.deliver(&router)
        router.install(
            table.gate, table.handOffs, table.flushes, expectedBackups: table.expectedBackups,
            endedTokens: table.endedTokens)
        carryOut(&clients, &router)
        shared.cluster?.acknowledge()
    }

    /// Makes this loop's shards assign item versions from a new epoch.
    ///
    /// Call this only after every event loop has installed that epoch's routing table.
    func adopt(epoch: UInt64, _ router: inout ClusterRouter) {
        guard let cluster = shared.cluster else { return }
        router.adopt(epoch: epoch, counter: UnsafeSwitches.active.firstCounter)
        cluster.acknowledge()
    }

    /// The interval between repeated requests for a new epoch.
    private static let epochRequestNanoseconds: Int64 = 10_000_000_000

    /// Moves to a new epoch because a shard is running out of version numbers.
    ///
    /// This happens when half of the numbers are used. The rest last a day or more at full load.
    mutating func askForEpoch(at now: Instant) {
        if let cluster = shared.cluster {
            guard now >= nextEpochRequest else { return }
            nextEpochRequest = now.advanced(by: .nanoseconds(Self.epochRequestNanoseconds))
            cluster.post(.request(ControlRequest(.newEpoch, loop: nil)))
            return
        }
        let counter = UnsafeSwitches.active.firstCounter
        shards.forEach(of: number, among: shared.configuration.threads) { shard in
            if shard.needsEpoch { shard.adopt(epoch: shard.epoch + 1, counter: counter) }
        }
    }

    /// The pause between two counts of the items in this loop's key ranges.
    private static let censusPauseNanoseconds: Int64 = 200_000_000

    /// Runs one step of the background count of items in each key range that this node owns.
    mutating func countRanges(_ router: borrowing ClusterRouter, at now: Instant) {
        guard let cluster = shared.cluster, let table = router.table,
            table.placement.hasRanges,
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

    /// Does the router's periodic work for backups, and updates their counters.
    func tendBackups(_ clients: borrowing LoopClients, _ router: inout ClusterRouter) {
        let hadBackups = router.hasBackups
        router.tendBackups()
        guard hadBackups else { return }
        var (sent, stored) = (UInt64(0), UInt64(0))
        shards.forEach(of: number, among: shared.configuration.threads) {
            sent &+= $0.backups.source.itemCount
            stored &+= $0.backups.storedCount
        }
        clients.counters.set(.backupsSent, to: sent)
        clients.counters.set(.backupsStored, to: stored)
        clients.counters.set(.backupReads, to: router.backupCounts.reads)
        clients.counters.set(.heldReplies, to: UInt64(router.backupCounts.held))
    }

    /// Removes stale copies from the loop's shards and updates the copy counters.
    func sweepCopies(_ clients: borrowing LoopClients, _ router: borrowing ClusterRouter) {
        guard shared.coherence != nil else { return }
        router.sweepCopies()
        var (copies, keys, rounds, suspensions) = (0, 0, UInt64(0), UInt64(0))
        var (entries, bytes, unprofitable, withoutRoom) = (0, 0, UInt64(0), UInt64(0))
        shards.forEach(of: number, among: shared.configuration.threads) { instance in
            copies += instance.remoteCopies.count
            keys += instance.rounds.count
            rounds &+= instance.rounds.roundCount
            suspensions &+= instance.rounds.suspensions
            entries += instance.rounds.near.count
            bytes += instance.rounds.near.byteCount
            unprofitable &+= instance.rounds.near.unprofitableCount
            withoutRoom &+= instance.rounds.near.fullCount
        }
        if number == 0, let regions = shared.regions {
            let statistics = regions.useFetches { $0.statistics }
            copies += regions.copyCount
            clients.counters.set(.nearFetches, to: statistics.fetches)
            clients.counters.set(.nearFetchesRefused, to: statistics.refusals)
            clients.counters.set(.nearInvalidations, to: statistics.invalidations)
            clients.counters.set(.nearReleases, to: statistics.releases)
        }
        clients.counters.set(.nearHeldKeys, to: UInt64(entries))
        clients.counters.set(.directoryBytes, to: UInt64(bytes))
        clients.counters.set(.copiesUnprofitable, to: unprofitable)
        clients.counters.set(.copiesWithoutRoom, to: withoutRoom)
        clients.counters.set(.copies, to: UInt64(copies))
        clients.counters.set(.heldKeys, to: UInt64(keys))
        clients.counters.set(.copyRounds, to: rounds)
        clients.counters.set(.copyRoundsSuspended, to: suspensions)
    }
}
