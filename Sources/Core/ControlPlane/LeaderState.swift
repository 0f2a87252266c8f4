// The leader's record of serve leases, including any that an earlier leader may have granted.

import Placement
import Primitives

/// A leader's record of leases, reset with each new leadership.
struct LeaderState: Sendable {
    /// The leader's record of one node.
    struct Entry: Sendable {
        let id: NodeID
        var bootID: UInt64
        /// The time at which this boot ID was first seen.
        var bootIDSince: Instant
        /// The expiry of the node's last lease, on the leader's clock.
        var end: Instant
        /// The epoch that the node reported as installed.
        var installedEpoch: UInt64
        /// The latest epoch that the leader has announced to this node as installed everywhere.
        var toldEpoch: UInt64 = 0
        var mayVote: Bool
        /// The time at which this process first reported the current value of `mayVote`.
        var mayVoteSince: Instant
        var lastHeard: Instant
        /// The number of the latest prefix flush that the node knows.
        ///
        /// `toldFlush` is the latest flush announced to the node as known everywhere. `sweptFlush`
        /// is the latest flush whose items the node has removed.
        var knownFlush: UInt64
        var toldFlush: UInt64 = 0
        var sweptFlush: UInt64
        /// The time of the node's last lease grant, or else the start of this leadership.
        var lastGranted: Instant
        /// True if the node may vote, or will once it has caught up.
        var hasDisk: Bool
        /// The epoch of the latest renewal that this process has completed.
        var restampedEpoch: UInt64
        /// The latest question after which the node's disk was quick.
        var passedProbe: UInt64
        /// The state of the backed-up items that this process has inherited.
        var loading: ItemLoading
        /// The boot ID in the node's last request, if that said that it has never been a member.
        var newBootID: UInt64?
    }

    /// The time by which all leases of earlier leaders have expired.
    let earlierLeasesEnd: Instant
    let beganAt: Instant
    /// The leader's records of the nodes, sorted by `id`.
    private(set) var entries: [Entry] = []
    /// Processes that this leader is about to remove; they get no more leases.
    var pendingRemovals: [(id: NodeID, bootID: UInt64)] = []
    /// The members that restart in place.
    var restarts = RestartLedger()
    /// Voters that are not alive, and since when.
    var absentVoters: [(id: NodeID, since: Instant)] = []
    /// Members that joined during this leadership, and when.
    var arrivals: [(id: NodeID, at: Instant)] = []
    /// Members that the routing table rejected, which are not proposed again until the membership
    /// changes.
    var refused: [Member] = []
    /// The members whose keys have been discarded since the majority has returned.
    var discarded: [NodeID] = []
    /// Each learner's latest boot ID, and the time at which it was first seen.
    private var bootIDs: [(id: NodeID, bootID: UInt64, since: Instant)] = []
    /// The time of the next check for needed changes; applying a new entry triggers one sooner.
    var nextLook: Instant
    var governedIndex: UInt64 = 0
    /// The last log index at the election; the table may be outdated until that is applied.
    var inheritedIndex: UInt64 = 0
    /// The latest remembered prefix flush, and the time at which it was first seen.
    var lastFlush: (number: UInt64, since: Instant)?
    /// The latest flush that a node must know to get a lease, and the next flush to be required,
    /// with its deadline.
    private var (dueFlush, nextFlush): (UInt64?, (number: UInt64, due: Instant)?) = (nil, nil)
    /// The earliest time for the next member removal.
    var nextRemoval: Instant
    /// The earliest time for the next Raft configuration change.
    var nextChange: Instant

    init(at now: Instant, earlierLeases: Duration) {
        beganAt = now
        earlierLeasesEnd = now.advanced(by: earlierLeases)
        nextLook = now
        nextRemoval = now
        nextChange = now
    }

    /// The result of comparing a message's boot ID with the last one received from that node.
    enum Hearing {
        case same, restarted
        /// The message is from before the node's restart, so the entries that it acknowledges may
        /// have been lost.
        case outdated
    }

    /// The time for which messages from a node's older process may still arrive after a restart.
    ///
    /// If such messages keep arriving after that, the older process is still running. The newer
    /// boot ID then came from a different node that tried to use the same name.
    private static let echo: Duration = .seconds(1)

    /// Records the boot ID in a message from a server, if that is one of the `learners`.
    mutating func hear(
        _ id: NodeID, bootID: UInt64, learners: [NodeID], at now: Instant
    ) -> Hearing {
        guard learners.contains(id) else { return .same }
        guard let position = bootIDs.firstIndex(where: { $0.id == id }) else {
            bootIDs.removeAll { !learners.contains($0.id) }
            bootIDs.append((id, bootID, now))
            return .same
        }
        let known = bootIDs[position]
        guard bootID != known.bootID else { return .same }
        guard bootID > known.bootID || now >= known.since.advanced(by: Self.echo) else {
            return .outdated
        }
        bootIDs[position] = (id, bootID, now)
        return .restarted
    }

