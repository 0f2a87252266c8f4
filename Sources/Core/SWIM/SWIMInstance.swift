// Membership: the members agree on which of them are alive, without a leader. In each period, every
// member pings one other member, asks relays to try if it gets no answer, and piggybacks updates on
// those messages. SWIM is described in Das, Gupta and Motivala, DSN 2002. Lifeguard (Dadgar,
// Phillips and Currey, arXiv 1707.00788, 2017) extends it to tolerate slow members. Each file
// SWIMInstance+X.swift implements one part of these papers.

public import Primitives

/// One member's view of the cluster, implementing SWIM with Lifeguard as a pure state machine.
///
/// It uses no clock, socket or random device. The caller does the I/O and passes in each ``Input``
/// with the current time, including an ``Input/tick`` at least every 10 ms or at ``nextDeadline``.
/// The instance appends ``Effect`` values, which the caller executes in order. After a stall, the
/// caller should deliver pending messages before the tick. If it does not,
/// ``Settings/oversleepMilliseconds`` provides a grace period.
public struct SWIMInstance: Sendable {
    /// An event that the caller reports to the instance.
    public enum Input: Equatable, Sendable {
        /// Time has passed.
        case tick
        /// A message has arrived; `from` is the address to reply to.
        case received(Message, from: Address)
        /// Joins a cluster through these seed addresses, retrying until it succeeds.
        ///
        /// The list may include this member's own address.
        case join([Address])
        /// The connection to the given member closed or timed out, so it should be probed
        /// immediately.
        case linkClosed(NodeID)
        /// This member's own metadata has changed.
        ///
        /// It is a programming error to pass metadata that fails ``Metadata/validate()``.
        case metadataChanged(Metadata)
        /// The amount of data that this member stores has changed; the caller chooses the unit.
        case storedChanged(UInt32)
        /// The node has started or stopped serving clients.
        ///
        /// While it is not serving, the member neither answers pings nor accuses others, so that a
        /// process with hung event loops counts as dead.
        case serving(Bool)
        /// This member has created the given cluster; ignored if it already belongs to one.
        case founded(cluster: UInt64)
        /// Leaves the cluster; ``Effect/leaveFinished`` reports completion.
        case leave
    }

    /// An action that the instance asks the caller to carry out.
    public enum Effect: Equatable, Sendable {
        /// Sends a datagram, which may be lost; it fits in ``Settings/datagramLimitBytes`` with
        /// room for the encryption envelope.
        case send(Message, to: Address)
        /// Sends a message over a stream; delivery is not guaranteed.
        case sendStream(Message, to: Address)
        /// A member is new, or its status, incarnation, boot ID, metadata or ``Member/isAvoided``
        /// has changed.
        case memberChanged(Member)
        /// A member that died or left long ago was removed.
        case memberForgotten(NodeID)
        /// This member's incarnation has increased. The caller should save it, and pass in a higher
        /// one after a restart.
        ///
        /// The protocol does not wait for the write. A process that starts with too low an
        /// incarnation raises it as soon as it hears from other members.
        case incarnationRaised(UInt64)
        /// Datagrams to the member are being lost, so it is reachable only over streams (true), or
        /// they get through again (false).
        case datagramsBlocked(Member, Bool)
        /// No member answers this one (true), or answers have resumed (false); see ``isIsolated``.
        case deaf(Bool)
        /// This member has stopped (true) or resumed (false) declaring others dead. It stops while
        /// most members are suspect or recently dead; see ``Settings/freezesRemovals``.
        case removalsFrozen(Bool)
        /// An earlier process with the same name is still running, so this node must stop. No
        /// further effects follow.
        case nameTaken(by: Address)
        /// This member has finished announcing that it is leaving. No further effects follow.
        case leaveFinished
    }

    /// The state of the local member: active, leaving or stopped.
    public enum Phase: Equatable, Sendable {
        /// The member takes part in the protocol.
        case member
        /// The member announces its departure until the given time.
        case leaving(until: Instant)
        /// The member has left or lost a name conflict, and neither sends nor answers messages.
        case silent
    }

    /// The protocol's timeouts and limits.
    public let settings: Settings
    /// The ID of the member's cluster, or 0 until it is learned from another member.
    public internal(set) var cluster: UInt64
    /// This member, as it sees itself.
    public internal(set) var myself: Member
    /// The other members, sorted by `id` so that the order of effects does not depend on hashing.
    public internal(set) var members: [Member] = []
    /// The state of this member: active, leaving or stopped.
    public internal(set) var phase: Phase = .member
    /// True while declaring members dead is suspended; see ``Settings/freezesRemovals``.
    public internal(set) var isFrozen = false

    var random: SeededGenerator
    var health: LocalHealth
    var isServing = true
    /// The highest incarnation at which this member was accused while its node was not serving.
    ///
    /// The member refutes that accusation once the node serves again.
    var unansweredAccusation: UInt64?

    /// The time when any member last answered a request from this member.
    var answeredAt: Instant
    /// The number of probes that have failed since `answeredAt`.
    var unheardProbes = 0

