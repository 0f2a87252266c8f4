// Suspicion: an unresponsive member gets time to refute before it is declared dead (DSN 2002,
// section 4.2; Lifeguard, section IV-B).

import Primitives

extension SWIMInstance {
    /// Suspects `target`, because this member's own probe of it failed.
    mutating func accuse(_ target: Member, at now: Instant, _ effects: inout [Effect]) {
        apply(
            Update(
                id: target.id, incarnation: target.incarnation, bootID: target.bootID,
                status: .suspect, accusers: [id]),
            at: now, &effects)
        if let index = index(of: target.id) { recordEvidence(.isSilent, at: index, &effects) }
    }

    /// Creates the suspicion state for a member that `accusers` have just reported as suspect.
    func suspicion(by accusers: [NodeID], at now: Instant) -> Suspicion {
        let times = settings.suspicionTimes(size: clusterSize)
        // Confirmations must come from members other than the suspect and its first accuser, so a
        // small cluster needs fewer.
        let needed = min(settings.confirmations, max(0, clusterSize - 2))
        var suspicion = Suspicion(
            accusers: accusers, needed: needed, minimum: times.minimum, maximum: times.maximum,
            at: now)
        if accusers.contains(id) { suspicion.evidence = .isSilent }
        return suspicion
    }

    /// Records whether a suspect answers this member's probes.
    ///
    /// Requests are routed around a suspect that does not.
    mutating func recordEvidence(
        _ evidence: Suspicion.Evidence, at index: Int, _ effects: inout [Effect]
    ) {
        guard members[index].status == .suspect else { return }
        let wasAvoided = members[index].isAvoided
        members[index].suspicion?.evidence = evidence
        if members[index].isAvoided != wasAvoided {
            effects.append(.memberChanged(members[index]))
        }
    }

    /// Adds accusers to a known suspect.
    ///
    /// The suspicion is gossiped again if the new accusers shorten its timeout.
    mutating func confirm(_ accusers: [NodeID], at index: Int, _ effects: inout [Effect]) {
        let wasAvoided = members[index].isAvoided
        guard members[index].suspicion?.add(accusers) == true else { return }
        if members[index].isAvoided != wasAvoided {
            effects.append(.memberChanged(members[index]))
        }
        updateSuspicionDeadline(at: index)
        gossipQueue.add(members[index].id)
    }

    /// The earliest deadline of any suspect, found by scanning all members.
    var firstSuspicionDeadline: Instant {
        var first = Instant.distantFuture
        for index in members.indices where members[index].status == .suspect {
            first = min(first, members[index].suspicion?.deadline ?? first)
        }
        return first
    }

    /// Updates ``suspicionsDue`` after a suspicion of the member at `index` was created or
    /// shortened.
    mutating func updateSuspicionDeadline(at index: Int) {
        guard let due = suspicionsDue, let deadline = members[index].suspicion?.deadline
        else { return }
        suspicionsDue = min(due, deadline)
    }

    /// Pings suspects once per probe period to tell them that they are suspected.
    ///
    /// This is Lifeguard's buddy system (section IV-C), except that it does not wait for the
    /// regular ping, which might be lost. In a large cluster only some members send these pings,
    /// each to a few suspects at a time.
    mutating func remindIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= remindAt else { return }
        remindAt = now.advanced(by: settings.period)
        guard suspectCount > 0, mayProbe else { return }
        for suspect in randomMembers(settings.probeLimit, where: { $1 == .suspect }) {
            let dice = Int.random(in: 0..<clusterSize, using: &random)
            guard dice < settings.caretakers else { continue }
            ping(suspect, &effects)
        }
    }

    /// Declares suspects dead once their timeouts expire, unless too many members are suspect.
    mutating func expireSuspicions(at now: Instant, _ effects: inout [Effect]) {
        guard suspectCount > 0 || isFrozen else { return }
        refreshFreeze(at: now, &effects)
        // Declare no member dead while this member gets no answers at all, because the fault may be
        // its own.
        guard !isFrozen, unheardProbes == 0, mayProbe, now >= suspicionsDue ?? now else { return }
        for index in members.indices {
            guard let deadline = members[index].suspicion?.deadline, now >= deadline else {
                continue
            }
            var verdict = members[index].precedence
            verdict.status = .dead
            adopt(verdict, at: index, now: now, &effects)
        }
    }

    /// Stops declaring members dead while more than half of them are suspect or died recently.
    ///
    /// Recent deaths count too. Otherwise, members that vanish together would be declared dead one
    /// by one, because the suspects at any moment would be a minority.
    mutating func refreshFreeze(at now: Instant, _ effects: inout [Effect]) {
        guard settings.freezesRemovals else { return }
        // Test whether suspects and recently dead members together are a majority: 2 * (suspects +
        // recently dead) > size + recently dead.
        let (suspects, size) = (2 * suspectCount, clusterSize)
        let isFrozen =
            suspects > size
            || suspects + deadCount > size && suspects + freshlyDeadCount(at: now) > size
        if isFrozen != self.isFrozen {
            self.isFrozen = isFrozen
            // When removals resume, restart the suspicion timeouts, because this member may have
            // missed refutations in the meantime.
            if !isFrozen {
                for index in members.indices { members[index].suspicion?.restart(at: now) }
                suspicionsDue = nil
            }
            effects.append(.removalsFrozen(isFrozen))
        }
    }

    private func freshlyDeadCount(at now: Instant) -> Int {
        let window = Duration.seconds(settings.freezeSeconds)
        return members.indices.count { index in
            members[index].status == .dead && members[index].since.duration(to: now) < window
        }
    }
}
