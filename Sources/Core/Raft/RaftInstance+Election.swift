// Elections: section 5.2, with the pre-vote of dissertation 9.6. A server first asks whether it
// would win, and raises its term only if so. A server that was cut off can thus return without
// deposing the leader.

import Primitives

extension RaftInstance {
    mutating func drawElectionDeadline(at now: Instant) {
        let range = settings.electionMilliseconds
        let spread = Int64(range.upperBound - range.lowerBound) * 1_000_000
        let extra = Int64.random(in: 0...spread, using: &random)
        electionDeadline = now.advanced(
            by: .milliseconds(range.lowerBound) + .nanoseconds(extra))
    }

    /// Sets a voter's election timeout by its place among the followers of `leader`.
    mutating func takeTurn(after leader: NodeID, at now: Instant) {
        let followers = configuration.voters.filter { $0 != leader }
        guard followers.contains(id) else { return }
        let range = settings.electionMilliseconds
        // The others refuse their votes until the shortest timeout has passed for them too.
        let first = range.lowerBound + (range.upperBound - range.lowerBound) / 15
        let step = (range.upperBound - first) / followers.count
        let place = followers.count { $0 < id }
        electionDeadline = now.advanced(by: .milliseconds(first + place * step))
    }

    /// Returns true if this server is the leader or heard from it within the minimum election
    /// timeout.
    ///
    /// During that time, the server refuses to vote for other candidates.
    func isLoyal(at now: Instant) -> Bool {
        role == .leader || now < loyalUntil
    }

    /// True if this server may start an election.
    ///
    /// A voter can start one until its removal is committed (dissertation 4.2.2). When no other log
    /// has the removal, this server refuses to vote for the others, so it might be the only one
    /// that can win. A restarted server does not know the commit index, and may have become a voter
    /// since its snapshot.
    var mayStand: Bool {
        var isVoter = configuration.voters.contains(id)
        if !isVoter && log.configurationIndex > commitIndex {
            // Only one change is pending at a time, so the previous configuration is committed.
            isVoter = log.configuration(at: log.configurationIndex - 1).voters.contains(id)
        }
        return isVoter && (settings.mayVote || configuration.voters == [id])
    }

    /// "If election timeout elapses without receiving AppendEntries RPC from current leader or
    /// granting vote to candidate: convert to candidate" (Figure 2).
    mutating func campaignIfDue(at now: Instant, _ effects: inout [Effect]) {
        if now >= electionDeadline {
            drawElectionDeadline(at: now)
            guard mayStand else { return }
            beginPreVote(at: now, &effects)
        } else if now >= askAgainDeadline {
            switch role {
            case .preCandidate(let votes): askForPreVotes(except: votes, at: now, &effects)
            case .candidate(let votes):
                askForVotes(except: votes, isTransfer: false, at: now, &effects)
            case .follower, .leader: break
            }
        }
    }

    /// Handles a tick while the disk is busy, postponing the election timeout.
    mutating func wait(at now: Instant, _ effects: inout [Effect]) {
        expireForwards(at: now, &effects)
        let earliest = now.advanced(by: .milliseconds(settings.electionMilliseconds.lowerBound))
        // Do not postpone the timeout of a leader, or of a sole voter, which can elect itself.
        guard role != .leader, configuration.voters != [id] else { return }
        electionDeadline = max(electionDeadline, earliest)
    }

    private mutating func beginPreVote(at now: Instant, _ effects: inout [Effect]) {
        role = .preCandidate(votes: [id])
        if configuration.isQuorum([id]) { return campaign(at: now, isTransfer: false, &effects) }
        askForPreVotes(except: [id], at: now, &effects)
    }

    /// Sends a pre-vote request to each voter that has not granted one yet.
    ///
    /// This repeats every heartbeat interval. A voter may have refused only because it heard from
    /// the leader slightly later than this server did, and asking again is harmless.
    private mutating func askForPreVotes(
        except votes: [NodeID], at now: Instant, _ effects: inout [Effect]
    ) {
        askAgainDeadline = now.advanced(by: settings.heartbeatInterval)
        let request = Message(
            term: term + 1,
            body: .preVoteRequest(
                VoteRequest(lastIndex: log.lastIndex, lastTerm: log.lastTerm)))
        for voter in configuration.voters where voter != id && !votes.contains(voter) {
            effects.append(.send(request, to: voter))
        }
    }

    /// Tells `candidate` whether this server would vote for it in `newTerm`, without changing any
    /// state.
    func answerPreVote(
        _ request: VoteRequest, for newTerm: Term, _ candidate: NodeID, at now: Instant,
        _ effects: inout [Effect]
    ) {
        let granted =
            newTerm > term && settings.mayVote && !isLoyal(at: now) && isUpToDate(request)
        let answer = Message(
            term: granted ? newTerm : term, body: .preVoteResponse(granted: granted))
        effects.append(.send(answer, to: candidate))
    }

