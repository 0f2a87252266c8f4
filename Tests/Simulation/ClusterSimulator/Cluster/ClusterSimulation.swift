// One whole-cluster run: the cluster is founded, subjected to faults, left to recover, and checked.

import Primitives

/// Runs one seed of the whole-cluster simulation.
enum ClusterSimulation {
    /// The time limit for a new cluster to become healthy.
    static let founding: Int64 = 30_000_000_000
    /// The time limit for recovery after the last fault.
    static let recovery: Int64 = 30_000_000_000
    /// The time that clients continue after recovery.
    ///
    /// It covers a four-second loop stall that began earlier, a three-second link delay, and a
    /// request timeout.
    static let peace: Int64 = 8_000_000_000

    /// The time limit for all nodes to have the latest table at once, although arcs may keep
    /// moving.
    static let tables: Int64 = 2_000_000_000

    /// The time for links and clients to recover from the first drill.
    static let afterwards: Int64 = 3_000_000_000

    /// Runs the seed to its end, or to the first violated property.
    static func run(_ options: SimulationOptions) -> SimulationReport {
        var cluster = WholeCluster(options)
        var violation: Violation?
        do throws(Finding) {
            try cluster.found()
            try cluster.killWhileForming()
            try cluster.settle(within: founding, "a new cluster becomes whole")
            try cluster.outliveLease()
            if options.seconds > 0 {
                cluster.makeTrouble()
                try cluster.run(until: cluster.world.now + Int64(options.seconds) * 1_000_000_000)
                try cluster.makePeace()
                try cluster.settle(within: recovery, "a healed cluster becomes whole")
                try cluster.run(until: cluster.world.now + peace)
                try cluster.settle(within: tables, "a healed cluster stays whole")
                try cluster.judgeLocks()
                try cluster.judgeDebts()
                try cluster.drillFills()
                try cluster.retireGuests()
            }
            try cluster.drillFailover()
            // The drills expect that no item is lost by itself.
            guard !options.hasFlash else { return report(on: &cluster, violation: nil) }
            try cluster.slowAllDisks()
            try cluster.loseMachines()
            // The other drills run without backups.
            guard !options.hasBackups else { return report(on: &cluster, violation: nil) }
            try cluster.cutOff()
            try cluster.breakNetwork()
            try cluster.run(until: cluster.world.now + afterwards)
            try cluster.restartUnderLoad()
            try cluster.drill()
            try cluster.oweDeletes()
            try cluster.abandonValue()
            try cluster.dropWrites()
            try cluster.rejoin()
            try cluster.returnWarm()
            try cluster.restartHeirs()
            try cluster.cross()
            try cluster.expireNearCopy()
            try cluster.interruptDrain()
            try cluster.flushAheadOfLeader()
            try cluster.renewLate()
            try cluster.deleteEvictedItem()
            try cluster.stallHandOff()
            try cluster.abandonFill()
            try cluster.shutDown()
        } catch {
            violation = Violation(
                property: error.property, detail: error.detail, tick: cluster.world.tick,
                milliseconds: cluster.world.now / 1_000_000)
        }
        return report(on: &cluster, violation: violation)
    }

    private static func report(on cluster: inout WholeCluster, violation: Violation?)
        -> SimulationReport
    {
        let options = cluster.options
        cluster.world.coverage.add(.hits, UInt64(cluster.ledger.hits))
        cluster.world.coverage.add(.misses, UInt64(cluster.ledger.misses))
        cluster.world.coverage.add(.writesAnswered, UInt64(cluster.ledger.changes))
        cluster.world.coverage.add(.refusals, UInt64(cluster.ledger.refusals))
        cluster.world.coverage.add(.outcomesUnknown, UInt64(cluster.ledger.unknowns))
        return SimulationReport(
            seed: options.seed, digest: cluster.world.digest.value, ticks: cluster.world.tick,
            coverage: cluster.world.coverage, violation: violation,
            journal: cluster.world.journal.lines, rests: cluster.rests)
    }
}