    var nextSequence: UInt64
    var probes: [Probe] = []
    var relays: [Relay] = []
    /// The members waiting to be probed because their connection closed.
    var urgent: [NodeID] = []
    /// The order in which members are probed; ``probePosition`` is the next index (DSN 2002,
    /// section 4.3).
    var probeOrder: [NodeID] = []
    var probePosition = 0
    /// The order in which members receive gossip.
    ///
    /// Following a fixed order ensures that the repeats of an update go to different members.
    var gossipOrder: [NodeID] = []
    var gossipPosition = 0
    var gossipQueue = GossipQueue()

    var seeds: [Address] = []
    var seedPosition = 0
    var joinAttempts = 0

    var probeAt: Instant
    var gossipAt: Instant
    var pushPullAt: Instant
    var reconnectAt: Instant
    /// The earliest time to contact a seed that is not the address of a live member.
    var strangersAt: Instant
    /// The current backoff between contacts with seeds that are not known live members.
    var strangersWait: Duration
    /// The next time to remind suspects that they are suspected.
    var remindAt: Instant
    var joinAt: Instant
    /// The earliest time for the next unscheduled exchange of member lists, such as with a
    /// returning or unknown member.
    var bridgeAt: Instant
    /// The earliest time to send the next `nameTaken` message.
    var nameTakenAt: Instant
    var housekeepingAt: Instant
    /// The time by which the next step is expected; a later step means that this process stalled.
    var awakeBy: Instant
    var lastInstant: Instant

    /// The number of other members that are alive or suspect.
    var liveCount = 0
    var suspectCount = 0
    /// The number of dead members.
    var deadCount = 0
    /// The cached earliest deadline of any suspect, or nil if it must be recomputed.
    ///
    /// In a large cluster with packet loss, some member is always suspect, and scanning all members
    /// in every step would be too slow.
    var suspicionsDue: Instant? = .distantFuture

    /// Creates a member that knows no other members.
    ///
    /// - Parameters:
    ///   - id: This member's ID, derived from its unique name.
    ///   - bootID: Must be higher than that of any earlier process with this name,
    ///     such as the start time. It distinguishes a restart from a name conflict.
    ///   - incarnation: The initial incarnation: above the last value reported by
    ///     ``Effect/incarnationRaised(_:)``, or 1.
    ///   - metadata: The metadata to publish.
    ///   - settings: The timeouts and limits.
    ///   - cluster: The ID of the cluster that the member created or belonged to, or 0 to learn it
    ///     by joining.
    ///   - seed: The random seed, which should differ on every start.
    ///   - now: The current time.
    /// - Throws: ``SWIMError`` if the settings, metadata or incarnation are out of range.
    public init(
        id: NodeID, bootID: UInt64, incarnation: UInt64 = 1, metadata: Metadata,
        settings: Settings = Settings(), cluster: UInt64 = 0, seed: UInt64, at now: Instant
    ) throws(SWIMError) {
        try settings.validate()
        try metadata.validate()
        guard incarnation <= Update.incarnationLimit else {
            throw .incarnation(incarnation, limit: Update.incarnationLimit)
        }
        self.settings = settings
        self.cluster = cluster
        myself = Member(
            id: id, incarnation: incarnation, bootID: bootID, metadata: metadata, since: now)
        random = SeededGenerator(seed: seed)
        // Start at a random sequence number, so that late acks from before a restart do not match.
        nextSequence = random.next() &>> 1
        health = LocalHealth(limit: settings.healthLimit)
        answeredAt = now
        probeAt = now
        gossipAt = now
        pushPullAt = now
        reconnectAt = now
        strangersAt = now
        strangersWait = settings.reconnectInterval
        remindAt = now
        joinAt = now
        bridgeAt = now
        nameTakenAt = now
        housekeepingAt = now
        awakeBy = .distantFuture
        lastInstant = now
        // Add jitter, so that members that start together do not all ping at once.
        probeAt = now.advanced(by: randomPart(of: settings.period))
        remindAt = now.advanced(by: randomPart(of: settings.period))
        reconnectAt = now.advanced(by: randomPart(of: settings.reconnectInterval))
        housekeepingAt = now.advanced(by: Self.housekeepingInterval)
        drawPushPull(at: now)
    }

    /// Advances the protocol by one input.
    ///
    /// - Precondition: `now` is not earlier than in the previous call.
    public mutating func step(_ input: Input, at now: Instant, effects: inout [Effect]) {
        precondition(now >= lastInstant, "time ran backwards: \(lastInstant) to \(now)")
        lastInstant = now
        guard phase != .silent else { return }
        extendDeadlinesAfterStall(at: now)
        defer {
            if suspicionsDue == nil { suspicionsDue = firstSuspicionDeadline }
            awakeBy = max(nextDeadline, now)
        }
        switch input {
        case .tick: tick(at: now, &effects)
        case .received(let message, let address):
            receive(message, from: address, at: now, &effects)
        case .join(let addresses): join(addresses, at: now, &effects)
        case .linkClosed(let member): linkClosed(member, at: now, &effects)
        case .metadataChanged(let metadata): change(metadata, &effects)
        case .storedChanged(let stored): myself.stored = stored
        case .serving(let isServing): setServing(isServing, at: now, &effects)
        case .founded(let cluster): if self.cluster == 0 { self.cluster = cluster }
        case .leave: leave(at: now, &effects)
        }
        assert(members.count <= settings.memberLimit, "too many members: \(members.count)")
        assert(suspectCount <= liveCount, "\(suspectCount) suspects of \(liveCount) live members")
    }

