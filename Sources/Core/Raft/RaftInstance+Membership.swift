// Membership changes, one server at a time (dissertation section 4.1-4.2). A server uses the newest
// configuration in its log, committed or not; truncating the entry reverts the configuration.

import Primitives

extension RaftInstance {
    /// Returns the configuration after `change`, or the reason to reject the change.
    func validate(_ change: MembershipChange) -> Result<Configuration, Rejection> {
        guard let leading = leadership else { return .failure(.notLeader) }
        // Wait until an entry of this term is committed. Otherwise, uncommitted changes from two
        // different terms could produce disjoint majorities.
        guard commitIndex >= leading.firstIndex else { return .failure(.changeTooEarly) }
        guard log.configurationIndex <= commitIndex else { return .failure(.changePending) }
        guard let members = configuration.applying(change) else {
            return .failure(.changeInvalid)
        }
        if case .promote(let learner) = change {
            let match = leading.position(of: learner).map { leading.peers[$0].match } ?? 0
            guard match + LogIndex(settings.promotionLagEntries) >= log.lastIndex, match > 0 else {
                return .failure(.learnerBehind)
            }
        }
        return .success(members)
    }

    /// Promotes two learners in a single entry, so that the cluster goes from one voter straight to
    /// three.
    ///
    /// With two voters, the loss of either would stop the cluster. This is the only exception to
    /// changing one server at a time. The two new voters form a majority without the old one, but
    /// the old and new configurations still cannot make conflicting decisions:
    /// 1. Only this server can decide anything under the old configuration.
    /// 2. It uses the new one from now on, and writes the entry before any other server does.
    /// 3. No later leader removes the entry, because a server needs it to be elected.
    mutating func promoteTwo(
        _ first: NodeID, _ second: NodeID, at now: Instant, _ effects: inout [Effect]
    ) -> ProposalOutcome {
        for learner in [first, second] {
            if case .failure(let reason) = validate(.promote(learner)) { return .rejected(reason) }
        }
        guard configuration.voters == [id],
            let members = configuration.applying(.promote(first))?.applying(.promote(second))
        else { return .rejected(.changeInvalid) }
        let ownTerm = term
        let index = appendToLog(.configuration(members), at: now, &effects)
        return .appended(term: ownTerm, index: index)
    }

    /// Starts replication to new members.
    ///
    /// Replication to removed members continues until the change is committed, so that they learn
    /// of their removal.
    mutating func membersChanged(at now: Instant) {
        guard let leading = leadership else { return }
        for member in configuration.members where member != id {
            guard leading.position(of: member) == nil else { continue }
            leadership?.peers.append(Progress(id: member, next: log.lastIndex, at: now))
        }
        leadership?.peers.sort { $0.id < $1.id }
    }

    /// Forgets removed members once the change is committed.
    ///
    /// A leader that is removed steps down (4.2.2), and tells the voter with the longest log to
    /// start an election.
    mutating func leaveIfRemoved(at now: Instant, _ effects: inout [Effect]) {
        guard leadership != nil, log.configurationIndex <= commitIndex else { return }
        let members = Set(configuration.members)
        leadership?.peers.removeAll { !members.contains($0.id) }
        guard !configuration.voters.contains(id) else { return }
        if let heir = bestVoter { send(.timeoutNow, to: heir, &effects) }
        becomeFollower(in: term, leader: nil, at: now, &effects)
    }

    /// The other voter with the longest known log, with ties going to the lowest ID.
    var bestVoter: NodeID? {
        guard let leading = leadership else { return nil }
        var best: Progress?
        for peer in leading.peers where configuration.voters.contains(peer.id) {
            if peer.match > (best?.match ?? 0) || best == nil { best = peer }
        }
        return best?.id
    }
}
