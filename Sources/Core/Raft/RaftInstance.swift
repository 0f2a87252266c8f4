// Consensus on a log. Servers elect a leader, which appends proposals to its log and to the
// others'. Entries that a majority has on disk are committed, and applied everywhere in one order.
// Each file RaftInstance+X.swift holds the rules of one part of the paper. "Section" means Ongaro
// and Ousterhout, USENIX ATC 2014 (extended version); "dissertation" means Ongaro, Stanford 2014.

public import Primitives

/// One Raft server, implemented as a pure state machine (Ongaro & Ousterhout, Figure 2).
///
/// It uses no clock, disk or socket. The caller passes in each ``Input`` with the current time,
/// including an ``Input/tick`` at least every 10 ms. The instance appends ``Effect`` values, which
/// the caller executes in order. **All effects after an ``Effect/persist(_:)`` must wait until that
/// write is on disk**, even those of later steps. Only ``Effect/sendAtOnce(_:to:)`` may skip the
/// queue. The instance itself never waits, so it accepts further inputs during a disk write.
public struct RaftInstance: Sendable {
    /// An event that the caller reports to the instance.
    public enum Input: Equatable, Sendable {
        /// Time has passed.
        case tick
        /// Time has passed while the disk was busy with this server's writes. The server can
        /// neither vote nor start an election meanwhile, so its election timer does not run.
        case busy
        /// A message has come from another server.
        case received(Message, from: NodeID)
        /// Proposes a log entry; answered by ``Effect/proposalAnswered(ticket:_:)``.
        case propose(Proposal, ticket: UInt64)
        /// Asks a leader that is the only voter to promote two learners in one entry; answered by
        /// ``Effect/proposalAnswered(ticket:_:)``. Other servers do not forward it.
        case promoteTwo(NodeID, NodeID, ticket: UInt64)
        /// Asks for a linearizable read; answered by ``Effect/readReady(ticket:index:)`` or
        /// ``Effect/readFailed(ticket:_:)``.
        ///
        /// If `isPatient` is true, the read waits for the next regular heartbeat instead of
        /// triggering one, which adds at most ``Settings/heartbeatMilliseconds``. Only the leader
        /// uses this flag.
        case read(ticket: UInt64, isPatient: Bool = false)
        /// Transfers leadership to the given voter, or to the most up-to-date voter if nil. Servers
        /// other than the leader ignore this.
        case transferLeadership(to: NodeID?)
        /// Provides a snapshot of the state machine after `index`, so that the log can be
        /// compacted.
        case snapshotTaken(index: LogIndex, data: [UInt8])
        /// The given server has restarted. If it is a diskless learner, it has lost its log, so the
        /// leader resends the entries. Servers other than the leader ignore this.
        case restarted(NodeID)
        /// This learner is waiting for entries, so lost ones should be sent again before the next
        /// regular heartbeat.
        case hurry(learner: NodeID)
    }

    /// An action that the instance asks the caller to carry out.
    public enum Effect: Equatable, Sendable {
        /// Write these changes to disk before executing later effects. Stop the node if that fails.
        case persist(Persistence)
        /// Send a message; it may be lost.
        case send(Message, to: NodeID)
        /// Send a message now, without waiting for pending disk writes, because it does not depend
        /// on them.
        case sendAtOnce(Message, to: NodeID)
        /// Apply these committed entries, in order; each index is delivered exactly once.
        case apply([Entry])
        /// Replace the state machine's state with this snapshot.
        case restore(Snapshot)
        /// Take a snapshot of the state machine when convenient, and report it by
        /// ``Input/snapshotTaken(index:data:)``.
        case takeSnapshot
        /// Reports the outcome of a proposal, once per ticket. If the network duplicates a
        /// forwarded proposal, it may be appended twice, so the state machine must detect duplicate
        /// commands.
        case proposalAnswered(ticket: UInt64, ProposalOutcome)
        /// Answer the read from the state machine now. All entries up to `index` are applied,
        /// including every entry that was committed when the read was requested.
        case readReady(ticket: UInt64, index: LogIndex)
        /// The read cannot be answered.
        case readFailed(ticket: UInt64, Rejection)
        /// Reports a change of term, role or leader.
        case statusChanged(Status)
    }

