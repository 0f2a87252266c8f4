// Heartbeat rounds suppress elections, tell a leader that it still has a majority (check-quorum,
// dissertation 6.2) and confirm reads.

import Primitives

extension RaftInstance {
    mutating func heartbeatIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard let due = leadership?.heartbeatDue, now >= due else { return }
        beginRound(at: now, &effects)
    }

    /// Sends a heartbeat with a new round number to the members.
    ///
    /// A round that only confirms reads leaves out the learners. Their answers confirm nothing, and
    /// every member may ask for a read, so the messages would grow with the square of their number.
    mutating func beginRound(
        isForReads: Bool = false, at now: Instant, _ effects: inout [Effect]
    ) {
        guard var leading = leadership else { return }
        leading.round += 1
        let voters = configuration.voters
        let receivers = isForReads ? leading.peers.filter { voters.contains($0.id) } : leading.peers
        if receivers.count == leading.peers.count {
            leading.heartbeatDue = now.advanced(by: settings.heartbeatInterval)
        }
        for peer in receivers { sendHeartbeat(to: peer, round: leading.round, &effects) }
        leadership = leading
        confirmReads(at: now, &effects)
    }

    /// Sends a learner a heartbeat of the current round; its answer shows what it lacks.
    func sendHeartbeat(toLearner learner: NodeID, _ effects: inout [Effect]) {
        guard let leading = leadership, !configuration.voters.contains(learner),
            let position = leading.position(of: learner)
        else { return }
        sendHeartbeat(to: leading.peers[position], round: leading.round, &effects)
    }

    private func sendHeartbeat(to peer: Progress, round: UInt64, _ effects: inout [Effect]) {
        let commit = min(commitIndex, peer.match)
        sendAtOnce(.heartbeat(commitIndex: commit, round: round), to: peer.id, &effects)
    }

    mutating func receiveHeartbeatResponse(
        _ round: UInt64, _ agreed: LogIndex, from sender: NodeID, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard let leading = leadership, let position = leading.position(of: sender),
            round <= leading.round
        else { return }
        var peer = leading.peers[position]
        peer.lastContact = now
        peer.round = max(peer.round, round)
        // Resend, because a message may have been lost or the follower may have lost its entries.
        if case .probing = peer.mode { peer.mode = .probing(isWaiting: false) }
        leadership?.peers[position] = peer
        resendChunk(toPeerAt: position, at: now, &effects)
        if peer.match < log.lastIndex || agreed < peer.match {
            sendAppend(toPeerAt: position, evenEmpty: true, at: now, &effects)
        }
        if configuration.voters.contains(sender) { confirmReads(at: now, &effects) }
    }

    /// The newest heartbeat round that a majority has answered.
    ///
    /// The leader counts as having answered every round.
    var confirmedRound: UInt64 {
        guard let leading = leadership else { return 0 }
        let confirmed = configuration.quorumValue { voter in
            voter == id
                ? leading.round : leading.position(of: voter).map { leading.peers[$0].round } ?? 0
        }
        return confirmed ?? 0
    }

    /// Steps down if the leader has not heard from a majority for the minimum election timeout.
    ///
    /// Such a leader cannot commit anything, and its clients should try another server.
    mutating func checkQuorum(at now: Instant, _ effects: inout [Effect]) {
        guard let leading = leadership else { return }
        let reached = configuration.quorumValue { voter in
            voter == id
                ? now : leading.position(of: voter).map { leading.peers[$0].lastContact } ?? now
        }
        guard let reached, now >= reached.advanced(by: settings.loyalty) else { return }
        becomeFollower(in: term, leader: nil, at: now, &effects)
    }
}
