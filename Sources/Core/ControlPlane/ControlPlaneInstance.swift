// The control plane of one node: membership (SWIM), consensus (Raft), the replicated state
// (`CoordinatorState`), and the serve lease that allows the node to serve its keys.
//
// Two rules keep arc ownership exclusive:
// - ControlPlaneInstance+Leases.swift: a node serves only under a lease from a leader that a quorum
//   has confirmed, and no node is removed as dead before its last lease has expired.
// - SettledEpochs.swift: a new owner serves an arc only once every previous owner has either
//   installed the new table or lost its lease.

public import Placement
public import Primitives
public import Raft
public import SWIM

/// One node's control plane, as a state machine that does no I/O.
///
/// The caller passes in each ``Input`` with the current time, including an ``Input/tick`` about
/// every 10 ms. The instance appends ``Effect`` values, which the caller must carry out in order
/// and without delay. Effects that depend on a disk write are held back until ``Input/persisted``.
public struct ControlPlaneInstance: Sendable {
    /// An event or request that the caller passes to the control plane.
    public enum Input: Sendable {
        /// Time has passed.
        case tick
        /// The wall-clock time in milliseconds since 1970, used to timestamp log entries.
        case dated(unixMilliseconds: Int64)
        /// A message has arrived; for SWIM, `from` is the reply address.
        case received(Message, from: SWIMInstance.Address)
        /// The oldest outstanding ``Effect/persist(_:)`` has reached the disk.
        case persisted
        /// A trial write, such as that of ``Effect/probeDisk``, has taken this long.
        case diskProbed(Duration)
        /// The disk is full; continue without a vote.
        case diskFailed
        /// All event loops use this epoch's routing table and issue item versions in this epoch,
        /// and all shards know the prefix flushes up to this number.
        case installed(epoch: UInt64, flush: UInt64 = 0)
        /// A connection to this member closed or timed out.
        case linkClosed(NodeID)
        /// False while the node's event loops are hung, so that the cluster treats the node as
        /// dead.
        case serving(Bool)
        /// The shards have removed the items of all prefix flushes up to this number.
        case flushesSwept(through: UInt64)
        /// The state of the backed-up items that this process has inherited.
        case loading(ItemLoading)
        /// The bytes that this node stores.
        case stored(bytes: Int)
        /// The IP address of the name that this node advertises to clients.
        case resolved(clientIP: String)
        /// The item counts of the ranges that this node owns in the table of `epoch`.
        case rangesCounted([RangeSample], epoch: UInt64)
        /// This node's recent operations per second, and its busiest arcs.
        case heatCounted(operations: UInt64, arcs: [HeatReport.Arc])
        /// The progress of a hand-off on this node, which the caller must repeat every 200 ms until
        /// the routing table changes.
        case handOff(HandOffReport)
        /// The state of this node's backup, which the caller repeats while it applies.
        case backup(BackupReport)
        /// All shards have completed the restamping of this epoch, which a crossing waits for.
        case itemsRestamped(epoch: UInt64)
        /// A client other than a guest or one of Kiln's tools has written at this node's address.
        case clientWrote
        /// A guest hides the values from before this epoch, which the table does not allow yet.
        case guestAwaits(bound: UInt64)
        /// A client's or operator's request; answered by ``Effect/answered(ticket:_:)``.
        case request(Request, ticket: UInt64)
        /// The request's client has disconnected; only needed for lock requests.
        case abandoned(ticket: UInt64)
        /// A step of a restart in place.
        case restart(OwnRestart.Input)
        /// Leave the cluster gracefully; answered by ``Effect/left``.
        case leave
    }