    /// The role of a server in the current term.
    public enum Role: Equatable, Sendable {
        /// A follower, with its leader if known.
        case follower(leader: NodeID?)
        /// A server in the pre-vote phase, with the voters that have agreed.
        case preCandidate(votes: [NodeID])
        /// A candidate, with the votes that it has received.
        case candidate(votes: [NodeID])
        /// The leader.
        case leader

        /// A role without its associated values.
        public enum Kind: String, Equatable, Sendable {
            case follower, preCandidate, candidate, leader
        }

        /// The role without its associated values.
        public var kind: Kind {
            switch self {
            case .follower: .follower
            case .preCandidate: .preCandidate
            case .candidate: .candidate
            case .leader: .leader
            }
        }
    }

    /// The state that is reported to the caller whenever it changes.
    public struct Status: Equatable, Sendable {
        /// The current term.
        public var term: Term
        /// This server's role.
        public var role: Role.Kind
        /// The leader, if known.
        public var leader: NodeID?
    }

    /// This server's ID.
    public let id: NodeID
    /// The server's timeouts and limits.
    public private(set) var settings: Settings

    var random: SeededGenerator
    /// Term and vote (Figure 2, "Persistent state").
    public internal(set) var hardState: HardState
    /// The servers that have voted for this server in the current term.
    ///
    /// With slow disks, votes may arrive after the pre-vote for the next term has begun. They still
    /// count.
    var ballots: [NodeID] = []
    /// The role of this server in the term of ``hardState``.
    public internal(set) var role: Role = .follower(leader: nil)
    /// The leader's state, which is non-nil exactly while ``role`` is leader.
    ///
    /// It is not a payload of the role, because mutating an enum payload would copy it.
    var leadership: Leadership?
    var log: Log
    /// The highest entry known to be committed.
    public internal(set) var commitIndex: LogIndex
    /// The highest entry handed to the state machine.
    var appliedIndex: LogIndex
    /// The last index up to which this log is known to match the current leader's log.
    var agreedIndex: LogIndex

    /// The time at which a follower or candidate starts an election.
    var electionDeadline: Instant
    /// The time at which a candidate repeats its request to voters that have not answered.
    var askAgainDeadline: Instant
    /// The time until which this server refuses to vote, because it recently heard from the leader.
    ///
    /// It is also set at startup, because the server may have heard from the leader just before.
    var loyalUntil: Instant
    /// A snapshot that is being received.
    var incoming: IncomingSnapshot?
    /// Requests to the leader that are in flight.
    var forwards: [Forward] = []
    /// The random number that identifies this process's requests.
    let session: UInt64
    var nextSequence: UInt64 = 1
    /// Reads that wait until the entry at their index is applied.
    var ripeningReads: [ConfirmedRead] = []
    /// The applied index at which a snapshot was last requested.
    var snapshotAskedAt: LogIndex

    var lastInstant: Instant
    /// The changes of the current step that must be written to disk.
    var unwritten = Persistence()

    /// Starts a server from what its disk holds.
    ///
    /// - Parameters:
    ///   - id: This server.
    ///   - state: The state read from disk, or ``PersistedState/founding(voters:data:)``. The
    ///     state machine must be in the state of its snapshot.
    ///   - settings: Times and limits.
    ///   - seed: Seeds election timeouts and request IDs; it must differ at each start.
    ///   - now: The time.
    /// - Throws: ``RaftError`` when the log has gaps or the settings contradict each other.
    public init(
        id: NodeID, state: PersistedState, settings: Settings, seed: UInt64, at now: Instant
    ) throws(RaftError) {
        try settings.validate()
        self.id = id
        self.settings = settings
        random = SeededGenerator(seed: seed)
        session = random.next()
        hardState = state.hardState
        log = try Log(state)
        commitIndex = state.snapshot.index
        appliedIndex = state.snapshot.index
        agreedIndex = state.snapshot.index
        snapshotAskedAt = state.snapshot.index
        lastInstant = now
        electionDeadline = now
        askAgainDeadline = now
        loyalUntil = now.advanced(by: settings.loyalty)
        drawElectionDeadline(at: now)
        if state.logMissesItsSnapshot {
            unwritten.snapshot = state.snapshot
            unwritten.resetsLog = true
        }
        // A sole voter can elect itself immediately.
        if configuration.voters == [id] { electionDeadline = now }
    }

