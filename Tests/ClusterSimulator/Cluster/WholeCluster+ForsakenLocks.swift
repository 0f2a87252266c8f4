// A drill: the holder of a lock has gone, and leaders change more often than the lock lasts.

import ControlPlane
import Primitives
import Raft

extension WholeCluster {
    private static let forsakenSeconds = 4
    /// A leader leads so long before it stands still, and so long it does that.
    private static let reign: Int64 = 2_000_000_000
    private static let absence: Int64 = 2_500_000_000
    /// The lock has ended by then: each change of leaders may cost a second and the election.
    private static let forsakenLife: Int64 = 30_000_000_000

    mutating func forsakeLock() throws(Finding) {
        guard let first = leader, let control = nodes[first].process?.control,
            control.raft.configuration.voters.count > 2
        else { return }
        let name = Array("forsaken".utf8)
        world.note("drill: a lock is forsaken")
        let action = LockRequest.Action.acquire(
            opaque: [], seconds: Self.forsakenSeconds, waitMilliseconds: 0)
        try ask(.lock(LockRequest(name: name, session: 99, action: action)), at: first)
        let began = world.now
        try run(until: world.now + 500_000_000)
        while let leader, nodes[leader].process?.control.state.locks.lock(name) != nil {
            guard world.now < began + Self.forsakenLife else {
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
        // A node that stands still looks healthy while its lease lasts, and may yet be taken out.
        try run(until: nodes.map(\.machine.pausedUntil).max() ?? 0)
    }
}
