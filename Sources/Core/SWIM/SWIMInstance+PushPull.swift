// Joining and push-pull. In a push-pull, two members exchange their full member lists, which
// repairs anything that gossip missed.

import Primitives

extension SWIMInstance {
    mutating func join(_ addresses: [Address], at now: Instant, _ effects: inout [Effect]) {
        seeds = Array(
            addresses.filter { $0 != myself.metadata.peer }.prefix(settings.seedLimit))
        seedPosition = 0
        joinAttempts = 0
        joinAt = now
        resetStrangers()
        joinIfDue(at: now, &effects)
    }

    /// Contacts the seeds, a few at a time, until another member is known.
    mutating func joinIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= joinAt else { return }
        guard isJoining else {
            joinAttempts = 0
            return
        }
        for _ in 0..<min(3, seeds.count) {
            sendPushPull(.pushPullRequest, to: seeds[seedPosition % seeds.count], &effects)
            seedPosition = (seedPosition + 1) % seeds.count
        }
        let wait = min(
            settings.joinMilliseconds << min(joinAttempts, 16), settings.joinLimitMilliseconds)
        joinAttempts += 1
        // Add jitter, so that nodes that start together do not keep retrying in lockstep.
        joinAt = now.advanced(by: .milliseconds(wait / 2) + randomPart(of: .milliseconds(wait)))
    }

    mutating func pushPullIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= pushPullAt else { return }
        pushPullAt = now.advanced(by: settings.pushPullInterval(size: clusterSize))
        guard mayProbe else { return }
        for partner in randomMembers(1, where: { $1 == .alive }) {
            sendPushPull(.pushPullRequest, to: partner.metadata.peer, &effects)
        }
    }

    /// Schedules the first periodic exchange of member lists at a random time within the interval.
    mutating func drawPushPull(at now: Instant) {
        pushPullAt = now.advanced(by: randomPart(of: settings.pushPullInterval(size: 1)))
    }

    mutating func sendPushPull(_ body: Body, to address: Address, _ effects: inout [Effect]) {
        var updates = [myself.update(withMetadata: true)]
        updates.reserveCapacity(1 + members.count)
        for member in members where !isFrozen || member.status == .alive {
            if isAccusationWithheld(member) { continue }
            updates.append(member.update(withMetadata: true))
        }
        effects.append(.sendStream(message(body, updates: updates), to: address))
    }

    /// Merges another member's full member list, and replies if the message was a request.
    mutating func receivePushPull(
        _ message: Message, from address: Address, at now: Instant, _ effects: inout [Effect]
    ) {
        for update in message.updates {
            apply(softened(update, by: message.sender), at: now, &effects)
        }
        guard message.body == .pushPullRequest else { return }
        let own = message.updates.first { $0.id == message.sender }
        sendPushPull(.pushPullResponse, to: own?.metadata?.peer ?? address, &effects)
    }

    /// Downgrades a peer's report that a member is dead to a suspicion.
    ///
    /// After a partition, each side considers the other dead, and live members need time to refute
    /// that. A member that is already dead in the local table stays dead.
    private func softened(_ update: Update, by accuser: NodeID) -> Update {
        guard update.status == .dead, update.id != id,
            isLive(update.id)
        else { return update }
        var accusation = update
        accusation.status = .suspect
        accusation.accusers = [accuser]
        return accusation
    }
}
