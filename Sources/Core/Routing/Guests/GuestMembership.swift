// What a guest has in place of gossip and the Raft log: one cluster's newest table.
//
// Machines that use different clusters miss each other's writes. So the choice depends on what all
// of `--servers` answer, and not on which of them answers first, or is silent for a while.
public import Primitives

/// Decides which cluster a guest uses, and which of its routing tables it installs.
public struct GuestMembership: Sendable {
    /// The time for which an answered renewal counts as a serve lease.
    static let leaseTime = Interval.milliseconds(1_800)
    /// The time for which the reason to change the cluster must last.
    private static let changeTime = Interval.seconds(5)
    /// The time for which the first answer waits for those of the other servers.
    private static let answerTime = Interval.milliseconds(500)

    /// The action to take on a table.
    public enum Verdict: Sendable {
        /// Give it to the event loops.
        case install
        /// Drop it.
        case ignore
        /// Restart, because the copies, sessions and epochs of two clusters must not mix.
        case changeCluster
    }

    /// The cluster of the first table, or 0.
    public private(set) var cluster: UInt64 = 0
    /// The epoch of the newest table, or 0.
    public private(set) var epoch: UInt64 = 0
    /// The cluster that each server has named last; nil if it is silent.
    public private(set) var answers: [UInt64?]
    /// The servers at which the guest's cluster has ever answered.
    public private(set) var ownServers: Set<Int>
    /// The cluster of the previous process, or 0.
    private let previous: UInt64
    private var firstAnswer: Instant?
    private var joinedAt = Instant.distantPast
    /// The cluster that most servers name, and the time since which they do.
    private var majority: (cluster: UInt64, since: Instant)?

    /// Creates the state of a new process, which may know the cluster of the previous one.
    public init(servers: Int, previous: UInt64 = 0, answeredAt ownServers: Set<Int> = []) {
        answers = Array(repeating: nil, count: servers)
        self.previous = previous
        self.ownServers = ownServers
    }

    /// Records the cluster that a server names, or nil if it does not answer.
    public mutating func record(_ named: UInt64?, from server: Int, at now: Instant) {
        answers[server] = named
        if named != nil { firstAnswer = firstAnswer ?? now }
        if named == (cluster == 0 ? previous : cluster) { ownServers.insert(server) }
        let most = mostNamed.flatMap { 2 * votes(for: $0) > answers.count ? $0 : nil }
        if most != majority?.cluster { majority = most.map { ($0, now) } }
    }

    /// True if most servers name another cluster than the guest's.
    public var isOutvoted: Bool { majority.map { $0.cluster != cluster } ?? false }

    /// Returns the cluster whose table the guest would install, or nil while that is undecided.
    public func choice(at now: Instant) -> UInt64? {
        guard cluster == 0 else { return cluster }
        if let majority { return majority.cluster }
        guard let firstAnswer, !answers.contains(nil) || now >= firstAnswer + Self.answerTime
        else { return nil }
        guard previous != 0 else { return mostNamed }
        return now >= firstAnswer + Self.changeTime ? replacement ?? previous : previous
    }

    /// Reviews a table of `source`, given the end of the guest's serve lease.
    public mutating func review(
        epoch offered: UInt64, of source: UInt64, leaseEnd: Instant, at now: Instant
    ) -> Verdict {
        // The table may come from a remembered member, while all servers are silent.
        firstAnswer = firstAnswer ?? now
        if cluster == 0 {
            guard source == choice(at: now) else { return .ignore }
            join(source, at: now)
        }
        guard source == cluster else {
            return mustChange(to: source, leaseEnd: leaseEnd, at: now) ? .changeCluster : .ignore
        }
        guard offered > epoch else { return .ignore }
        epoch = offered
        return .install
    }

    /// Returns the servers that name a cluster now.
    public func servers(naming cluster: UInt64) -> [Int] {
        answers.indices.filter { answers[$0] == cluster }
    }

    private mutating func join(_ source: UInt64, at now: Instant) {
        if source != previous { ownServers = [] }
        ownServers.formUnion(servers(naming: source))
        (cluster, joinedAt) = (source, now)
    }

    private func mustChange(to other: UInt64, leaseEnd: Instant, at now: Instant) -> Bool {
        let isLost = now >= max(leaseEnd, joinedAt) + Self.changeTime
        guard let majority, majority.cluster == other else { return isLost && replacement == other }
        return isLost || now >= majority.since + Self.changeTime
    }

    private func votes(for cluster: UInt64) -> Int { answers.count { $0 == cluster } }

    /// The cluster with the most votes; the ID breaks a tie, so that the list's order does not.
    private var mostNamed: UInt64? {
        answers.compactMap { $0 }.max { (votes(for: $0), $0) < (votes(for: $1), $1) }
    }

    /// The cluster that answers at all of ``ownServers`` now.
    private var replacement: UInt64? {
        guard let first = ownServers.min(), let named = answers[first] else { return nil }
        return ownServers.isSubset(of: servers(naming: named)) ? named : nil
    }
}
