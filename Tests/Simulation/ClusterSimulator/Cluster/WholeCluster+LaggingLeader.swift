// A drill: the followers apply a flush before their leader, whose disk stalls. The leader has no
// lease at that time, because its loops are late with a table. When they catch up, it grants itself
// a lease without knowing the flush, so the flush must not have been reported as done.

import ControlPlane
import Placement
import Primitives
import Raft

extension WholeCluster {
    /// The time for which the drill waits for each of its steps; longer than a lease.
    private static let stepLimit: Int64 = 2_500_000_000
    /// The time that followers get to apply the flush, and the leader to get its lease back.
    ///
    /// Both together are shorter than the stall after which a leader gives up.
    private static let catchUp: Int64 = 300_000_000

    /// Flushes through a follower while the leader lags, and then reads through the leader.
    mutating func flushAheadOfLeader() throws(Finding) {
        guard havoc.chance(permille: 300), let leader, let process = nodes[leader].process,
            process.control.hasDisk,
            let follower = choices.pick(nodes.indices.filter { $0 != leader })
        else { return }
        let served = keys.indices.filter {
            if case .serve? = verdict(process.loops[0], $0) { true } else { false }
        }
        guard let key = choices.pick(served) else { return }
        _ = try carryOut(.set, key, at: leader)
        world.note("drill: \(nodes[leader].name) lags behind its followers")
        process.areTablesHeld = true
        try ask(.newEpoch, at: leader)
        try run(atMost: Self.stepLimit) { $0.clock(of: leader) >= process.lease.end }
        // The leader counts its own lease a little longer.
        try run(until: world.now + 100_000_000)

        // The flush is sent to the followers once it is on the leader's disk. The leader applies it
        // only after the write of the next entry, and that write stalls.
        let last = process.control.raft.lastIndex
        try flush(havoc.chance(permille: 500) ? "key-" : nil, at: follower)
        try run(atMost: Self.stepLimit) { _ in process.control.raft.lastIndex > last }
        let write = process.writes.last?.number
        try ask(.newEpoch, at: leader)
        try run(atMost: Self.stepLimit) { _ in !process.writes.contains { $0.number == write } }
        process.isDiskHeld = true
        try run(until: world.now + Self.catchUp)

        process.areTablesHeld = false
        try run(atMost: Self.catchUp) { $0.clock(of: leader) < process.lease.end }
        if let ahead = nodes[follower].process?.control.state,
            ahead.topology != process.control.topology
                || ahead.flushes != process.control.state.flushes,
            case .hit = try carryOut(.gets, key, at: leader).reply
        {
            world.coverage.add(.readsAtLaggingLeaders)
        }
        process.isDiskHeld = false
        try settle(within: ClusterSimulation.recovery, "a lagging leader catches up")
    }

    /// Runs one event after another until `isDone` returns true or `limit` nanoseconds have passed.
    mutating func run(atMost limit: Int64, until isDone: (Self) -> Bool) throws(Finding) {
        let end = world.now + limit
        while world.now < end, !isDone(self) { try run(until: world.now + 1) }
    }
}
