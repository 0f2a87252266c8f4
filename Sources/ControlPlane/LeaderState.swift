// The leader's record of the serve leases it has given, and of those that it can't know of.

import Placement
import Primitives

/// A leader's record of leases; begins anew with each leadership.
struct LeaderState: Sendable {
    /// The leader's record of one node.
    struct Entry: Sendable {
        let id: NodeID
        var life: UInt64
        /// The time since which it has been heard in that life.
        var lifeSince: Instant
        /// The end of its last lease, on the leader's clock.
        var end: Instant
        /// The table it said all its loops use.
        var installedEpoch: UInt64
        /// The table up to which it has been told that every node uses it.
        var toldEpoch: UInt64 = 0
        var mayVote: Bool
        /// The time since which it has said so, or the contrary, in this life and without a pause.
        var mayVoteSince: Instant
        var lastHeard: Instant
        /// The number up to which its shards know the flushes of prefixes, up to which it has been
        /// told that every node does, and up to which it has removed what they ended.
        var knownFlush: UInt64
        var toldFlush: UInt64 = 0
        var sweptFlush: UInt64
        /// The time at which it last had a lease, became a member, or this leadership began.
        var lastGranted: Instant
        /// True if it may vote, or will once it has caught up.
        var hasDisk: Bool
    }

    /// A node that was taken out though it answered pings.
    struct Quarantine: Sendable {
        let id: NodeID
        var until: Instant
        var milliseconds: Int
    }

    /// The time from which on all leases of an earlier leader are over.
    let knowsAll: Instant
    let beganAt: Instant
    /// In ascending order of `id`.
    private(set) var entries: [Entry] = []
    /// Lives whose end this leader has proposed: they get no lease any more.
    var pendingRemovals: [(id: NodeID, life: UInt64)] = []
    var quarantines: [Quarantine] = []
    /// Voters that are not alive, and since when.
    var absentVoters: [(id: NodeID, since: Instant)] = []
    /// Members that joined during this leadership, and when.
    var arrivals: [(id: NodeID, at: Instant)] = []
    /// Members that the table had no room for, as they were; until other members change.
    var refused: [Member] = []
    /// The life that each learner was heard in last, and since when.
    private var lives: [(id: NodeID, life: UInt64, since: Instant)] = []
    /// Not before this moment does the leader look for changes again, unless another entry than
    /// ``governedIndex`` has been applied since.
    var nextLook: Instant
    var governedIndex: UInt64 = 0
    /// The newest flush of a prefix that is remembered, and since when it is.
    var lastFlush: (number: UInt64, since: Instant)?
    /// The number up to which a node has to know all flushes to get a lease, and the one that takes
    /// its place at that moment.
    private var (dueFlush, nextFlush): (UInt64?, (number: UInt64, due: Instant)?) = (nil, nil)
    /// Not before this moment is another member removed.
    var nextRemoval: Instant
    /// Not before this moment is another change of Raft's members tried.
    var nextChange: Instant

    init(at now: Instant, earlierLeases: Duration) {
        beganAt = now
        knowsAll = now.advanced(by: earlierLeases)
        nextLook = now
        nextRemoval = now
        nextChange = now
    }

    /// The time after an exile from which on the next one is as short as the first.
    private static let exileMemory: Duration = .seconds(600)

    /// Keeps a node out for a while: each time for twice as long as the time before.
    mutating func quarantine(
        _ id: NodeID, _ settings: ControlPlaneInstance.Settings, at now: Instant
    ) {
        let earlier = quarantines.first {
            $0.id == id && now < $0.until.advanced(by: Self.exileMemory)
        }
        let wait = min(
            earlier.map { $0.milliseconds * 2 } ?? settings.comebackMilliseconds,
            settings.comebackLimitMilliseconds)
        quarantines.removeAll { $0.id == id }
        quarantines.append(
            Quarantine(id: id, until: now.advanced(by: .milliseconds(wait)), milliseconds: wait))
    }

    /// The process that a message came from, compared with the one heard before.
    enum Hearing {
        case same, restarted
        /// A newer one has just been heard: what this one has acknowledged may be lost.
        case outdated
    }

