// Deliberate bugs, which show that the simulator's checks can find real ones.

/// A bug planted at the boundary between a protocol and its shell.
///
/// Bugs inside the protocols are patched into a copy of their sources by `scripts/mutants`.
public enum PlantedBug: String, CaseIterable, Sendable {
    // Raft: what the shell does with the disk.
    /// The vote is not written with the term.
    case voteNotPersisted
    /// Neither term nor vote is written.
    case termNotPersisted
    /// Now and then entries are not written.
    case entriesNotPersisted
    /// Written bytes are not synced.
    case syncForgotten
    /// Messages are sent before the writes they depend on are durable.
    case sendsOvertakeDisk
    /// The log is cut before the snapshot that replaces it is written.
    case logCutBeforeSnapshot
    /// A snapshot records the founding members instead of the current ones.
    case snapshotForgetsMembers
    /// New records are appended after a torn one.
    case tornEndIsKept
    /// Corruption in the middle of a log is treated as a torn tail.
    case damageIsCutOff
    /// A machine with a new disk keeps its identity.
    case newDiskKeepsIdentity

    // Raft: what the shell does with the state machine and its clients.
    /// Reads are answered at once, by any server.
    case readFromLocalState
    /// A write is answered when the leader has appended it.
    case answerBeforeCommit
    /// A write is answered when anything is applied at its index.
    case answerIgnoresTerm
    /// A snapshot from the leader is not given to the state machine.
    case restoreIgnored
    /// A process starts with an empty state machine instead of loading its snapshot.
    case startsWithoutSnapshot
    /// A snapshot does not hold what has been applied.
    case snapshotIsStale

    // Raft: messages.
    /// Every candidate gets the vote.
    case votesForEverybody
    /// A follower acknowledges one entry more than it has.
    case acknowledgesTooMuch
    /// An entry's bytes change on the way.
    case entryChangesOnTheWay

    // SWIM.
    /// Membership updates are not piggybacked on pings and gossip.
    case newsNotSpread
    /// An accusation names a higher incarnation than the accused has claimed.
    case accusationsOutrank
    /// Acks are not sent.
    case pingsNotAnswered
    /// A member that leaves does not say so.
    case goodbyeNotSaid
    /// A member that does not answer by datagram is not asked over a stream.
    case streamPingsNotSent
    /// A relay that was never reached appears to report the target as silent, so a member that
    /// cannot resolve names suspects all others.
    case relaysSpeakUnasked

    // Whole nodes: what loops do with lease and table.
    /// A loop keeps serving after its lease has expired.
    case noServeLease
    /// A new owner serves immediately, although the previous owner may not know of the change yet.
    case settledIgnored
    /// A request is executed wherever it arrives, regardless of the two nodes' tables.
    ///
    /// Merely checking newer-table requests against the local table would break nothing: a node
    /// with a lease is still the sole owner under its older table, because the change cannot have
    /// settled yet.
    case epochIgnored
    /// Items below their arc's minimum version are served.
    case minVersionIgnored
    /// Shards mint versions in a new epoch while a loop still uses the old table.
    case adoptTooEarly
    /// The control plane is told of a table while a loop still uses the old one.
    case installedTooEarly

    // Whole nodes: what loops do with requests for other members.
    /// A request is executed even after its deadline.
    case forwardAfterDeadline

    // Whole nodes: prefix flushes.
    /// Only the last of several overlapping flushes takes effect.
    case laterFlushHidesEarlier
    /// Copies of flushed items are not recalled.
    case copiesOutliveFlushes

    // Whole nodes: what the network does.
    /// Nodes depend on datagrams, like `streamPingsNotSent` in the membership simulation.
    case datagramsNeeded
    /// Messages from another cluster are treated as coming from the node's own.
    case strangersBelieved

    // Whole nodes: locks.
    /// A node confirms a lock renewal without asking the leader.
    case renewalsNotAsked
    /// A client that waited for a lock counts the lock's duration from when the answer arrived.
    case timeFromAnswer
    /// A write is stored even if its fencing token is stale.
    case fencesIgnored

    // Near nodes.
    /// A program checks leases against the time of its previous read.
    case nearTimeIsCached
    /// An invalidation is acknowledged before the copy is removed from shared memory.
    case nearObeysFirst
    /// A process acknowledges invalidations for the previous process, whose memory is still in use.
    case nearObeysForPreviousProcess
    /// A process claims that the previous process's copies are gone.
    case nearForgetsForPreviousProcess
    /// A process reuses the previous process's shared memory.
    case nearMemoryIsReused
    /// A recall is acknowledged before the session has ended in shared memory.
    case nearForgottenFirst
}

extension PlantedBug {
    /// The simulation that the bug applies to.
    public var isIn: SimulatedProtocol {
        switch self {
        case .newsNotSpread, .accusationsOutrank, .pingsNotAnswered, .goodbyeNotSaid,
            .streamPingsNotSent, .relaysSpeakUnasked:
            .swim
        case .noServeLease, .settledIgnored, .epochIgnored, .minVersionIgnored, .adoptTooEarly,
            .installedTooEarly, .forwardAfterDeadline,
            .laterFlushHidesEarlier, .copiesOutliveFlushes,
            .datagramsNeeded, .strangersBelieved,
            .renewalsNotAsked, .timeFromAnswer, .fencesIgnored:
            .cluster
        case .nearTimeIsCached, .nearObeysFirst, .nearObeysForPreviousProcess,
            .nearForgetsForPreviousProcess, .nearMemoryIsReused, .nearForgottenFirst:
            .near
        default: .raft
        }
    }
}
