// The messages between servers. Schema: proto/raft.proto; encoding: Message+Wire.swift.

import Primitives

extension RaftInstance {
    /// A message between two servers: the sender's term and a body.
    ///
    /// Pre-vote requests, and replies that grant them, instead carry the term in which the
    /// candidate would run.
    public struct Message: Equatable, Sendable {
        /// The sender's term.
        public var term: Term
        /// The content.
        public var body: Body

        /// Creates a message from a server whose term is `term`.
        public init(term: Term, body: Body) {
            self.term = term
            self.body = body
        }

        /// The content of a message.
        public enum Body: Equatable, Sendable {
            /// Asks "would you vote for me?" before the term is raised (dissertation 9.6).
            case preVoteRequest(VoteRequest)
            /// Answers ``preVoteRequest(_:)``.
            case preVoteResponse(granted: Bool)
            /// RequestVote (Figure 2).
            case voteRequest(VoteRequest)
            /// Answers ``voteRequest(_:)``.
            case voteResponse(granted: Bool)
            /// AppendEntries (Figure 2).
            case append(Append)
            /// Answers ``append(_:)``.
            case appendResponse(AppendResponse)
            /// Says that the leader is alive, and how much of the receiver's log is committed.
            case heartbeat(commitIndex: LogIndex, round: UInt64)
            /// Answers heartbeat `round`. `agreedIndex` is the last index at which the follower
            /// knows that its log matches the leader's. After a restart, the follower needs an
            /// append to learn that index.
            case heartbeatResponse(round: UInt64, agreedIndex: LogIndex)
            /// InstallSnapshot (Figure 13).
            case snapshotChunk(SnapshotChunk)
            /// Acknowledges the snapshot chunk at `chunkOffset`. `received` is the number of
            /// snapshot bytes received so far.
            case snapshotResponse(index: LogIndex, chunkOffset: Int, received: Int)
            /// Asks the receiver to start an election immediately (dissertation 3.10).
            case timeoutNow
            /// Forwards a proposal to the leader.
            case proposal(RequestID, Proposal)
            /// Answers ``proposal(_:_:)``.
            case proposalResponse(RequestID, ProposalOutcome)
            /// Forwards a read to the leader (dissertation 6.4).
            case readRequest(RequestID)
            /// Answers ``readRequest(_:)``. `index` must be applied before the read is served; nil
            /// means that the read was refused.
            case readResponse(RequestID, index: LogIndex?)
        }
    }

    /// A candidate's request for a vote, describing its log.
    public struct VoteRequest: Equatable, Sendable {
        /// The index of the candidate's last entry.
        public var lastIndex: LogIndex
        /// The term of the candidate's last entry.
        public var lastTerm: Term
        /// True if this election is part of a leadership transfer.
        ///
        /// Voters may then grant their vote even though the current leader is alive.
        public var isTransfer: Bool

        /// Creates the request of a candidate whose log ends with this entry.
        public init(lastIndex: LogIndex, lastTerm: Term, isTransfer: Bool = false) {
            self.lastIndex = lastIndex
            self.lastTerm = lastTerm
            self.isTransfer = isTransfer
        }
    }

    /// Entries for a follower's log.
    public struct Append: Equatable, Sendable {
        /// The index just before the first entry in ``entries``.
        public var previousIndex: LogIndex
        /// The term of the entry at ``previousIndex``.
        public var previousTerm: Term
        /// Consecutive entries; empty if the leader only checks whether the logs agree.
        public var entries: [Entry]
        /// The leader's commit index.
        public var commitIndex: LogIndex

        /// Creates a message with the entries that follow `previousIndex`.
        public init(
            previousIndex: LogIndex, previousTerm: Term, entries: [Entry], commitIndex: LogIndex
        ) {
            self.previousIndex = previousIndex
            self.previousTerm = previousTerm
            self.entries = entries
            self.commitIndex = commitIndex
        }
    }

    /// A follower's answer to an append.
    public enum AppendResponse: Equatable, Sendable {
        /// The follower's log matches the leader's through this index, and is on disk.
        case accepted(match: LogIndex)
        /// The follower's log has no entry at index `previous` with the expected term.
        ///
        /// If it has a different entry there, `conflictTerm` is that entry's term and
        /// `conflictIndex` is the first index of that term. If the log is too short, `conflictTerm`
        /// is 0 and `conflictIndex` is the first missing index (end of section 5.3). `lastIndex` is
        /// the follower's last index.
        case rejected(
            previous: LogIndex, conflictTerm: Term, conflictIndex: LogIndex, lastIndex: LogIndex)
    }

    /// A piece of a snapshot.
    public struct SnapshotChunk: Equatable, Sendable {
        /// The index of the last entry that the snapshot covers.
        public var index: LogIndex
        /// The term of the last entry that the snapshot covers.
        public var term: Term
        /// The cluster configuration at the snapshot's index.
        public var configuration: Configuration
        /// The size of the whole snapshot in bytes.
        public var totalBytes: Int
        /// The offset of ``data`` in the snapshot.
        public var offset: Int
        /// The bytes of this piece.
        public var data: [UInt8]

        /// Creates the piece at `offset` of a snapshot.
        public init(
            index: LogIndex, term: Term, configuration: Configuration, totalBytes: Int, offset: Int,
            data: [UInt8]
        ) {
            self.index = index
            self.term = term
            self.configuration = configuration
            self.totalBytes = totalBytes
            self.offset = offset
            self.data = data
        }
    }

    /// A request ID that is unique across restarts, so that a late reply never matches another
    /// request.
    public struct RequestID: Equatable, Sendable {
        /// A random number that the server chose at startup.
        public var session: UInt64
        /// The request's sequence number within ``session``.
        public var sequence: UInt64

        /// Creates the ID of request `sequence` in `session`.
        public init(session: UInt64, sequence: UInt64) {
            self.session = session
            self.sequence = sequence
        }
    }

    /// A command or a change of members that a client proposes.
    public enum Proposal: Equatable, Sendable {
        /// A command of the state machine.
        case command([UInt8])
        /// A change of members.
        case change(MembershipChange)
    }

    /// The outcome of a proposal.
    public enum ProposalOutcome: Equatable, Sendable {
        /// The leader has appended the proposal to its log. The proposal takes effect when that
        /// entry is applied. It is lost if an entry of another term is applied at `index`.
        case appended(term: Term, index: LogIndex)
        /// The proposal was rejected and will not take effect.
        case rejected(Rejection)
        /// The leader did not answer, so the proposal may or may not take effect.
        case unknown
    }

    /// The reason for refusing a proposal or a read.
    public enum Rejection: UInt8, Error, Equatable, CaseIterable {
        /// No leader is known; try again after an election.
        case noLeader = 1
        /// The server is not the leader.
        case notLeader = 2
        /// Too many requests are pending; try again later.
        case busy = 3
        /// The leader is transferring its leadership; retry with the next leader.
        case transferring = 4
        /// The command is longer than the limit.
        case tooLarge = 5
        /// Another change of members is not committed yet.
        case changePending = 6
        /// The leader cannot change the membership until it has committed an entry of its own term,
        /// because an earlier leader's change may still take effect (Ongaro, raft-dev 2015).
        case changeTooEarly = 7
        /// The membership change would have no effect, or would leave no voter.
        case changeInvalid = 8
        /// The learner to promote is too far behind.
        case learnerBehind = 9
        /// The read timed out. Proposals never fail with this reason.
        case timedOut = 10
    }
}
