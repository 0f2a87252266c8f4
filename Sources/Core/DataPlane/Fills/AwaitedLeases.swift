// Finds the waits that were in vain, even if their keys are never read again.
internal import Primitives

/// The running leases of one shard for which readers were advised to wait.
struct AwaitedLeases: Sendable {
    /// The number of leases; further ones cost their patterns nothing.
    static let limit = 16

    private var leases: [(hash: KeyHash, names: FillPatterns.Names, overdue: Instant)] = []

    mutating func add(_ key: RawSpan, _ hash: KeyHash, overdue: Instant) {
        guard leases.count < Self.limit else { return }
        leases.append((hash, FillPatterns.Names(of: key), overdue))
    }

    /// Forgets a lease that has ended in time.
    mutating func remove(_ hash: KeyHash) {
        if !leases.isEmpty { leases.removeAll { $0.hash == hash } }
    }

    /// Lowers the credit of each overdue lease's pattern, and forgets that lease.
    @inline(__always)
    mutating func chargeOverdue(to patterns: FillPatterns, at now: Instant) {
        if !leases.isEmpty { charge(patterns, at: now) }
    }

    private mutating func charge(_ patterns: FillPatterns, at now: Instant) {
        guard leases.contains(where: { $0.overdue <= now }) else { return }
        for lease in leases where lease.overdue <= now {
            patterns.noteUnfilled(lease.names, wasAwaited: true)
        }
        leases.removeAll { $0.overdue <= now }
    }
}
