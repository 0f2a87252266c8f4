// The control plane of one node: who is there (SWIM), who decides (Raft), what was decided (the
// coordinator's state), and until when this node may serve what it owns (its serve lease).
//
// Who owns an arc is safe because of two rules, each kept by one file:
// - ControlPlaneInstance+Leases.swift: a node serves only under a lease that a leader gave it after
//   a quorum had confirmed the leader; nobody is declared dead before its last lease has run out.
// - SettledEpochs.swift: a new owner serves an arc only once everybody who lost it has either
//   installed the table that says so, or has no lease any more.

public import Placement
public import Primitives
public import Raft
public import SWIM

/// One node's control plane as a pure value.
///
/// The shell feeds it an ``Input`` and the time, a ``Input/tick`` every 10 ms or so; it appends
/// ``Effect`` values, which the shell carries out in order. Nothing waits inside the shell: what
/// must not be said or done before the disk has something is kept back here, until
/// ``Input/persisted``.
public struct ControlPlaneInstance: Sendable {
    /// Reports and requests of the shell to the instance.
    public enum Input: Sendable {
        /// Time has passed.
        case tick
        /// The date now, in milliseconds since 1970: entries of the log get it along.
        case dated(unixMilliseconds: Int64)
        /// A message has come; for SWIM, `from` is where its answer goes.
        case received(Message, from: SWIMInstance.Address)
        /// The oldest ``Effect/persist(_:)`` that was not answered yet is on disk.
        case persisted
        /// The disk takes nothing more (it is full): go on without a vote.
        case diskFailed
        /// All loops use the table of this epoch, and mint versions in it; all shards know the
        /// flushes of prefixes up to this number.
        case installed(epoch: UInt64, flush: UInt64 = 0)
        /// A connection to this member closed or timed out.
        case linkClosed(NodeID)
        /// The node's loops run, or hang: a node whose loops hang is not alive.
        case serving(Bool)
        /// The shards have removed all that was flushed by prefixes up to this number.
        case flushesSwept(through: UInt64)
        /// The bytes that this node stores.
        case stored(bytes: Int)
        /// The IP address at which clients reach this node, where it advertises a name.
        case resolved(clientIP: String)
        /// The items in the ranges that this node owns by the table of `epoch`.
        case rangesCounted([RangeSample], epoch: UInt64)
        /// This node's recent operations a second, and its heaviest arcs.
        case heatCounted(operations: UInt64, arcs: [HeatReport.Arc])
        /// The progress of a hand-off on this node; to be repeated every 200 ms until the table has
        /// changed.
        case handOff(HandOffReport)
        /// Do this for a person; answered by ``Effect/answered(ticket:_:)``.
        case request(Request, ticket: UInt64)
        /// The client that asked this has gone; only those that wait for a lock need be told of.
        case abandoned(ticket: UInt64)
        /// Leave the cluster in good order; answered by ``Effect/left``.
        case leave
    }

    /// Actions that the instance asks the shell to carry out.
    public enum Effect: Sendable {
        /// Have this on disk, then say ``Input/persisted``; a failure is final for the process.
        case persist(RaftInstance.Persistence)
        /// Have this on disk before the next start; nothing waits for it.
        case remember(Identity)
        /// Send a datagram, which may be lost.
        case sendDatagram(Message, to: SWIMInstance.Address)
        /// Send over a stream, which may be lost.
        case sendStream(Message, to: SWIMInstance.Address)
        /// Let all loops use this table and all shards know these flushes of prefixes, then say
        /// ``Input/installed(epoch:flush:)``.
        case install(TableNews)
        /// The lease under which this node may serve what it owns from now on.
        case leaseChanged(ServeLease)
        /// Requests to this member fail at once, or no longer do.
        case suspicionChanged(NodeID, isSuspect: Bool)
        /// These keys are to have copies from now on, and no others.
        case pinsChanged([Pin])
        /// The answer to a request.
        case answered(ticket: UInt64, Answer)
        /// Something that an operator may want to know, and when it was.
        case happened(Event, EventTime = EventTime())
        /// The node has left; nothing else follows.
        case left
        /// The node must stop.
        case stop(StopReason)
    }

