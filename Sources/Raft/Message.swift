// The messages between servers. Schema: proto/raft.proto; encoding: Message+Wire.swift.

import Primitives

extension RaftInstance {
    /// A message between two servers: the sender's term and a body.
    ///
    /// A ``Body/preVoteRequest(_:)`` and a reply that grants it carry the candidate's prospective
    /// term.
    public struct Message: Equatable, Sendable {
        /// The sender's term.
        public var term: Term
        /// The content.
        public var body: Body

        /// Creates a message of a server in `term`.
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
            /// Answers heartbeat `round` with the last index at which the sender's log is known to
            /// match the leader's. After a restart, that is unknown until an append establishes it.
            case heartbeatResponse(round: UInt64, agreedIndex: LogIndex)
            /// InstallSnapshot (Figure 13).
            case snapshotChunk(SnapshotChunk)
            /// Answers ``snapshotChunk(_:)``: the chunk, and how many bytes of the snapshot have
            /// arrived.
            case snapshotResponse(index: LogIndex, chunkOffset: Int, received: Int)
            /// Asks the receiver to start an election immediately (dissertation 3.10).
            case timeoutNow
            /// Forwards a proposal to the leader.
            case proposal(RequestID, Proposal)
            /// Answers ``proposal(_:_:)``.
            case proposalResponse(RequestID, ProposalOutcome)
            /// Forwards a read to the leader (dissertation 6.4).
            case readRequest(RequestID)
            /// Answers ``readRequest(_:)`` with the index that must be applied before the read; nil
            /// if the leader does not know it.
            case readResponse(RequestID, index: LogIndex?)
        }
    }

    /// A candidate's request for a vote, describing its log.
    public struct VoteRequest: Equatable, Sendable {
        /// The index of the candidate's last entry.
        public var lastIndex: LogIndex
        /// The term of the candidate's last entry.
        public var lastTerm: Term
        /// True if the leader requested this election, so voters may vote although the leader is
        /// alive.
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
        /// The entry before the first of ``entries``.
        public var previousIndex: LogIndex
        /// That entry's term.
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
        /// The follower's log has no entry at `previous` with the term that the leader named.
        ///
        /// If its log has an entry of `conflictTerm` there, `conflictIndex` is the first entry of
        /// that term. If its log is too short, the term is 0 and the index is the first that it
        /// lacks (section 5.3, end). `lastIndex` is the end of its log.
        case rejected(
            previous: LogIndex, conflictTerm: Term, conflictIndex: LogIndex, lastIndex: LogIndex)
    }

    /// A piece of a snapshot.
    public struct SnapshotChunk: Equatable, Sendable {
        /// The last entry that the snapshot contains.
        public var index: LogIndex
        /// That entry's term.
        public var term: Term
        /// The configuration as of that entry.
        public var configuration: Configuration
        /// Bytes of the whole snapshot.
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
        /// A random number, drawn when the server started.
        public var session: UInt64
        /// The number of the request in that session.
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
        /// The leader has appended it. It takes effect when that entry is applied, and never if an
        /// entry of another term is applied at its index.
        case appended(term: Term, index: LogIndex)
        /// It will not take effect.
        case rejected(Rejection)
        /// No answer came: it may take effect or not.
        case unknown
    }

    /// The reason for refusing a proposal or a read.
    public enum Rejection: UInt8, Error, Equatable, CaseIterable {
        /// No leader is known; try again after an election.
        case noLeader = 1
        /// The server is not the leader, or is no longer.
        case notLeader = 2
        /// A limit on waiting requests is reached; try again later.
        case busy = 3
        /// The leader is transferring its leadership; retry with the next leader.
        case transferring = 4
        /// The command is longer than the limit.
        case tooLarge = 5
        /// Another change of members is not committed yet.
        case changePending = 6
        /// The leader has not committed an entry of its own term yet, so an earlier leader's change
        /// may still take effect (Ongaro, raft-dev 2015).
        case changeTooEarly = 7
        /// The membership change would have no effect, or would leave no voter.
        case changeInvalid = 8
        /// The learner to promote is too far behind.
        case learnerBehind = 9
        /// No answer came in time; only for reads.
        case timedOut = 10
    }
}