    func entry(_ id: NodeID) -> Entry? {
        position(id).map { entries[$0] }
    }

    private func position(_ id: NodeID) -> Int? {
        let position = entries.partitioningIndex { $0.id >= id }
        return position < entries.count && entries[position].id == id ? position : nil
    }

    /// Records the contents of a node's lease request.
    ///
    /// If no routing table has listed the requesting process, its progress is ignored until the
    /// node's last lease has expired. That lease belongs to another process, whose copies may be
    /// served until then.
    ///
    /// - Parameters:
    ///   - request: The node's request.
    ///   - id: The node.
    ///   - isNamed: True if the current or an earlier routing table lists this boot ID.
    ///   - now: The leader's clock.
    mutating func note(_ request: LeaseRequest, from id: NodeID, isNamed: Bool, at now: Instant) {
        if let position = position(id) {
            // Ignore a lower boot ID only briefly, so that another process that claims the node's
            // name cannot shut out the real node. See ``hear(_:bootID:learners:at:)``.
            guard
                request.bootID >= entries[position].bootID
                    || now >= entries[position].bootIDSince.advanced(by: Self.echo)
            else { return }
            let pause = entries[position].lastHeard.duration(to: now)
            if request.bootID != entries[position].bootID
                || request.mayVote != entries[position].mayVote
                || pause > Self.echo
            {
                entries[position].mayVoteSince = now
            }
            entries[position].lastHeard = now
            if request.bootID != entries[position].bootID {
                entries[position].bootID = request.bootID
                entries[position].bootIDSince = now
                entries[position].installedEpoch = 0
                entries[position].knownFlush = 0
                entries[position].sweptFlush = 0
                entries[position].restampedEpoch = 0
            }
            if isNamed || now >= entries[position].end {
                entries[position].installedEpoch = max(
                    entries[position].installedEpoch, request.installedEpoch)
                entries[position].knownFlush = max(
                    entries[position].knownFlush, request.knownFlush)
            }
            entries[position].mayVote = request.mayVote
            entries[position].passedProbe = request.passedProbe
            entries[position].loading = request.loading
            entries[position].newBootID = request.isNew ? request.bootID : nil
            entries[position].hasDisk = request.mayVote || request.willVote
            entries[position].sweptFlush = max(entries[position].sweptFlush, request.sweptFlush)
            entries[position].restampedEpoch = max(
                entries[position].restampedEpoch, request.restampedEpoch)
            return
        }
        let next = entries.partitioningIndex { $0.id > id }
        // The node may still hold a lease from an earlier leader.
        let counts = isNamed || now >= earlierLeasesEnd
        let entry = Entry(
            id: id, bootID: request.bootID, bootIDSince: now, end: earlierLeasesEnd,
            installedEpoch: counts ? request.installedEpoch : 0, mayVote: request.mayVote,
            mayVoteSince: now, lastHeard: now, knownFlush: counts ? request.knownFlush : 0,
            sweptFlush: request.sweptFlush, lastGranted: beganAt,
            hasDisk: request.mayVote || request.willVote, restampedEpoch: request.restampedEpoch,
            passedProbe: request.passedProbe, loading: request.loading,
            newBootID: request.isNew ? request.bootID : nil)
        entries.insert(entry, at: next)
        assert(
            zip(entries, entries.dropFirst()).allSatisfy { $0.id < $1.id },
            "the lease records are not sorted by node ID")
    }

    /// Returns true if a node has consistently reported for a short while that it may vote.
    ///
    /// One report is not enough, because delayed messages arrive in a burst and the first may have
    /// been sent before the node's disk filled up. If such a node were promoted, there might be no
    /// quorum to demote it again.
    func isFitToVote(_ id: NodeID, at now: Instant) -> Bool {
        guard let entry = entry(id) else { return false }
        return entry.mayVote && now >= entry.mayVoteSince.advanced(by: Self.burst)
    }

    /// The time within which a burst of delayed messages arrives.
    private static let burst: Duration = .milliseconds(100)

    /// Records that a node has a lease until `end`.
    mutating func grant(_ id: NodeID, until end: Instant, at now: Instant) {
        assert(position(id) != nil, "granted a lease to \(id), which never requested one")
        guard let position = position(id) else { return }
        entries[position].end = max(entries[position].end, end)
        entries[position].lastGranted = now
    }