    /// The time for which an earlier process may still be heard after a later one.
    ///
    /// One that speaks on after that is alive, and the later one was another node that wanted its
    /// name.
    private static let echo: Duration = .seconds(1)

    /// Notes the life that a server is heard in, if it is one of the `learners`.
    mutating func hear(
        _ id: NodeID, life: UInt64, learners: [NodeID], at now: Instant
    ) -> Hearing {
        guard learners.contains(id) else { return .same }
        guard let position = lives.firstIndex(where: { $0.id == id }) else {
            lives.removeAll { !learners.contains($0.id) }
            lives.append((id, life, now))
            return .same
        }
        let known = lives[position]
        guard life != known.life else { return .same }
        guard life > known.life || now >= known.since.advanced(by: Self.echo) else {
            return .outdated
        }
        lives[position] = (id, life, now)
        return .restarted
    }

    func entry(_ id: NodeID) -> Entry? {
        position(id).map { entries[$0] }
    }

    private func position(_ id: NodeID) -> Int? {
        entries.firstIndex { $0.id == id }
    }

    /// Notes what a node says when it asks.
    ///
    /// What a life says that no table has named counts only when the node's last lease is
    /// over: that lease is another life's, and copies it gave away may be served until then.
    ///
    /// - Parameters:
    ///   - request: The node's request.
    ///   - id: The node.
    ///   - isNamed: True if a table names this life of the node, or did.
    ///   - now: The leader's clock.
    mutating func note(_ request: LeaseRequest, from id: NodeID, isNamed: Bool, at now: Instant) {
        if let position = position(id) {
            // As in ``hear(_:life:learners:at:)``: a rival that wanted the node's name must not
            // make its leader deaf to it.
            guard
                request.life >= entries[position].life
                    || now >= entries[position].lifeSince.advanced(by: Self.echo)
            else { return }
            let pause = entries[position].lastHeard.duration(to: now)
            if request.life != entries[position].life
                || request.mayVote != entries[position].mayVote
                || pause > Self.echo
            {
                entries[position].mayVoteSince = now
            }
            entries[position].lastHeard = now
            if request.life != entries[position].life {
                entries[position].life = request.life
                entries[position].lifeSince = now
                entries[position].installedEpoch = 0
                entries[position].knownFlush = 0
                entries[position].sweptFlush = 0
            }
            if isNamed || now >= entries[position].end {
                entries[position].installedEpoch = max(
                    entries[position].installedEpoch, request.installedEpoch)
                entries[position].knownFlush = max(
                    entries[position].knownFlush, request.knownFlush)
            }
            entries[position].mayVote = request.mayVote
            entries[position].hasDisk = request.mayVote || request.willVote
            entries[position].sweptFlush = max(entries[position].sweptFlush, request.sweptFlush)
            return
        }
        let next = entries.firstIndex { $0.id > id } ?? entries.count
        // It may have a lease from an earlier leader.
        let counts = isNamed || now >= knowsAll
        let entry = Entry(
            id: id, life: request.life, lifeSince: now, end: knowsAll,
            installedEpoch: counts ? request.installedEpoch : 0, mayVote: request.mayVote,
            mayVoteSince: now, lastHeard: now, knownFlush: counts ? request.knownFlush : 0,
            sweptFlush: request.sweptFlush, lastGranted: beganAt,
            hasDisk: request.mayVote || request.willVote)
        entries.insert(entry, at: next)
    }

    /// Returns true if a node has said for a moment that its vote would count.
    ///
    /// What a slow network has held up comes all at once, and the first of it may be from before
    /// the node's disk was full: counted on then, its vote would be missed in its own removal.
    func isFitToVote(_ id: NodeID, at now: Instant) -> Bool {
        guard let entry = entry(id) else { return false }
        return entry.mayVote && now >= entry.mayVoteSince.advanced(by: Self.burst)
    }

    /// The time within which messages that were held up arrive.
    private static let burst: Duration = .milliseconds(100)