    /// Times and limits.
    public let settings: Settings
    /// The node's name and its life.
    public internal(set) var identity: Identity
    /// True if it has a disk for term, vote and log.
    public internal(set) var hasDisk: Bool
    /// Membership.
    public internal(set) var swim: SWIMInstance
    /// Consensus.
    public internal(set) var raft: RaftInstance
    /// The decisions of the cluster, as far as they are applied here.
    public internal(set) var state: CoordinatorState
    /// The newest table that all loops use; 0 for none.
    public internal(set) var installedEpoch: UInt64 = 0
    /// The serve lease: its end, and how much of what this node owns it covers.
    public internal(set) var lease = ServeLease()
    /// The time at which it ran out last, or the node began.
    var leaselessSince: Instant
    /// One that begins as soon as this node knows what was flushed while it had none.
    var promisedLease: PromisedLease?
    /// True once this process has had a lease, or if it has the items of one that had.
    var hasServed: Bool

    /// This node as others are told of it.
    let member: Member
    var random: SeededGenerator
    var start: Start

    /// Raft's effects that wait for the disk.
    var queue: [RaftInstance.Effect] = []
    /// Persists that the shell has not confirmed.
    var writesUnderWay = 0
    /// The time at which the last of them began.
    var writeBegan = Instant(nanoseconds: .min / 2)
    /// The last entry that was given to the disk, and the last that it has.
    var (writtenIndex, persistedIndex): (UInt64, UInt64)
    /// True while entries are applied that have waited for a slow disk: they may be out of date.
    var appliesLate = false
    var isDraining = false
    /// The time at which the disk failed in this life.
    var gaveUpVoteAt: Instant?
    /// Voters that the leader has said are outdated: this server is none of them any more.
    var outdatedConfiguration: RaftInstance.Configuration?
    /// The log's index from which on the vote is void no more; nil until a leader has said that
    /// this server is no voter.
    var catchesUpTo: UInt64?
    /// The number of writes after which the disk knows that the vote counts; nil if none of them
    /// says so.
    var writesUntilTrust: Int?
    /// The last entry that ``state`` contains.
    var appliedIndex: UInt64
    /// The latest report on each member.
    var toldMembers: [NodeID: ToldMember] = [:]
    /// The log from before this start; nil once it is applied.
    var history: History?
    /// The date at which the clock stood at 0, in milliseconds since 1970; nil before it was told.
    var dateOfZero: Int64?
    /// The leader and the voters that were reported last.
    var knownLeader: NodeID?
    var knownVoters: [NodeID]

    var settled = SettledEpochs()
    /// The leader's own state; nil on other nodes.
    var leaderState: LeaderState?
    /// Reports of the owners of ranges, which count while this node leads.
    var ranges = RangeReports()
    /// Reports on hand-offs, of this node and, while it leads, of others.
    var handOffs = HandOffScheduler()
    /// The load of all nodes, which counts while this one leads.
    var heat = LoadBalancer()
    /// The ends of locks, which only a leader keeps, and the renewals that wait for a quorum.
    var lockClock: LockClock?
    var renewals: [UInt64: (from: NodeID, LockRenewal)] = [:]
    /// Requests of this node's clients about locks.
    var pendingLocks = PendingLockRequests()
    var askAt: Instant
    var nextTicket: UInt64 = 1
    var tickets: [Ticket] = []
    var pending: [PendingProposal] = []
    /// The outcomes of the newest entries.
    var recentOutcomes: [(term: UInt64, index: UInt64, outcome: Outcome)] = []
    /// Requests that have been applied and wait until every owner knows.
    var spreading: [SpreadingRequest] = []
    /// Flushes of prefixes that wait for one under way.
    var flushes = FlushDesk()
    /// The number up to which this node has removed what was flushed by prefixes, and up to which
    /// all members have.
    var (sweptFlush, sweptEverywhere): (UInt64, UInt64) = (0, 0)
    /// All shards know the flushes of prefixes up to this number.
    var knownFlush: UInt64
    /// See ``ClusterFlushes/gaps``.
    var flushGaps: UInt64 = 0
    var leaving: Leaving?
    /// Members that were removed last, with their life and the reason.
    var removedMembers: [(id: NodeID, life: UInt64, departure: Departure)] = []
    /// Voters that somebody told the cluster to forget.
    var forgotten: [NodeID] = []
    /// The cluster that this node has founded, until its disk has it.
    var unannounced: UInt64?
    /// The time since which this node has seen all that are to found a cluster, and would do it.
    var completeSince: Instant?
    /// The nodes that this node expects; nil unless it has founded the cluster together with them.
    var founding: Founding?

