// A drill: a lock's holder has disappeared, and leaders change faster than the lock expires.

import ControlPlane
import Primitives
import Raft

extension WholeCluster {
    private static let forsakenSeconds = 4
    /// The time that each leader leads before it is paused, and the length of the pause.
    private static let reign: Int64 = 2_000_000_000
    private static let absence: Int64 = 2_500_000_000
    /// The deadline for the lock to expire; each leader change may add a second plus an election.
    private static let forsakenLifetime: Int64 = 30_000_000_000

    mutating func forsakeLock() throws(Finding) {
        guard let first = leader, canElect(without: first, under: first) else { return }
        let name = Array("forsaken".utf8)
        world.note("drill: a lock is forsaken")
        let action = LockRequest.Action.acquire(
            opaque: [], seconds: Self.forsakenSeconds, waitMilliseconds: 0)
        try ask(.lock(LockRequest(name: name, session: 99, action: action)), at: first)
        let began = world.now
        try run(until: world.now + 500_000_000)
        while let leader, nodes[leader].process?.control.state.locks.lock(name) != nil {
            guard world.now < began + Self.forsakenLifetime else {
                throw Finding(
                    "a lock that nobody renews ends, whoever leads",
                    "\(nodes[leader].name) leads, and it is held after"
                        + " \((world.now - began) / 1_000_000) ms")
            }
            try run(until: world.now + Self.reign)
            world.coverage.add(.leadersPaused)
            world.note("drill: \(nodes[leader].name) stands still")
            nodes[leader].machine.pause(from: world.now, until: world.now + Self.absence)
            try awaitOtherLeader(than: leader)
        }
        // Wait for all pauses: a paused node looks healthy during its lease but may still be
        // removed.
        try run(until: nodes.map(\.machine.pausedUntil).max() ?? 0)
    }
}