    /// Changes ``Settings/standsInOrder``.
    public mutating func standInOrder(_ isOrdered: Bool) { settings.standsInOrder = isOrdered }

    /// Advances the protocol by one input.
    ///
    /// - Precondition: `now` is not earlier than in the call before.
    public mutating func step(_ input: Input, at now: Instant, effects: inout [Effect]) {
        precondition(now >= lastInstant, "time ran backwards: \(lastInstant) to \(now)")
        lastInstant = now
        let start = effects.count
        let before = status
        switch input {
        case .tick: tick(at: now, &effects)
        case .busy: wait(at: now, &effects)
        case .received(let message, let sender):
            receive(message, from: sender, at: now, &effects)
        case .propose(let proposal, let ticket): propose(proposal, ticket, at: now, &effects)
        case .promoteTwo(let first, let second, let ticket):
            let outcome = promoteTwo(first, second, at: now, &effects)
            effects.append(.proposalAnswered(ticket: ticket, outcome))
        case .read(let ticket, let isPatient):
            read(ticket, isPatient: isPatient, at: now, &effects)
        case .transferLeadership(let target): transfer(to: target, at: now, &effects)
        case .snapshotTaken(let index, let data): compact(through: index, data)
        case .restarted(let peer): noteRestart(of: peer, at: now)
        case .hurry(let learner): sendHeartbeat(toLearner: learner, &effects)
        }
        finishStep(from: start, before, &effects)
    }

    /// Finishes a step by putting its disk write before its other effects, then applying committed
    /// entries.
    private mutating func finishStep(
        from start: Int, _ before: Status, _ effects: inout [Effect]
    ) {
        if !unwritten.isEmpty {
            effects.insert(.persist(unwritten), at: start)
            unwritten = Persistence()
        }
        applyCommitted(&effects)
        answerRipeReads(&effects)
        askForSnapshot(&effects)
        let after = status
        if after != before { effects.append(.statusChanged(after)) }
        assert((leadership != nil) == (role == .leader), "\(id) has wrong state for \(role)")
        assert(commitIndex <= log.lastIndex, "\(id): commit \(commitIndex) > last \(log.lastIndex)")
    }

    /// Checks every deadline.
    private mutating func tick(at now: Instant, _ effects: inout [Effect]) {
        expireForwards(at: now, &effects)
        if role == .leader {
            checkQuorum(at: now, &effects)
            expireTransfer(at: now)
            heartbeatIfDue(at: now, &effects)
        } else {
            campaignIfDue(at: now, &effects)
        }
    }
}

// State exposed to the caller, to invariant checks and to operators.
extension RaftInstance {
    /// The current term.
    public var term: Term { hardState.term }

    /// The leader of the current term, if known.
    public var leader: NodeID? {
        switch role {
        case .leader: id
        case .follower(let leader): leader
        case .preCandidate, .candidate: nil
        }
    }

    /// The next time at which a tick has an effect.
    ///
    /// The leader's quorum check needs no deadline of its own, because it runs with the heartbeats.
    public var nextDeadline: Instant {
        var next = Instant(nanoseconds: .max)
        switch role {
        case .leader:
            if let leadership { next = leadership.heartbeatDue }
            if let transfer = leadership?.transfer { next = min(next, transfer.deadline) }
        case .follower: next = electionDeadline
        case .preCandidate, .candidate: next = min(electionDeadline, askAgainDeadline)
        }
        for forward in forwards { next = min(next, forward.deadline) }
        for read in ripeningReads { next = min(next, read.deadline) }
        return next
    }

    /// Term, role and leader.
    public var status: Status { Status(term: term, role: role.kind, leader: leader) }