    /// Starts a node.
    ///
    /// - Parameters:
    ///   - identity: The node's name, with a life higher than those before.
    ///   - member: The node as others are told of it; its name is the identity's.
    ///   - start: The way into a cluster.
    ///   - disk: The state that its disk gave back; nil for a node without one.
    ///   - knownFlush: The number up to which its shards know flushes of prefixes; 0 where they
    ///     have no items of a former process.
    ///   - settings: Times and limits.
    ///   - seed: For all that is random; another one at each start.
    ///   - now: The time.
    ///   - effects: Receives the first actions.
    /// - Throws: ``ControlPlaneError`` where the parts do not fit together.
    public init(
        identity: Identity, member: Member, start: Start, disk: RaftInstance.PersistedState?,
        knownFlush: UInt64 = 0, settings: Settings = Settings(), seed: UInt64, at now: Instant,
        effects: inout [Effect]
    ) throws(ControlPlaneError) {
        var random = SeededGenerator(seed: seed)
        var member = member
        member.protocolVersion = settings.protocolVersion
        self.member = member
        self.knownFlush = knownFlush
        hasServed = member.heirOf != 0
        leaselessSince = now
        self.start = start
        self.settings = settings
        hasDisk = disk != nil
        let persisted = disk ?? RaftInstance.PersistedState()
        do throws(PlacementError) {
            state = try CoordinatorState(
                snapshot: persisted.snapshot.data, at: persisted.snapshot.index)
        } catch { throw .unreadableSnapshot(error) }
        let identity = Self.recalled(identity, state, persisted)
        self.identity = identity
        do throws(SWIMError) {
            swim = try SWIMInstance(
                id: identity.id, life: identity.life, incarnation: identity.incarnation,
                metadata: SWIMInstance.Metadata(member, settings, start), settings: settings.swim,
                cluster: identity.cluster, seed: random.next(), at: now)
        } catch { throw .membership(error) }
        var raftSettings = settings.raft
        raftSettings.mayVote = disk != nil
        do throws(RaftError) {
            raft = try RaftInstance(
                id: identity.id, state: persisted, settings: raftSettings, seed: random.next(),
                at: now)
        } catch { throw .consensus(error) }
        self.random = random
        // A voter's disk that was lost, or a new node's: nothing tells them apart here.
        if persisted == RaftInstance.PersistedState() { self.identity.isVoteVoid = true }
        appliedIndex = persisted.snapshot.index
        persistedIndex = persisted.entries.last?.index ?? persisted.snapshot.index
        writtenIndex = persistedIndex
        history = History(end: persistedIndex)
        knownVoters = persisted.snapshot.configuration.voters
        askAt = now
        // The disk may be ahead of the shards, whose process ended before it told them.
        if member.heirOf != 0, state.flushes.forgotten > knownFlush { flushGaps = 1 }
        if let topology = state.topology {
            settled.begin(at: topology)
            effects.append(.install(TableNews(topology, flushes: knownFlushes)))
            effects.append(.pinsChanged(state.pins.pins))
        }
        effects.append(.remember(self.identity))
        begin(at: now, &effects)
    }

