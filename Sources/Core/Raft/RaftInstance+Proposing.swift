// Proposals of clients: the leader appends them, other servers forward them to the leader.

import Primitives

extension RaftInstance {
    mutating func propose(
        _ proposal: Proposal, _ ticket: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        if role == .leader {
            let outcome = accept(proposal, at: now, &effects)
            return effects.append(.proposalAnswered(ticket: ticket, outcome))
        }
        guard let leader else {
            return effects.append(.proposalAnswered(ticket: ticket, .rejected(.noLeader)))
        }
        guard !isTooLarge(proposal) else {
            return effects.append(.proposalAnswered(ticket: ticket, .rejected(.tooLarge)))
        }
        guard let request = addForward(.proposal, ticket, at: now) else {
            return effects.append(.proposalAnswered(ticket: ticket, .rejected(.busy)))
        }
        // Forwarding a proposal does not depend on this server's disk, so send it at once.
        sendAtOnce(.proposal(request, proposal), to: leader, &effects)
    }

    private func isTooLarge(_ proposal: Proposal) -> Bool {
        guard case .command(let bytes) = proposal else { return false }
        return bytes.count > settings.payloadLimitBytes
    }

    /// Accepts or rejects a proposal, on the leader.
    private mutating func accept(
        _ proposal: Proposal, at now: Instant, _ effects: inout [Effect]
    ) -> ProposalOutcome {
        guard let leading = leadership else { return .rejected(.notLeader) }
        guard leading.transfer == nil else { return .rejected(.transferring) }
        guard !isTooLarge(proposal) else { return .rejected(.tooLarge) }
        let payload: Entry.Payload
        switch proposal {
        case .command(let bytes):
            // Limit the uncommitted bytes, so that the log cannot grow forever without a quorum.
            guard leading.uncommittedBytes + bytes.count + 16 <= settings.uncommittedLimitBytes
            else { return .rejected(.busy) }
            payload = .command(bytes)
        case .change(let change):
            switch validate(change) {
            case .failure(let reason): return .rejected(reason)
            case .success(let members): payload = .configuration(members)
            }
        }
        let ownTerm = term
        return .appended(term: ownTerm, index: appendToLog(payload, at: now, &effects))
    }

    /// Handles forwarded requests and their replies.
    ///
    /// The message's term is ignored, so that a server with an outdated term can still forward
    /// requests.
    mutating func receiveRequest(
        _ body: Message.Body, from sender: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        switch body {
        case .proposal(let request, let proposal):
            let outcome = accept(proposal, at: now, &effects)
            // The answer names the entry, and does not promise that it is stored.
            sendAtOnce(.proposalResponse(request, outcome), to: sender, &effects)
        case .proposalResponse(let request, let outcome):
            guard let ticket = takeForward(request, .proposal) else { return }
            effects.append(.proposalAnswered(ticket: ticket, outcome))
        case .readRequest(let request):
            receiveRead(.remote(sender, request), at: now, &effects)
        case .readResponse(let request, let index):
            guard let ticket = takeForward(request, .read) else { return }
            guard let index else {
                return effects.append(.readFailed(ticket: ticket, .notLeader))
            }
            answerWhenApplied(ticket, index, at: now, &effects)
        default: break
        }
    }

    /// Registers a request to the leader; returns nil if too many are in flight.
    mutating func addForward(
        _ kind: Forward.Kind, _ ticket: UInt64, at now: Instant
    ) -> RequestID? {
        guard forwards.count < settings.forwardLimit else { return nil }
        let request = RequestID(session: session, sequence: nextSequence)
        nextSequence += 1
        let deadline = now.advanced(by: .milliseconds(settings.forwardMilliseconds))
        forwards.append(
            Forward(sequence: request.sequence, ticket: ticket, kind: kind, deadline: deadline))
        return request
    }

    /// Removes the forwarded request that a reply belongs to, and returns its ticket.
    ///
    /// Returns nil if the reply is a duplicate or answers a request from before a restart.
    private mutating func takeForward(_ request: RequestID, _ kind: Forward.Kind) -> UInt64? {
        guard request.session == session,
            let position = forwards.firstIndex(where: {
                $0.sequence == request.sequence && $0.kind == kind
            })
        else { return nil }
        return forwards.remove(at: position).ticket
    }

    /// Fails the requests that the leader has not answered in time.
    mutating func expireForwards(at now: Instant, _ effects: inout [Effect]) {
        for forward in forwards where forward.deadline <= now {
            switch forward.kind {
            case .proposal:
                effects.append(.proposalAnswered(ticket: forward.ticket, .unknown))
            case .read: effects.append(.readFailed(ticket: forward.ticket, .timedOut))
            }
        }
        forwards.removeAll { $0.deadline <= now }
        for read in ripeningReads where read.deadline <= now {
            effects.append(.readFailed(ticket: read.ticket, .timedOut))
        }
        ripeningReads.removeAll { $0.deadline <= now }
    }
}