    /// Actions that the instance asks the caller to carry out.
    public enum Effect: Sendable {
        /// Write this durably, then report ``Input/persisted``; no write is retried after a
        /// failure.
        case persist(RaftInstance.Persistence)
        /// Sync a trial write, then report ``Input/diskProbed(_:)``.
        case probeDisk
        /// Store the identity for the next start; the write is not acknowledged.
        case remember(Identity)
        /// Send a datagram, which may be lost.
        case sendDatagram(Message, to: SWIMInstance.Address)
        /// Send a message over TCP; it may still be lost.
        case sendStream(Message, to: SWIMInstance.Address)
        /// Install this table and these prefix flushes on all event loops and shards, then report
        /// ``Input/installed(epoch:flush:)``.
        case install(TableUpdate)
        /// The node's serve lease has changed.
        case leaseChanged(ServeLease)
        /// Requests to this member should fail immediately (true) or be sent again (false).
        case suspicionChanged(NodeID, isSuspect: Bool)
        /// The new, complete list of pinned keys.
        case pinsChanged([Pin])
        /// The answer to a request.
        case answered(ticket: UInt64, Answer)
        /// An event for operators, with its time.
        case happened(Event, EventTime = EventTime())
        /// A step of a restart in place.
        case restart(OwnRestart.Effect)
        /// The node has left the cluster; no more effects follow.
        case left
        /// The node must stop.
        case stop(StopReason)
    }

    /// Times and limits.
    public let settings: Settings
    /// The node's name and boot ID.
    public internal(set) var identity: Identity
    /// True if the node has a disk to store its term, vote and log.
    public internal(set) var hasDisk: Bool
    /// The SWIM instance, which tracks membership.
    public internal(set) var swim: SWIMInstance
    /// The Raft instance, which replicates the cluster state.
    public internal(set) var raft: RaftInstance
    /// The replicated state, as far as it is applied on this node.
    public internal(set) var state: CoordinatorState
    /// The epoch of the latest table installed on all event loops; 0 for none.
    public internal(set) var installedEpoch: UInt64 = 0
    /// The serve lease: its expiry, and which of this node's arcs it covers.
    public internal(set) var lease = ServeLease()
    /// The time at which the lease last expired, or the node started.
    var leaselessSince: Instant
    /// A lease that takes effect once this node knows the flushes that it missed.
    var promisedLease: PromisedLease?

    /// This node, as advertised to others.
    let member: Member
    var random: SeededGenerator
    var start: Start

    /// Raft's effects that wait for the disk.
    var queue: [RaftInstance.Effect] = []
    /// The number of disk writes in flight.
    var writesInFlight = 0
    var disk = DiskSpeed()
    /// The last log index submitted to the disk, and the last one confirmed.
    var (writtenIndex, persistedIndex): (UInt64, UInt64)
    /// True while ``drain(at:_:)`` runs, so that an effect cannot start it again.
    var isCarryingOutEffects = false
    /// The steps by which this server loses and regains its vote with its disk.
    var trust = DiskTrust()
    /// The index of the last entry applied to ``state``.
    public internal(set) var appliedIndex: UInt64
    /// The last reported status of each member.
    var reportedMembers: [NodeID: ToldMember] = [:]
    /// The part of the log that predates this process; nil once it is applied.
    var history: History?
    /// The wall-clock time at which the node's clock was 0, in milliseconds since 1970; nil if
    /// unknown.
    var dateOfZero: Int64?
    /// The leader and the voters most recently reported in events.
    var knownLeader: NodeID?
    var knownVoters: [NodeID]

    var settled = SettledEpochs()
    var failover = FastFailover()
    /// The leader's own state; nil on other nodes.
    var leaderState: LeaderState?
    /// Range owners' reports, used while this node is the leader.
    var ranges = RangeReports()
    /// Hand-off reports from this node and, while it is the leader, from other nodes.
    var handOffs = HandOffScheduler()
    var quarantines = Quarantines()
    /// The load of all nodes, used while this node is the leader.
    var heat = LoadBalancer()
    var locking = LockState()
    var flushing = FlushProgress()

    var askAt: Instant
    var nextTicket: UInt64 = 1
    var tickets: [Ticket] = []
    var pending: [PendingProposal] = []
    /// The outcomes of the newest entries.
    var recentOutcomes: [(term: UInt64, index: UInt64, outcome: Outcome)] = []
    /// Committed flushes that are not answered until every owner has learned of them.
    var spreading: [SpreadingRequest] = []
    var leaving: Leaving?
    var ownAddress = OwnAddress()
    var restart: OwnRestart
    /// The state of the backed-up items that this process has inherited.
    public internal(set) var loading = ItemLoading.complete
    /// Recently removed members, with their boot IDs and the reasons.
    var removedMembers: [(id: NodeID, bootID: UInt64, departure: Departure)] = []
    var foundingSteps = FoundingSteps()
    /// The state of a `--bootstrap-expect` founding; nil unless this node founded the cluster that
    /// way.
    var founding: Founding?