    /// Checks that a node knows all but the most recent prefix flushes, so that it cannot serve
    /// flushed items forever.
    ///
    /// - Parameters:
    /// - known: The latest flush that the node knows.
    /// - latest: The latest flush that the leader remembers.
    /// - patience: The time that a node gets to learn each flush.
    /// - now: The leader's clock.
    /// - Returns: True if the node may have a lease.
    mutating func isUpToDate(
        _ known: UInt64, latest: UInt64, patience: Duration, at now: Instant
    ) -> Bool {
        // A stalled previous leader may report its flushes as complete once the leases that it
        // granted have expired. So a new leader renews a lease only if the node knows all flushes
        // from earlier terms.
        var due = dueFlush ?? latest
        if let next = nextFlush, now >= next.due { (due, nextFlush) = (next.number, nil) }
        if nextFlush == nil, latest > due { nextFlush = (latest, now.advanced(by: patience)) }
        assert(due >= dueFlush ?? 0, "the flush number required for a lease decreased to \(due)")
        assert(
            nextFlush.map { $0.number > due } ?? true,
            "the pending flush number must be higher than the one that leases already require")
        dueFlush = due
        return known >= due
    }

    /// Records the epoch and flush number that the leader has announced to a node as known
    /// everywhere.
    mutating func tell(_ id: NodeID, spreadEpoch: UInt64, spreadFlush: UInt64) {
        guard let position = position(id) else { return }
        entries[position].toldEpoch = spreadEpoch
        entries[position].toldFlush = spreadFlush
    }

    /// Records that a process was added to the routing table, which cancels its pending removal and
    /// restarts the time allowed for getting a lease.
    mutating func welcome(_ id: NodeID, bootID: UInt64, at now: Instant) {
        pendingRemovals.removeAll { $0.id == id && $0.bootID <= bootID }
        arrivals.removeAll { $0.id == id }
        arrivals.append((id, now))
    }

    /// The time for which the leader remembers a node that is neither a member nor heard from.
    private static let memory: Duration = .seconds(60)

    /// Removes the nodes that are long gone, so that changing names cannot fill the lists.
    mutating func removeDeparted(at now: Instant, isMember: (NodeID) -> Bool) {
        let limit = now.advanced(by: .zero - Self.memory)
        entries.removeAll { max($0.end, $0.lastHeard) < limit && !isMember($0.id) }
        arrivals.removeAll { $0.at < limit && !isMember($0.id) }
    }

    /// Returns the time at which a member was last granted a lease, or could first have asked this
    /// leader for one.
    func leaseless(since id: NodeID) -> Instant {
        max(entry(id)?.lastGranted ?? beganAt, arrival(of: id))
    }

    /// Returns the time at which a member was admitted, or else that of the election.
    func arrival(of id: NodeID) -> Instant { arrivals.first { $0.id == id }?.at ?? beganAt }

    /// Returns the expiry of a node's last lease, for any of its processes.
    func end(of id: NodeID) -> Instant {
        entry(id)?.end ?? earlierLeasesEnd
    }

    /// Returns true if node `id` may still serve under a table older than `epoch`; nil means any
    /// node.
    func mayServePast(_ id: NodeID?, _ epoch: UInt64, at now: Instant) -> Bool {
        guard let id else {
            return now < earlierLeasesEnd
                || entries.contains { now < $0.end && $0.installedEpoch < epoch }
        }
        guard let entry = entry(id) else { return now < earlierLeasesEnd }
        assert(entry.end >= earlierLeasesEnd, "\(id) may still have a lease from an earlier leader")
        return now < entry.end && entry.installedEpoch < epoch
    }

    /// Returns the latest prefix flush whose items all members have removed, at most `newest`.
    func sweptFlush(_ newest: UInt64, of topology: Topology) -> UInt64 {
        guard newest > 0 else { return 0 }
        return topology.members.reduce(newest) { swept, member in
            guard let entry = entry(member.id), entry.bootID == member.bootID else { return 0 }
            return min(swept, entry.sweptFlush)
        }
    }

    /// Returns the latest prefix flush that every lease holder knows.
    func spreadFlush(_ newest: UInt64, at now: Instant) -> UInt64 {
        spread(newest, at: now) { $0.knownFlush }
    }

    /// Returns the latest epoch that every lease holder has installed.
    func spreadEpoch(_ newest: UInt64, at now: Instant) -> UInt64 {
        spread(newest, at: now) { $0.installedEpoch }
    }

    private func spread(
        _ newest: UInt64, at now: Instant, _ progress: (Entry) -> UInt64
    ) -> UInt64 {
        // A node that has not contacted this leader yet may serve under an older table, even if it
        // is no longer a member.
        guard now >= earlierLeasesEnd else { return 0 }
        // Cap the result, because a follower may have applied more of the log than the leader,
        // which still grants leases for its own older routing table.
        return entries.reduce(newest) { now < $1.end ? min($0, progress($1)) : $0 }
    }
}
