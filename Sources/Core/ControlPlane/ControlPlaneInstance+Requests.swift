// Operators' requests, and the outcomes of this node's proposals.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    // MARK: Taking requests

    mutating func take(
        _ request: Request, _ ticket: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        func refuse(_ reason: Answer.Refusal) {
            effects.append(.answered(ticket: ticket, .refused(reason)))
        }
        if case .lock(let request) = request { return take(request, ticket, at: now, &effects) }
        guard let topology = state.topology else { return refuse(.noCluster) }
        let underWay =
            proposalCount + spreading.count + flushing.queue.waiting.count
            + handOffs.waitingRequests.count
        guard underWay < settings.requestLimit else { return refuse(.busy) }
        let command: Command
        switch request {
        case .flush: command = .flush
        case .flushLater(let seconds): command = flushCommand(after: seconds, at: now)
        case .flushPrefix(let prefix):
            return flush(prefix, ticket, at: now, &effects)
        case .newEpoch: command = .newEpoch
        case .failOver(let isFast): command = .failOver(fast: isFast)
        case .followMode(let mode):
            guard mode == .off || topology.placement.mayFollow else { return refuse(.notFollowing) }
            command = .followMode(mode)
        case .follow(let function, let homes):
            guard mayFollow(topology) else { return refuse(.notFollowing) }
            command = .follow(function, homes)
        case .afterOutage(let setting): command = .afterOutage(setting)
        case .clientRouting(let routing): command = .clientRouting(routing)
        case .backUp(let added, let removed):
            command = .backUp(adding: added, removing: removed)
        case .backUpSessions(let added, let removed):
            command = .backUpSessions(adding: added, removing: removed)
        case .retire: command = .retire(id)
        case .split(let mark): command = .split(mark)
        case .replicate(let mark, let replicas): command = .replicate(mark, replicas)
        case .pin(let pin): command = .pin(pin)
        case .unpin(let key): command = .unpin(key)
        case .steer(let change): command = .steer(change)
        case .lock: return
        case .forget(let name):
            let node = Member.id(ofName: name)
            // Allow forgetting a suspected member, because no member is declared dead while most of
            // the cluster is down.
            guard node != id, swim.member(node)?.status != .alive else {
                return refuse(.memberAlive)
            }
            let isKnown =
                swim.member(node) != nil || topology.memberIndex(of: node) != nil
                || raft.configuration.members.contains(node) || state.addresses.lists(node)
            guard isKnown else { return refuse(.noSuchMember) }
            // Do not wait for the member's lease to expire. The leader keeps the new owners from
            // serving until it has.
            let bootID = topology.memberIndex(of: node).map { topology.members[$0].bootID }
            command = .remove(node, bootID: bootID ?? 0, .forgotten)
        }
        propose(command, for: .request(request, ticket: ticket), at: now, &effects)
    }

    mutating func propose(
        _ command: Command, for purpose: Purpose, at now: Instant, _ effects: inout [Effect]
    ) {
        let ticket = addTicket(.proposal(purpose))
        stepRaft(.propose(.command(dated(command, at: now)), ticket: ticket), at: now, &effects)
    }

    mutating func addTicket(_ kind: Ticket.Kind) -> UInt64 {
        defer { nextTicket += 1 }
        tickets.append(Ticket(number: nextTicket, kind: kind))
        return nextTicket
    }

    /// The number of this node's proposals in flight.
    var proposalCount: Int { tickets.count(where: \.isProposal) + pending.count }

    mutating func takeTicket(_ number: UInt64) -> Ticket.Kind? {
        tickets.firstIndex { $0.number == number }.map { tickets.remove(at: $0).kind }
    }

    // MARK: Outcomes of proposals

    mutating func proposalAnswered(
        _ ticket: UInt64, _ outcome: RaftInstance.ProposalOutcome, at now: Instant,
        _ effects: inout [Effect]
    ) {
        if ticket & Self.lockTicket != 0 {
            return lockProposalAnswered(ticket, outcome, at: now)
        }
        guard case .proposal(let purpose) = takeTicket(ticket) else { return }
        switch outcome {
        case .appended(let term, let index):
            guard index > appliedIndex else {
                // The entry was applied before Raft reported its index. That always happens with a
                // single voter.
                let entry = recentOutcomes.last { $0.index == index && $0.term == term }
                let answer = entry.map { Answer($0.outcome) } ?? .unknown
                return finish(purpose, answer, index: index, at: now, &effects)
            }
            pending.append(
                PendingProposal(
                    term: term, index: index, purpose: purpose,
                    deadline: now.advanced(by: .milliseconds(settings.requestMilliseconds))))
        case .rejected(let reason):
            let refusal: Answer.Refusal =
                reason == .noLeader || reason == .notLeader || reason == .transferring
                ? .noLeader : .busy
            finish(purpose, .refused(refusal), at: now, &effects)
        case .unknown: finish(purpose, .unknown, at: now, &effects)
        }
    }

    mutating func finishProposals(
        through entry: RaftInstance.Entry, _ outcome: Outcome, at now: Instant,
        _ effects: inout [Effect]
    ) {
        if recentOutcomes.count >= Self.recentLimit { recentOutcomes.removeFirst() }
        recentOutcomes.append((entry.term, entry.index, outcome))
        let done = pending.filter { $0.index <= entry.index }
        pending.removeAll { $0.index <= entry.index }
        for proposal in done {
            guard proposal.index == entry.index, proposal.term == entry.term else {
                // A different entry was committed at the proposal's index.
                finish(proposal.purpose, .refused(.noLeader), at: now, &effects)
                continue
            }
            finish(proposal.purpose, Answer(outcome), index: entry.index, at: now, &effects)
        }
    }

    /// The number of recent entries whose outcomes are kept, because Raft may report a proposal's
    /// index after the entry was applied.
    private static let recentLimit = 64

    /// Fails the proposals whose entries a snapshot replaced, because their outcome is unknown.
    mutating func loseProposals(
        through index: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        let lost = pending.filter { $0.index <= index }
        pending.removeAll { $0.index <= index }
        for proposal in lost { finish(proposal.purpose, .unknown, at: now, &effects) }
    }

    private mutating func finish(
        _ purpose: Purpose, _ answer: Answer, index: UInt64 = 0, at now: Instant,
        _ effects: inout [Effect]
    ) {
        if case .flushes(let tickets) = purpose {
            return finishFlushes(tickets, answer, number: index, at: now, &effects)
        }
        guard case .request(let request, let ticket) = purpose else { return }
        if answer == .unchanged(.switching) {
            let deadline = now.advanced(by: .milliseconds(settings.requestMilliseconds))
            return handOffs.waitingRequests.append((request, ticket, deadline))
        }
        // A flush is complete only once no node serves older items.
        guard request == .flush, case .done(let epoch) = answer else {
            return effects.append(.answered(ticket: ticket, answer))
        }
        spread(ticket, epoch, at: now)
    }

    // MARK: Requests that must reach every owner

    /// Defers the answer to a flush until every owner has learned of the flush.
    mutating func spread(
        _ ticket: UInt64, _ epoch: UInt64, flush: UInt64? = nil, at now: Instant
    ) {
        // By this deadline, any node that has not learned of the flush has lost its lease.
        let patience =
            settings.leaseAskMilliseconds + (flush == nil ? 0 : settings.flushTimeoutMilliseconds)
        spreading.append(
            SpreadingRequest(
                ticket: ticket, epoch: epoch,
                deadline: now.advanced(by: settings.leaseOfLeader + .milliseconds(patience)),
                flush: flush))
        askAt = now
    }

    /// Answers the requests that, according to the leader, have reached every lease holder.
    mutating func finishSpreading(
        _ news: LeaseResponse, at now: Instant, _ effects: inout [Effect]
    ) {
        func isSpread(_ request: SpreadingRequest) -> Bool {
            request.flush.map { $0 <= news.spreadFlush } ?? (request.epoch <= news.spreadEpoch)
        }
        for request in spreading where isSpread(request) {
            effects.append(.answered(ticket: request.ticket, .done(epoch: request.epoch)))
        }
        spreading.removeAll { isSpread($0) }
    }

    /// Proposes the requests again that had to wait for the end of a hand-off.
    private mutating func resumeRequests(at now: Instant, _ effects: inout [Effect]) {
        for waiting in exchange(&handOffs.waitingRequests, with: []) {
            if state.topology?.mayChangeBackupList != false {
                take(waiting.request, waiting.ticket, at: now, &effects)
            } else if now < waiting.deadline {
                handOffs.waitingRequests.append(waiting)
            } else {
                effects.append(.answered(ticket: waiting.ticket, .refused(.busy)))
            }
        }
    }

    mutating func expireRequests(at now: Instant, _ effects: inout [Effect]) {
        resumeRequests(at: now, &effects)
        let late = pending.filter { $0.deadline <= now }
        pending.removeAll { $0.deadline <= now }
        for proposal in late { finish(proposal.purpose, .unknown, at: now, &effects) }
        for request in spreading where request.deadline <= now {
            effects.append(
                .answered(ticket: request.ticket, .incomplete(epoch: request.epoch)))
        }
        spreading.removeAll { $0.deadline <= now }
        // While flushes wait to reach every node, poll the leader more often than the lease
        // requires.
        if !spreading.isEmpty, askAt > now.advanced(by: .milliseconds(20)) {
            askAt = now.advanced(by: .milliseconds(20))
        }
    }
}

extension Answer {
    /// Maps the outcome of a command to the answer for its client.
    fileprivate init(_ outcome: Outcome) {
        switch outcome {
        case .changed(let epoch): self = .done(epoch: epoch)
        case .unchanged(let reason): self = .unchanged(reason)
        }
    }
}