    /// The members according to the log's newest configuration, committed or not (section 6).
    public var configuration: Configuration { log.configuration }

    /// The newest snapshot.
    public var snapshot: Snapshot { log.snapshot }

    /// The last entry's index.
    public var lastIndex: LogIndex { log.lastIndex }

    /// The index of the first entry still in memory, or ``lastIndex`` + 1 if there is none.
    public var firstIndex: LogIndex { log.baseIndex + 1 }

    /// Returns the term of the entry at `index`; nil if it is absent or compacted.
    public func term(at index: LogIndex) -> Term? { log.term(at: index) }

    /// Returns the entry at `index`; nil if it is absent or compacted.
    public func entry(at index: LogIndex) -> Entry? { log.entry(at: index) }
}

// MARK: Leadership transfer

// Leadership transfer (dissertation 3.10): the leader stops accepting proposals, brings the
// target's log up to date, and tells it to start an election immediately.

extension RaftInstance {
    mutating func transfer(to wanted: NodeID?, at now: Instant, _ effects: inout [Effect]) {
        guard let leading = leadership, leading.transfer == nil,
            let target = wanted ?? bestVoter, target != id, configuration.voters.contains(target)
        else { return }
        leadership?.transfer = Transfer(
            target: target, deadline: now.advanced(by: settings.loyalty))
        continueTransfer(with: target, &effects)
    }

    /// Tells the target to start an election once it has the whole log.
    mutating func continueTransfer(with node: NodeID, _ effects: inout [Effect]) {
        guard let leading = leadership, let transfer = leading.transfer,
            transfer.target == node, !transfer.isTold, let position = leading.position(of: node),
            leading.peers[position].match == log.lastIndex
        else { return }
        leadership?.transfer?.isTold = true
        send(.timeoutNow, to: node, &effects)
    }

    /// Aborts a transfer that takes too long.
    ///
    /// "If leadership transfer does not complete after about an election timeout, the prior leader
    /// aborts the transfer and resumes accepting client requests."
    mutating func expireTransfer(at now: Instant) {
        guard let deadline = leadership?.transfer?.deadline, now >= deadline else { return }
        leadership?.transfer = nil
    }

    /// Starts an election without a pre-vote, which voters would refuse while the leader is alive.
    mutating func receiveTimeoutNow(
        from sender: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard case .follower(let leader) = role, leader == nil || leader == sender, mayStand else {
            return
        }
        campaign(at: now, isTransfer: true, &effects)
    }
}

// MARK: Committing

// Committing entries (5.3, 5.4.2), and handing them to the state machine.

extension RaftInstance {
    /// "If there exists an N such that N > commitIndex, a majority of matchIndex[i] >= N, and
    /// log[N].term == currentTerm: set commitIndex = N" (Figure 2).
    ///
    /// The leader counts itself even for entries that are not on its disk yet. That is safe because
    /// entries are sent to followers only after the leader has written them.
    mutating func advanceCommit(at now: Instant, _ effects: inout [Effect]) {
        guard let leading = leadership else { return }
        let own = log.lastIndex
        let reached = configuration.quorumValue { voter in
            voter == id ? own : leading.position(of: voter).map { leading.peers[$0].match } ?? 0
        }
        guard let reached, reached > commitIndex, log.term(at: reached) == term else { return }
        let first = commitIndex + 1
        commitIndex = reached
        for index in first...reached {
            leadership?.uncommittedBytes -= log.entry(at: index)?.weight ?? 0
        }
        assignReadIndexes(at: now, &effects)
        // Send the new commit index now, so that followers can apply the entries without waiting
        // for the next heartbeat.
        sendAppends(evenEmpty: true, at: now, &effects)
        leaveIfRemoved(at: now, &effects)
    }

    /// Hands committed entries to the state machine, each once and in order.
    mutating func applyCommitted(_ effects: inout [Effect]) {
        guard appliedIndex < commitIndex else { return }
        effects.append(.apply(log.slice(appliedIndex + 1...commitIndex)))
        appliedIndex = commitIndex
    }
}