    /// Checks every deadline.
    private mutating func tick(at now: Instant, _ effects: inout [Effect]) {
        expireRelays(at: now, &effects)
        expireProbes(at: now, &effects)
        expireSuspicions(at: now, &effects)
        remindIfDue(at: now, &effects)
        startUrgentProbes(at: now, &effects)
        startProbeIfDue(at: now, &effects)
        gossipIfDue(at: now, &effects)
        joinIfDue(at: now, &effects)
        pushPullIfDue(at: now, &effects)
        reconnectIfDue(at: now, &effects)
        runHousekeepingIfDue(at: now, &effects)
        finishLeavingIfDue(at: now, &effects)
    }
}

// State exposed to the caller, to invariant checks and to operators.
extension SWIMInstance {
    /// This member's ID.
    public var id: NodeID { myself.id }

    /// Returns the member with this ID, or nil if it is unknown or is the local member.
    public func member(_ id: NodeID) -> Member? {
        index(of: id).map { members[$0] }
    }

    /// Returns true if the member is known and is either alive or suspect.
    func isLive(_ id: NodeID) -> Bool {
        index(of: id).map { members[$0].status.isLive } ?? false
    }

    /// The factor by which this member's probes are slowed down, from 1 when healthy up to
    /// ``Settings/healthLimit``.
    public var healthMultiplier: Int { health.multiplier }

    /// The number of members that are alive or suspect, including this one.
    public var clusterSize: Int { liveCount + 1 }

    /// The number of updates that are still being spread.
    public var pendingUpdateCount: Int { gossipQueue.entries.count }
}

// MARK: The local member

// The local member's own state: publishing its metadata, leaving, and resolving name conflicts.

extension SWIMInstance {
    /// Publishes new metadata.
    ///
    /// The incarnation is incremented, so that other members can tell which metadata is newer.
    mutating func change(_ metadata: Metadata, _ effects: inout [Effect]) {
        do { try metadata.validate() } catch {
            preconditionFailure("\(id) was given invalid metadata: \(error)")
        }
        guard metadata != myself.metadata, phase == .member else { return }
        myself.metadata = metadata
        raiseIncarnation(above: myself.incarnation, &effects)
    }

    mutating func setServing(_ isServing: Bool, at now: Instant, _ effects: inout [Effect]) {
        self.isServing = isServing
        guard isServing, let accusation = unansweredAccusation else { return }
        unansweredAccusation = nil
        if phase == .member { refute(accusation, at: now, &effects) }
    }

    /// Announces that this member is leaving.
    ///
    /// The member stays briefly to gossip its departure and to answer pings.
    mutating func leave(at now: Instant, _ effects: inout [Effect]) {
        guard phase == .member else { return }
        phase = .leaving(until: now.advanced(by: .milliseconds(settings.leaveMilliseconds)))
        myself.status = .left
        probes.removeAll()
        urgent.removeAll()
        gossipQueue.add(id)
        gossipAt = now
        gossipIfDue(at: now, &effects)
    }

    mutating func finishLeavingIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard case .leaving(let until) = phase, now >= until else { return }
        phase = .silent
        effects.append(.leaveFinished)
    }

    /// Handles an update about another process with this member's name.
    ///
    /// That process is either a predecessor that has exited or a duplicate that is still running.
    /// If both are running, the earlier one tells the later one to stop.
    mutating func handleNameConflict(
        _ update: Update, at now: Instant, _ effects: inout [Effect]
    ) {
        guard update.bootID > myself.bootID, update.status.isLive, let metadata = update.metadata
        else { return }
        claimName(from: metadata.peer, bootID: update.bootID, at: now, &effects)
    }

    /// Tells a later process with the same name that it must stop.
    mutating func claimName(
        from rival: Address, bootID: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        guard phase == .member, now >= nameTakenAt else { return }
        nameTakenAt = now.advanced(by: .seconds(1))
        effects.append(.send(message(.nameTaken(bootID: bootID)), to: rival))
    }

    /// Stops this member because an earlier process with the same name is still running.
    mutating func receiveNameTaken(
        _ meant: UInt64, bootID: UInt64, from sender: NodeID, _ address: Address,
        _ effects: inout [Effect]
    ) {
        guard sender == id, bootID < myself.bootID, meant == myself.bootID else { return }
        phase = .silent
        effects.append(.nameTaken(by: address))
    }
}