    /// Starts a node.
    ///
    /// - Parameters:
    /// - identity: The node's name, with a boot ID higher than all earlier ones.
    /// - member: The node as advertised to others, with the identity's name.
    /// - start: The way to found or join a cluster.
    /// - disk: The state read from disk; nil for a diskless node.
    /// - knownFlush: The latest prefix flush that its shards know; 0 without inherited items.
    /// - predecessor: The previous process's record, after a restart in place.
    /// - settings: Times and limits.
    /// - seed: The random seed, which must differ at each start.
    /// - now: The current time.
    /// - effects: Receives the first effects.
    /// - Throws: ``ControlPlaneError`` if the settings or the stored state are invalid.
    public init(
        identity: Identity, member: Member, start: Start, disk: RaftInstance.PersistedState?,
        knownFlush: UInt64 = 0, predecessor: Succession? = nil, settings: Settings = Settings(),
        seed: UInt64, at now: Instant, effects: inout [Effect]
    ) throws(ControlPlaneError) {
        var random = SeededGenerator(seed: seed)
        var member = member
        member.protocolVersion = settings.protocolVersion
        self.member = member
        flushing.known = knownFlush
        leaselessSince = now
        self.start = start
        self.settings = settings
        hasDisk = disk != nil
        restart = OwnRestart(after: predecessor, at: now, &effects)
        let persisted = disk ?? predecessor?.log ?? RaftInstance.PersistedState()
        do throws(PlacementError) {
            state = try CoordinatorState(
                snapshot: persisted.snapshot.data, at: persisted.snapshot.index)
        } catch { throw .unreadableSnapshot(error) }
        let identity = Self.recalled(identity, state, persisted)
        self.identity = identity
        do throws(SWIMError) {
            swim = try SWIMInstance(
                id: identity.id, bootID: identity.bootID, incarnation: identity.incarnation,
                metadata: SWIMInstance.Metadata(member, settings, start), settings: settings.swim,
                cluster: identity.cluster, seed: random.next(), at: now)
        } catch { throw .membership(error) }
        var raftSettings = settings.raft
        raftSettings.mayVote = disk != nil || predecessor?.mayVote == true
        do throws(RaftError) {
            raft = try RaftInstance(
                id: identity.id, state: persisted, settings: raftSettings, seed: random.next(),
                at: now)
        } catch { throw .consensus(error) }
        self.random = random
        // An empty disk may belong to a new node or to a voter that lost its data.
        if persisted == RaftInstance.PersistedState() { self.identity.isVoteVoid = true }
        if identity.cluster == 0 { self.identity.isNew = true }
        appliedIndex = persisted.snapshot.index
        persistedIndex = persisted.entries.last?.index ?? persisted.snapshot.index
        writtenIndex = persistedIndex
        history = History(end: persistedIndex)
        knownVoters = persisted.snapshot.configuration.voters
        askAt = now
        // The inherited items may have missed a flush that the log no longer lists, if the previous
        // process died before its shards saw that flush.
        if member.heirOf != 0, state.flushes.forgotten > knownFlush { flushing.gaps = 1 }
        lease.isReopening = true
        effects.append(.leaseChanged(lease))
        if let topology = state.topology {
            settled.begin(at: topology)
            noteWitnesses(of: topology, at: now)
            if let predecessor { settled.learn(predecessor.settledEpoch) }
            var first = update(to: topology)
            first.expectedBackups = BackupList(addedBy: persisted.entries)
            effects.append(.install(first))
            effects.append(.pinsChanged(state.pins.pins))
        }
        effects.append(.remember(self.identity))
        begin(at: now, &effects)
    }

