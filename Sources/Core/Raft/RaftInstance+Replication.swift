// The leader's side of log replication (section 5.3): a stream of appends to each follower, bounded
// in messages and bytes. Where the logs disagree, the leader sends one append at a time until they
// agree.

import Primitives

extension RaftInstance {
    /// Appends an entry to the leader's log and sends it to the followers.
    ///
    /// - Returns: The entry's index.
    @discardableResult
    mutating func appendToLog(
        _ payload: Entry.Payload, at now: Instant, _ effects: inout [Effect]
    ) -> LogIndex {
        let entry = Entry(term: term, index: log.lastIndex + 1, payload: payload)
        log.append(entry)
        unwritten.entries.append(entry)
        leadership?.uncommittedBytes += entry.weight
        if case .configuration = payload { membersChanged(at: now) }
        sendAppends(at: now, &effects)
        advanceCommit(at: now, &effects)
        return entry.index
    }

    /// Sends each follower the entries that it lacks.
    mutating func sendAppends(
        evenEmpty: Bool = false, at now: Instant, _ effects: inout [Effect]
    ) {
        for position in 0..<(leadership?.peers.count ?? 0) {
            sendAppend(toPeerAt: position, evenEmpty: evenEmpty, at: now, &effects)
        }
    }

    /// Sends one follower the entries that it lacks, up to the limit of messages in flight.
    mutating func sendAppend(
        toPeerAt position: Int, evenEmpty: Bool = false, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard var peer = leadership?.peers[position] else { return }
        defer { leadership?.peers[position] = peer }
        switch peer.mode {
        case .installing, .probing(isWaiting: true): return
        case .probing(isWaiting: false), .streaming: break
        }
        // Entries before the start of the log were compacted, so send the snapshot instead.
        guard log.term(at: peer.next - 1) != nil else {
            return beginSnapshot(to: &peer, at: now, &effects)
        }
        if case .probing = peer.mode {
            sendOneAppend(to: &peer, &effects)
            peer.mode = .probing(isWaiting: true)
            return
        }
        var hasSent = false
        while peer.next <= log.lastIndex, peer.inFlight.count < settings.inFlightLimitMessages,
            peer.inFlightBytes < settings.inFlightLimitBytes
        {
            sendOneAppend(to: &peer, &effects)
            hasSent = true
        }
        if evenEmpty && !hasSent { sendEmptyAppend(to: peer, &effects) }
    }

    private func sendOneAppend(to peer: inout Progress, _ effects: inout [Effect]) {
        guard peer.next <= log.lastIndex else { return sendEmptyAppend(to: peer, &effects) }
        let entries = log.slice(
            peer.next...log.lastIndex, count: settings.appendLimitEntries,
            bytes: settings.appendLimitBytes)
        sendAppend(entries, after: peer.next - 1, to: peer.id, &effects)
        // While probing, do not advance `next`, so that an unanswered append is simply repeated.
        guard case .streaming = peer.mode else { return }
        peer.sent(
            through: peer.next - 1 + LogIndex(entries.count),
            bytes: entries.reduce(0) { $0 + $1.weight })
    }

    private func sendEmptyAppend(to peer: Progress, _ effects: inout [Effect]) {
        sendAppend([], after: peer.next - 1, to: peer.id, &effects)
    }

    private func sendAppend(
        _ entries: [Entry], after previous: LogIndex, to node: NodeID, _ effects: inout [Effect]
    ) {
        guard let previousTerm = log.term(at: previous) else { return }
        send(
            .append(
                Append(
                    previousIndex: previous, previousTerm: previousTerm, entries: entries,
                    commitIndex: commitIndex)), to: node, &effects)
    }

    mutating func receiveAppendResponse(
        _ response: AppendResponse, from sender: NodeID, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard let position = leadership?.position(of: sender) else { return }
        leadership?.peers[position].lastContact = now
        switch response {
        case .accepted(let match):
            guard match <= log.lastIndex else { return }
            acknowledge(match, fromPeerAt: position, at: now, &effects)
        case .rejected(let previous, let conflictTerm, let conflictIndex, let lastIndex):
            if restartEmptiedLearner(at: position, lastIndex, now) { break }
            if let peer = leadership?.peers[position], lastIndex < peer.match {
                leadership?.peers[position].denies(at: now, settings)
            }
            backUp(
                peerAt: position, previous: previous, conflictTerm: conflictTerm,
                conflictIndex: conflictIndex)
        }
        // Look up the sender again, because a commit above may have removed it or made this leader
        // step down.
        guard let position = leadership?.position(of: sender) else { return }
        sendAppend(toPeerAt: position, at: now, &effects)
        continueTransfer(with: sender, &effects)
    }

