// Linearizable reads without log entries (dissertation 6.4). The leader records its commit index
// and confirms that it was still the leader after the read arrived; the read then waits until that
// index is applied. Confirmation takes a heartbeat round started after the read. Rounds are
// numbered, so neither a duplicate request nor a late reply can confirm a newer read.

import Primitives

extension RaftInstance {
    mutating func read(
        _ ticket: UInt64, isPatient: Bool, at now: Instant, _ effects: inout [Effect]
    ) {
        if role == .leader {
            return receiveRead(.local(ticket: ticket), isPatient: isPatient, at: now, &effects)
        }
        guard let leader else { return effects.append(.readFailed(ticket: ticket, .noLeader)) }
        guard let request = addForward(.read, ticket, at: now) else {
            return effects.append(.readFailed(ticket: ticket, .busy))
        }
        send(.readRequest(request), to: leader, &effects)
    }

    /// Handles a read as the leader, for itself or for another server.
    mutating func receiveRead(
        _ asker: PendingRead.Asker, isPatient: Bool = false, at now: Instant,
        _ effects: inout [Effect]
    ) {
        // Read individual fields, because copying `leadership` would also copy its list of reads.
        guard let round = leadership?.round, let waiting = leadership?.reads.count,
            let firstIndex = leadership?.firstIndex
        else { return refuse(asker, .notLeader, &effects) }
        guard waiting < settings.readLimit else { return refuse(asker, .busy, &effects) }
        let knowsCommits = commitIndex >= firstIndex
        let isRoundUnderWay = confirmedRound < round
        leadership?.reads.append(
            PendingRead(
                asker: asker, isPatient: isPatient, round: round + 1,
                index: knowsCommits ? commitIndex : nil))
        // Keep at most one heartbeat round in flight. Reads that arrive meanwhile share the next.
        if !isRoundUnderWay, !isPatient { beginRound(isForReads: true, at: now, &effects) }
    }

    /// Grants the reads for which a majority has confirmed this server's leadership.
    mutating func confirmReads(at now: Instant, _ effects: inout [Effect]) {
        guard let leading = leadership, !leading.reads.isEmpty else { return }
        let confirmed = confirmedRound
        leadership?.reads.removeAll { $0.round <= confirmed && $0.index != nil }
        for read in leading.reads where read.round <= confirmed {
            guard let index = read.index else { continue }
            grant(read.asker, index, at: now, &effects)
        }
        let hasWaiting = leading.reads.contains { $0.round > leading.round && !$0.isPatient }
        if hasWaiting, confirmed == leading.round {
            beginRound(isForReads: true, at: now, &effects)
        }
    }

    /// Assigns the commit index to reads that arrived before this term's first entry was committed.
    mutating func assignReadIndexes(at now: Instant, _ effects: inout [Effect]) {
        guard let leading = leadership, commitIndex >= leading.firstIndex else { return }
        for position in leading.reads.indices where leading.reads[position].index == nil {
            leadership?.reads[position].index = commitIndex
        }
        confirmReads(at: now, &effects)
    }

    private mutating func grant(
        _ asker: PendingRead.Asker, _ index: LogIndex, at now: Instant, _ effects: inout [Effect]
    ) {
        switch asker {
        case .local(let ticket): answerWhenApplied(ticket, index, at: now, &effects)
        case .remote(let node, let request):
            send(.readResponse(request, index: index), to: node, &effects)
        }
    }

    private func refuse(
        _ asker: PendingRead.Asker, _ reason: Rejection, _ effects: inout [Effect]
    ) {
        switch asker {
        case .local(let ticket): effects.append(.readFailed(ticket: ticket, reason))
        case .remote(let node, let request):
            send(.readResponse(request, index: nil), to: node, &effects)
        }
    }

    /// Refuses all waiting reads, because this server no longer leads.
    mutating func failReads(_ effects: inout [Effect]) {
        for read in leadership?.reads ?? [] { refuse(read.asker, .notLeader, &effects) }
        leadership?.reads = []
    }

    /// Answers a read once the entry at its index is applied here.
    mutating func answerWhenApplied(
        _ ticket: UInt64, _ index: LogIndex, at now: Instant, _ effects: inout [Effect]
    ) {
        guard ripeningReads.count < settings.readLimit else {
            return effects.append(.readFailed(ticket: ticket, .busy))
        }
        ripeningReads.append(
            ConfirmedRead(
                ticket: ticket, index: index,
                deadline: now.advanced(by: .milliseconds(settings.forwardMilliseconds))))
    }

    mutating func answerRipeReads(_ effects: inout [Effect]) {
        guard !ripeningReads.isEmpty else { return }
        for read in ripeningReads where read.index <= appliedIndex {
            effects.append(.readReady(ticket: read.ticket, index: read.index))
        }
        ripeningReads.removeAll { $0.index <= appliedIndex }
    }
}