    /// Advances the node by one input.
    ///
    /// - Precondition: `now` is not earlier than in the call before.
    public mutating func step(_ input: Input, at now: Instant, effects: inout [Effect]) {
        guard !restart.isOver else { return }
        switch input {
        case .tick: tick(at: now, &effects)
        case .dated(let date): dateOfZero = date - now.nanoseconds / 1_000_000
        case .received(let message, let address):
            // Drop messages until the newly founded cluster is on disk, because they may come from
            // another cluster. Their senders will retry. Still reply to nodes that have no cluster,
            // or they would found a second one.
            guard foundingSteps.unannounced == nil || message.isOfNoCluster else { return }
            receive(message, from: address, at: now, &effects)
        case .persisted: persisted(at: now, &effects)
        case .diskProbed(let duration): if disk.endProbe(after: duration, at: now) { askAt = now }
        case .diskFailed: giveUpVote(at: now, &effects)
        case .installed(let epoch, let flush): installed(epoch, flush, at: now, &effects)
        case .linkClosed(let id): stepSWIM(.linkClosed(id), at: now, &effects)
        case .serving(let isServing): stepSWIM(.serving(isServing), at: now, &effects)
        case .flushesSwept(let epoch): flushesSwept(through: epoch)
        case .loading(let state): if exchange(&loading, with: state) != state { askAt = now }
        case .stored(let bytes):
            stepSWIM(.storedChanged(RebalancingCost.units(of: bytes)), at: now, &effects)
        case .resolved(let address): tell(address, at: now, &effects)
        case .rangesCounted(let samples, let epoch):
            report(samples, epoch, at: now, &effects)
        case .heatCounted(let operations, let arcs):
            report(operations, arcs, at: now, &effects)
        case .handOff(let news): report(news, at: now, &effects)
        case .backup(let news): report(news, at: now, &effects)
        case .itemsRestamped(let epoch): itemsRestamped(epoch, at: now, &effects)
        case .clientWrote:
            ownAddress.hasClients = true
            reportClients(at: now, &effects)
        case .guestAwaits(let bound): allow(guestBound: bound, at: now, &effects)
        case .request(let request, let ticket):
            take(request, ticket, at: now, &effects)
        case .abandoned(let ticket): abandon(ticket, at: now, &effects)
        case .restart(let input): OwnRestart.take(input, &self, at: now, &effects)
        case .leave: leave(at: now, &effects)
        }
        OwnRestart.advance(&self, at: now, &effects)
    }

    private mutating func tick(at now: Instant, _ effects: inout [Effect]) {
        stepSWIM(.tick, at: now, &effects)
        if !identity.isVoteVoid {
            stepRaft(awaitsDisks(at: now) ? .busy : .tick, at: now, &effects)
        }
        if hasDisk, writesInFlight == 0, disk.beginProbeIfDue(at: now) {
            effects.append(.probeDisk)
        }
        foundIfExpected(at: now, &effects)
        recordAdmission(&effects)
        askWitnessesIfDue(at: now, &effects)
        testify(at: now)
        askForLeaseIfDue(at: now, &effects)
        expireLease(at: now, &effects)
        redeemLease(at: now, &effects)
        continueReopening(&effects)
        reportClients(at: now, &effects)
        govern(at: now, &effects)
        expireRequests(at: now, &effects)
        proposeFlushes(at: now, &effects)
        continueLocks(at: now, &effects)
        continueLeaving(at: now, &effects)
    }
}

/// The last status of a member that was reported as an event.
struct ToldMember: Equatable, Sendable {
    var status: SWIMInstance.Status
    var bootID: UInt64
}

// State exposed to the caller, to invariant checks and to operators.
extension ControlPlaneInstance {
    /// This node.
    public var id: NodeID { raft.id }

    /// True while this node leads the cluster.
    public var isLeader: Bool { raft.role == .leader }

    /// The next time at which a tick is needed; a time in the past while any operation is in
    /// flight.
    ///
    /// A leader's periodic checks need no deadline, because each heartbeat causes a tick.
    public var nextDeadline: Instant {
        let isUnderWay =
            !pending.isEmpty || tickets.contains(where: \.isProposal) || !spreading.isEmpty
            || leaving != nil || state.topology == nil || settled.epoch < installedEpoch
            || promisedLease != nil
        if isUnderWay { return Instant(nanoseconds: .min) }
        var next = min(swim.nextDeadline, raft.nextDeadline, askAt)
        next = min(next, failover.askAt, failover.reviewAt)
        if lease.end.nanoseconds > 0 { next = min(next, lease.end) }
        next = min(next, locking.requests.nextDeadline, locking.clock?.nextLook ?? next)
        if !flushing.queue.waiting.isEmpty { next = min(next, flushing.queue.next) }
        if isLeader, let flushTime { next = min(next, flushTime) }
        return next
    }

    /// The latest routing table applied on this node; nil until it has joined a cluster.
    public var topology: Topology? { state.topology }
}
