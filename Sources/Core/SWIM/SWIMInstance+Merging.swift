// Merges membership updates into the member table (DSN 2002, section 4.2).

import Primitives

extension SWIMInstance {
    /// Merges one update.
    mutating func apply(_ update: Update, at now: Instant, _ effects: inout [Effect]) {
        guard update.id != id else { return handleUpdateAboutSelf(update, at: now, &effects) }
        guard let index = index(of: update.id) else {
            return meet(update, at: now, &effects)
        }
        let isNewFact = mergeMetadata(update, at: index)
        if update.precedence > members[index].precedence {
            let wasLive = members[index].status.isLive
            let suspicion =
                update.status == .suspect ? suspicion(by: update.accusers, at: now) : nil
            adopt(update.precedence, suspicion: suspicion, at: index, now: now, &effects)
            if !wasLive, update.status.isLive { memberReturned(at: index, now: now, &effects) }
        } else {
            if update.precedence == members[index].precedence {
                confirm(update.accusers, at: index, &effects)
            }
            if isNewFact { effects.append(.memberChanged(members[index])) }
        }
    }

    /// Adds a previously unknown member.
    ///
    /// The update is ignored if the member is dead or has left. It is also ignored if it has no
    /// metadata, because the member's address is then unknown.
    private mutating func meet(_ update: Update, at now: Instant, _ effects: inout [Effect]) {
        guard update.status.isLive, let metadata = update.metadata else { return }
        var member = Member(
            id: update.id, incarnation: update.incarnation, bootID: update.bootID,
            status: update.status, metadata: metadata, since: now)
        if update.status == .suspect {
            member.suspicion = suspicion(by: update.accusers, at: now)
        }
        insert(member, at: now, &effects)
    }

    /// Stores the update's metadata unless it is outdated, and returns true if the metadata
    /// changed.
    ///
    /// This is separate from the status, because a new status can arrive before the matching
    /// metadata.
    private mutating func mergeMetadata(_ update: Update, at index: Int) -> Bool {
        let claim = Member.Claim(incarnation: update.incarnation, bootID: update.bootID)
        guard let metadata = update.metadata, claim >= members[index].metadataClaim else {
            return false
        }
        let known = members[index].metadata
        var facts = metadata
        if claim == members[index].metadataClaim {
            // A member that has heard a newer suspicion without metadata forwards its older
            // metadata under the newer incarnation, so fill in any gaps.
            facts = known
            if known.clientIP.isEmpty { facts.clientIP = metadata.clientIP }
            facts.protocolVersion = max(known.protocolVersion, metadata.protocolVersion)
            facts.onlyJoins = known.onlyJoins || metadata.onlyJoins
            facts.release = max(known.release, metadata.release)
            facts.heirOf = max(known.heirOf, metadata.heirOf)
        }
        members[index].metadataClaim = claim
        guard facts != known else { return false }
        members[index].metadata = facts
        return true
    }

    /// Exchanges member lists with a member that came back after being declared dead.
    ///
    /// After a partition heals, each side may consider members of the other side dead. At most one
    /// such exchange starts per second. In a large cluster only a few members start one, because
    /// the returning member has to answer them all.
    private mutating func memberReturned(
        at index: Int, now: Instant, _ effects: inout [Effect]
    ) {
        let dice = Int.random(in: 0..<clusterSize, using: &random)
        guard now >= bridgeAt, mayProbe, dice < settings.caretakers else { return }
        bridgeAt = now.advanced(by: .seconds(1))
        sendPushPull(.pushPullRequest, to: members[index].metadata.peer, &effects)
    }

    /// Handles an update about this member.
    ///
    /// If the update would override this member's own state, the member refutes it by raising its
    /// incarnation.
    private mutating func handleUpdateAboutSelf(
        _ update: Update, at now: Instant, _ effects: inout [Effect]
    ) {
        if update.bootID != myself.bootID { handleNameConflict(update, at: now, &effects) }
        guard update.precedence > myself.precedence, phase == .member else {
            return repeatRefutation(to: update)
        }
        guard isServing else {
            unansweredAccusation = max(update.incarnation, unansweredAccusation ?? 0)
            return
        }
        // Penalize this member's health only if the accusation is about the current process.
        if update.bootID == myself.bootID, update.status != .alive { health.record(.refuted) }
        refute(update.incarnation, at: now, &effects)
    }

    /// Answers an accusation without waiting for the next gossip round, since its keys wait for it.
    mutating func refute(_ incarnation: UInt64, at now: Instant, _ effects: inout [Effect]) {
        raiseIncarnation(above: incarnation, &effects)
        gossipAt = min(gossipAt, now)
    }

    /// Gossips again that this member is alive, in response to an accusation it has already
    /// refuted.
    ///
    /// The sender must have missed the refutation, perhaps because of a network outage.
    private mutating func repeatRefutation(to update: Update) {
        guard update.status == .suspect || update.status == .dead, phase == .member, isServing,
            update.precedence < myself.precedence
        else { return }
        gossipQueue.add(id)
    }

    /// Announces that this member is alive, with an incarnation above `incarnation`.
    mutating func raiseIncarnation(above incarnation: UInt64, _ effects: inout [Effect]) {
        let floor = max(incarnation, myself.incarnation)
        guard floor < Update.incarnationLimit else { return }
        myself.incarnation = floor + 1
        gossipQueue.add(id)
        effects.append(.incarnationRaised(myself.incarnation))
    }
}