    mutating func receivePreVote(
        _ granted: Bool, _ answerTerm: Term, from voter: NodeID, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard granted else {
            // The voter has a newer term, which this server must adopt before it can win.
            guard answerTerm > term, configuration.members.contains(voter) else { return }
            return becomeFollower(in: answerTerm, leader: nil, at: now, &effects)
        }
        guard case .preCandidate(let votes) = role, answerTerm == term + 1 else { return }
        let all = Self.adding(voter, to: votes)
        role = .preCandidate(votes: all)
        if configuration.isQuorum(all) { campaign(at: now, isTransfer: false, &effects) }
    }

    /// "On conversion to candidate, start election: increment currentTerm, vote for self, reset
    /// election timer, send RequestVote RPCs to all other servers" (Figure 2).
    mutating func campaign(at now: Instant, isTransfer: Bool, _ effects: inout [Effect]) {
        assert(role != .leader, "\(id) already leads term \(term)")
        setHardState(HardState(term: term + 1, vote: id))
        role = .candidate(votes: [id])
        ballots = [id]
        agreedIndex = commitIndex
        drawElectionDeadline(at: now)
        if configuration.isQuorum([id]) { return becomeLeader(at: now, &effects) }
        askForVotes(except: [id], isTransfer: isTransfer, at: now, &effects)
    }

    private mutating func askForVotes(
        except votes: [NodeID], isTransfer: Bool, at now: Instant, _ effects: inout [Effect]
    ) {
        askAgainDeadline = now.advanced(by: settings.heartbeatInterval)
        let request = Message.Body.voteRequest(
            VoteRequest(
                lastIndex: log.lastIndex, lastTerm: log.lastTerm, isTransfer: isTransfer))
        for voter in configuration.voters where voter != id && !votes.contains(voter) {
            send(request, to: voter, &effects)
        }
    }

    /// RequestVote, receiver (Figure 2): "if votedFor is null or candidateId, and candidate's log
    /// is at least as up-to-date as receiver's log, grant vote".
    mutating func answerVote(
        _ request: VoteRequest, _ candidate: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        let isFree = hardState.vote == nil && leader == nil
        let granted =
            (isFree || hardState.vote == candidate) && settings.mayVote && isUpToDate(request)
        if granted {
            setHardState(HardState(term: term, vote: candidate))
            drawElectionDeadline(at: now)
        }
        send(.voteResponse(granted: granted), to: candidate, &effects)
    }

    mutating func receiveVote(
        _ granted: Bool, from voter: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard granted, !ballots.isEmpty else { return }
        switch role {
        case .candidate:
            ballots = Self.adding(voter, to: ballots)
            role = .candidate(votes: ballots)
        case .preCandidate: ballots = Self.adding(voter, to: ballots)
        case .follower, .leader: return
        }
        if configuration.isQuorum(ballots) { becomeLeader(at: now, &effects) }
    }

    /// Returns true if the candidate's log is at least as up-to-date as this one.
    ///
    /// "If the logs have last entries with different terms, then the log with the later term is
    /// more up-to-date. If the logs end with the same term, then whichever log is longer" (5.4.1).
    private func isUpToDate(_ request: VoteRequest) -> Bool {
        (request.lastTerm, request.lastIndex) >= (log.lastTerm, log.lastIndex)
    }

    private static func adding(_ voter: NodeID, to votes: [NodeID]) -> [NodeID] {
        votes.contains(voter) ? votes : votes + [voter]
    }

    /// Becomes leader and appends a no-op, because entries of earlier terms are committed only
    /// together with one of this term (5.4.2, section 8).
    private mutating func becomeLeader(at now: Instant, _ effects: inout [Effect]) {
        role = .leader
        let peers = configuration.members.filter { $0 != id }.sorted().map {
            Progress(id: $0, next: log.lastIndex + 1, at: now)
        }
        incoming = nil
        leadership = Leadership(
            peers: peers, firstIndex: log.lastIndex + 1,
            uncommittedBytes: log.weight(after: commitIndex), heartbeatDue: now)
        beginRound(at: now, &effects)
        appendToLog(.noOperation, at: now, &effects)
    }

    /// "If RPC request or response contains term T > currentTerm: set currentTerm = T, convert to
    /// follower" (Figure 2).
    ///
    /// A leader without a majority also steps down, and keeps its term.
    mutating func becomeFollower(
        in newTerm: Term, leader: NodeID?, at now: Instant, _ effects: inout [Effect]
    ) {
        assert(newTerm >= term, "the term of \(id) decreased from \(term) to \(newTerm)")
        if newTerm > term {
            setHardState(HardState(term: newTerm, vote: nil))
            agreedIndex = commitIndex
            incoming = nil
        }
        var isTimerKept = false
        if case .follower = role { isTimerKept = true }
        if !isTimerKept { drawElectionDeadline(at: now) }
        ballots = []
        failReads(&effects)
        role = .follower(leader: leader)
        leadership = nil
    }

    mutating func setHardState(_ newState: HardState) {
        assert(newState.term >= term, "the term of \(id) decreased")
        guard newState != hardState else { return }
        assert(
            newState.term > term || hardState.vote == nil,
            "\(id) votes a second time in term \(term)")
        hardState = newState
        unwritten.hardState = newState
    }
}