    /// "If successful: update nextIndex and matchIndex for follower" (Figure 2).
    private mutating func acknowledge(
        _ match: LogIndex, fromPeerAt position: Int, at now: Instant, _ effects: inout [Effect]
    ) {
        guard var peer = leadership?.peers[position] else { return }
        peer.acknowledge(through: match)
        peer.match = max(peer.match, match)
        if match == peer.match { peer.remembers() }
        switch peer.mode {
        case .probing:
            peer.beginProbing(from: peer.match + 1)
            peer.mode = .streaming
        case .streaming: peer.next = max(peer.next, peer.match + 1)
        case .installing(let transfer):
            // Stop sending the snapshot once the follower has installed it or can catch up from the
            // log.
            let isReached = peer.match > 0 && log.term(at: peer.match) != nil
            if isReached || peer.match >= transfer.snapshot.index {
                peer.beginProbing(from: peer.match + 1)
                peer.mode = .streaming
            }
        }
        leadership?.peers[position] = peer
        advanceCommit(at: now, &effects)
    }

    /// "If AppendEntries fails because of log inconsistency: decrement nextIndex and retry".
    ///
    /// It goes back by a term at a time instead of an entry at a time (section 5.3, end).
    private mutating func backUp(
        peerAt position: Int, previous: LogIndex, conflictTerm: Term, conflictIndex: LogIndex
    ) {
        guard var peer = leadership?.peers[position] else { return }
        // Ignore an outdated rejection, because the logs are known to match at that index.
        guard previous > peer.match else { return }
        switch peer.mode {
        case .installing: return
        case .streaming: peer.beginProbing(from: peer.match + 1)
        case .probing:
            guard previous == peer.next - 1 else { return }
            var next = min(conflictIndex, previous)
            if conflictTerm > 0 {
                // If the leader also has entries of the conflicting term, resume after the last of
                // them, because the logs may match up to there.
                let last = log.lastIndex(ofTermAtMost: conflictTerm, upTo: previous - 1)
                if last >= next, log.term(at: last) == conflictTerm { next = last + 1 }
            }
            peer.beginProbing(from: max(next, peer.match + 1))
        }
        leadership?.peers[position] = peer
    }

    /// Restarts replication to a learner that has lost its log, and returns true if it did so.
    ///
    /// A diskless learner is allowed to lose its log, because no commit depends on it. The leader
    /// must detect the loss before it promotes the learner. A voter that loses its log is only
    /// reported (``FollowerStatus/hasLostEntries``).
    private mutating func restartEmptiedLearner(
        at position: Int, _ lastIndex: LogIndex, _ now: Instant
    ) -> Bool {
        guard let peer = leadership?.peers[position], lastIndex < peer.match,
            configuration.learners.contains(peer.id)
        else { return false }
        leadership?.peers[position] = peer.reset(from: lastIndex + 1, at: now)
        return true
    }

    /// Handles a restart of `peer`.
    ///
    /// A learner may have lost the entries that it acknowledged, so the leader probes its log
    /// again. A voter needs no check, because its entries are on disk.
    mutating func noteRestart(of peer: NodeID, at now: Instant) {
        guard configuration.learners.contains(peer),
            let position = leadership?.position(of: peer),
            let known = leadership?.peers[position]
        else { return }
        leadership?.peers[position] = known.reset(from: known.match + 1, at: now)
    }
}

extension RaftInstance.Progress {
    /// Returns this peer's progress, reset so that the leader probes its log at the entry before
    /// `next`.
    fileprivate func reset(from next: RaftInstance.LogIndex, at now: Instant) -> Self {
        var fresh = Self(id: id, next: next, at: now)
        fresh.round = round
        return fresh
    }
}