    /// Notes that a node has a lease until `end`.
    mutating func grant(_ id: NodeID, until end: Instant, at now: Instant) {
        guard let position = position(id) else { return }
        entries[position].end = max(entries[position].end, end)
        entries[position].lastGranted = now
    }

    /// Tells whether a node that asks for a lease knows all flushes of prefixes but the latest: one
    /// whose shards learn of none must not serve for ever.
    ///
    /// - Parameters:
    ///   - known: The node knows them up to this number.
    ///   - latest: The leader remembers them up to this one.
    ///   - patience: So long each may take to be learnt.
    ///   - now: The leader's clock.
    /// - Returns: True if the node may have a lease.
    mutating func isUpToDate(
        _ known: UInt64, latest: UInt64, patience: Duration, at now: Instant
    ) -> Bool {
        // A former leader that stood still may say of any flush from its time that all know it, as
        // leases that it gave have ended: this one prolongs none of them for who does not.
        var due = dueFlush ?? latest
        if let next = nextFlush, now >= next.due { (due, nextFlush) = (next.number, nil) }
        if nextFlush == nil, latest > due { nextFlush = (latest, now.advanced(by: patience)) }
        dueFlush = due
        return known >= due
    }

    /// Notes that a node is being told which table every node uses by now, and which flushes of
    /// prefixes every node knows.
    mutating func tell(_ id: NodeID, spreadEpoch: UInt64, spreadFlush: UInt64) {
        guard let position = position(id) else { return }
        entries[position].toldEpoch = spreadEpoch
        entries[position].toldFlush = spreadFlush
    }

    /// A life of a node is a member from now on: it has had no chance of a lease before, and what
    /// was held against it has been carried out.
    mutating func welcome(_ id: NodeID, life: UInt64, at now: Instant) {
        pendingRemovals.removeAll { $0.id == id && $0.life <= life }
        arrivals.removeAll { $0.id == id }
        arrivals.append((id, now))
    }

    /// The time since which a member could have had a lease, and has none.
    func leaseless(since id: NodeID) -> Instant {
        let granted = entry(id)?.lastGranted ?? beganAt
        let arrived = arrivals.first { $0.id == id }?.at ?? beganAt
        return max(granted, arrived)
    }

    /// Returns the end of a node's last lease, of whichever life.
    func end(of id: NodeID) -> Instant {
        entry(id)?.end ?? knowsAll
    }

    /// Returns true while a node, or with nil any node at all, may still serve under a table older
    /// than `epoch`.
    func mayServePast(_ id: NodeID?, _ epoch: UInt64, at now: Instant) -> Bool {
        guard let id else {
            return now < knowsAll
                || entries.contains { now < $0.end && $0.installedEpoch < epoch }
        }
        guard let entry = entry(id) else { return now < knowsAll }
        return now < entry.end && entry.installedEpoch < epoch
    }

    /// The number up to which all members have removed what was flushed by prefixes; `newest` at
    /// most.
    func sweptFlush(_ newest: UInt64, of topology: Topology) -> UInt64 {
        topology.members.reduce(newest) { swept, member in
            guard let entry = entry(member.id), entry.life == member.incarnation else { return 0 }
            return min(swept, entry.sweptFlush)
        }
    }

    /// The number up to which every node that may serve knows all flushes of prefixes.
    func spreadFlush(_ newest: UInt64, at now: Instant) -> UInt64 {
        spread(newest, at: now) { $0.knownFlush }
    }

    /// The newest epoch that every node which may serve has installed.
    func spreadEpoch(_ newest: UInt64, at now: Instant) -> UInt64 {
        spread(newest, at: now) { $0.installedEpoch }
    }

    private func spread(
        _ newest: UInt64, at now: Instant, _ progress: (Entry) -> UInt64
    ) -> UInt64 {
        // A node that has not asked this leader yet may serve by an older table, and may be none of
        // the members any more.
        guard now >= knowsAll else { return 0 }
        let oldest = entries.filter { now < $0.end }.map(progress).min() ?? newest
        // A follower may be ahead of its leader, which goes on giving leases for the table it has.
        return min(oldest, newest)
    }
}
