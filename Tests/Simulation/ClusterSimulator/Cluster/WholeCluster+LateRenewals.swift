// A drill: a lock is renewed after a new leader has logged how little of its time is left. Then the
// leader changes again. The next leader must go by the renewal, not by that older entry.

import ControlPlane
import Primitives
import Raft

extension WholeCluster {
    private static let lateSeconds = 7
    /// The lock is renewed when the log says that at most this many milliseconds are left.
    private static let lateRemainder = 2_500
    /// The time for which a leader is paused; the others elect a new one meanwhile.
    private static let deposal: Int64 = 2_500_000_000
    /// The time for which the drill waits for the answer to a request.
    private static let answerLimit: Int64 = 400_000_000

    /// Renews a lock late between two changes of leader, and checks that it lasts its whole time.
    mutating func renewLate() throws(Finding) {
        guard havoc.chance(permille: 300), let first = leader,
            nodes[first].process?.control.raft.configuration.voters.count ?? 0 > 2
        else { return }
        let name = Array("late".utf8)
        let length = Int64(Self.lateSeconds) * 1_000_000_000
        world.note("drill: a lock is renewed late")
        let acquire = LockRequest.Action.acquire(
            opaque: [], seconds: Self.lateSeconds, waitMilliseconds: 0)
        guard case .lock(.held(let token))? = try askLeader(acquire, of: name) else { return }
        pauseLeader()
        let limit = world.now + length
        while world.now < limit, loggedRemainder(of: name) ?? .max > Self.lateRemainder {
            try run(until: world.now + 50_000_000)
        }
        let renew = LockRequest.Action.renew(token: token, seconds: Self.lateSeconds)
        // The holder counts its time from its request.
        let end = world.now + length
        if world.now < limit, case .lock(.held)? = try askLeader(renew, of: name) {
            world.coverage.add(.locksRenewedLate)
            pauseLeader()
            try run(until: end - 2 * Self.answerLimit)
            let answer = try askLeader(renew, of: name)
            if answer == .lock(.notFound) || answer == .lock(.otherToken) {
                throw Finding(
                    "no lock ends before its time",
                    "a lock that was renewed until \(end / 1_000) us is gone")
            }
        }
        try run(until: nodes.map(\.machine.pausedUntil).max() ?? 0)
        try settle(within: ClusterSimulation.recovery, "paused leaders are members again")
    }

    private mutating func pauseLeader() {
        guard let leader else { return }
        world.note("drill: \(nodes[leader].name) is paused")
        nodes[leader].machine.pause(from: world.now, until: world.now + Self.deposal)
    }

    /// Returns the milliseconds that a lock has left according to the leader's log.
    private func loggedRemainder(of name: [UInt8]) -> Int? {
        leader.flatMap { nodes[$0].process?.control.state.locks.lock(name)?.left?.milliseconds }
    }

    /// Sends a lock request to the leader; returns nil if there is none or it does not answer.
    private mutating func askLeader(
        _ action: LockRequest.Action, of name: [UInt8]
    ) throws(Finding) -> Answer? {
        guard let leader, nodes[leader].machine.pausedUntil <= world.now else { return nil }
        let ticket = steward.nextTicket
        try ask(.lock(LockRequest(name: name, session: 98, action: action)), at: leader)
        try run(atMost: Self.answerLimit) { $0.steward.lastAnswer?.ticket == ticket }
        return steward.lastAnswer.flatMap { $0.ticket == ticket ? $0.answer : nil }
    }
}