    /// Advances the node by one input.
    ///
    /// - Precondition: `now` is not earlier than in the call before.
    public mutating func step(_ input: Input, at now: Instant, effects: inout [Effect]) {
        switch input {
        case .tick: tick(at: now, &effects)
        case .dated(let date): dateOfZero = date - now.nanoseconds / 1_000_000
        case .received(let message, let address):
            // A message that comes now may be of another cluster, and comes again. Those without
            // one have to hear that this node lives, or would found another.
            guard unannounced == nil || message.isOfNoCluster else { return }
            receive(message, from: address, at: now, &effects)
        case .persisted: persisted(at: now, &effects)
        case .diskFailed: giveUpVote(at: now, &effects)
        case .installed(let epoch, let flush): installed(epoch, flush, at: now, &effects)
        case .linkClosed(let id): stepSWIM(.linkClosed(id), at: now, &effects)
        case .serving(let isServing): stepSWIM(.serving(isServing), at: now, &effects)
        case .flushesSwept(let epoch): flushesSwept(through: epoch)
        case .stored(let bytes):
            stepSWIM(.storedChanged(RebalancingCost.units(of: bytes)), at: now, &effects)
        case .resolved(let address): tell(address, at: now, &effects)
        case .rangesCounted(let samples, let epoch):
            report(samples, epoch, at: now, &effects)
        case .heatCounted(let operations, let arcs):
            report(operations, arcs, at: now, &effects)
        case .handOff(let news): report(news, at: now, &effects)
        case .request(let request, let ticket):
            take(request, ticket, at: now, &effects)
        case .abandoned(let ticket): abandon(ticket, at: now, &effects)
        case .leave: leave(at: now, &effects)
        }
    }

    private mutating func tick(at now: Instant, _ effects: inout [Effect]) {
        stepSWIM(.tick, at: now, &effects)
        // All that a follower does of itself is to stand for election.
        let isBusy = raft.role != .leader && writesUnderWay > 0
        if !identity.isVoteVoid { stepRaft(isBusy ? .busy : .tick, at: now, &effects) }
        foundIfExpected(at: now, &effects)
        askForLeaseIfDue(at: now, &effects)
        expireLease(at: now, &effects)
        redeemLease(at: now, &effects)
        govern(at: now, &effects)
        expireRequests(at: now, &effects)
        proposeFlushes(at: now, &effects)
        continueLocks(at: now, &effects)
        continueLeaving(at: now, &effects)
    }
}

/// The latest report on a member to operators.
struct ToldMember: Equatable, Sendable {
    var status: SWIMInstance.Status
    var life: UInt64
}

// State for shells, invariants and operators.
extension ControlPlaneInstance {
    /// This node.
    public var id: NodeID { identity.id }

    /// True while this node leads the cluster.
    public var isLeader: Bool { raft.role == .leader }

    /// The next moment at which a tick would do something, as long as nothing comes in; at once
    /// while something is under way.
    ///
    /// A leader looks at its cluster when a tick comes anyway, which is with each heartbeat.
    public var nextDeadline: Instant {
        let isUnderWay =
            !pending.isEmpty || tickets.contains(where: \.isProposal) || !spreading.isEmpty
            || leaving != nil || state.topology == nil || settled.epoch < installedEpoch
            || promisedLease != nil
        if isUnderWay { return Instant(nanoseconds: .min) }
        var next = min(swim.nextDeadline, raft.nextDeadline, askAt)
        if lease.end.nanoseconds > 0 { next = min(next, lease.end) }
        next = min(next, pendingLocks.nextDeadline, lockClock?.nextLook ?? next)
        if !flushes.waiting.isEmpty { next = min(next, flushes.next) }
        return next
    }

    /// The table that is applied here; nil before the node has joined a cluster.
    public var topology: Topology? { state.topology }
}
