// Serve leases: a node asks the leader every 400 ms; the leader answers once a quorum has confirmed
// it by a round of heartbeats begun after the request came. Where nothing is urgent, that is the
// next one that is due anyway.
//
// The node counts from the moment it asked, the leader from the moment it answers, each with the
// clocks' drift against itself: so the node's end always comes first. A new leader does not know
// its predecessor's leases, but it was elected after the rounds that confirmed them; it counts a
// whole lease from its election.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    // MARK: The node

    mutating func askForLeaseIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= askAt else { return }
        askAt = now.advanced(by: settings.leaseAsk)
        // A node that may not take part in consensus has no table: it asks to hear that it may.
        guard state.topology != nil || identity.isVoteVoid, let leader = raft.leader else { return }
        // Until the last change of owners is settled, what this node has gained is withheld: it
        // asks more often, by so much that all together do not ask too often.
        if let topology = state.topology, settled.epoch < installedEpoch {
            let hurry = settings.unsettledAskMilliseconds * max(4, topology.members.count) / 4
            askAt = now.advanced(by: .milliseconds(min(hurry, settings.leaseAskMilliseconds)))
        }
        // Shards may have swept for a flush before copies are recalled, and this node knows it:
        // forgotten by then, it would count as missed.
        let request = LeaseRequest(
            clock: now.nanoseconds, life: identity.life, installedEpoch: installedEpoch,
            settledEpoch: settled.epoch, mayVote: hasDisk && !identity.isVoteVoid,
            knownFlush: knownFlush, sweptFlush: min(sweptFlush, knownFlush),
            willVote: hasDisk && identity.isVoteVoid)
        guard leader != id else { return receive(request, from: id, at: now, &effects) }
        send(.leaseRequest(request), to: leader, &effects)
    }

    /// Arcs owned since this epoch or an earlier one may be served here: the change is settled, and
    /// this node's own shards mint versions above those of the arc's former owner.
    var servableEpoch: UInt64 { min(settled.epoch, installedEpoch) }

    /// All loops use a newer table, or know later flushes: the leader is told at once, others wait
    /// for it.
    mutating func installed(
        _ epoch: UInt64, _ flush: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        guard epoch > installedEpoch || flush > knownFlush else { return }
        installedEpoch = max(installedEpoch, epoch)
        knownFlush = max(knownFlush, flush)
        if servableEpoch != lease.settled {
            lease.settled = servableEpoch
            effects.append(.leaseChanged(lease))
        }
        continueDelivery(at: now, &effects)
        redeemLease(at: now, &effects)
        askAt = now
        askForLeaseIfDue(at: now, &effects)
    }

    mutating func receive(
        _ response: LeaseResponse, at now: Instant, _ effects: inout [Effect]
    ) {
        guard response.life == identity.life, response.clock <= now.nanoseconds else { return }
        if response.isNoVoter {
            voteIsMissedNoMore(asOf: response.clock)
            hasNoVote(asOf: response.commitIndex)
        }
        guard state.topology != nil else { return }
        settled.learn(response.settledEpoch)
        sweptEverywhere = max(sweptEverywhere, response.sweptFlush)
        finishSpreading(response, at: now, &effects)
        var next = lease
        next.settled = servableEpoch
        if response.milliseconds > 0 {
            let start = Instant(nanoseconds: response.clock)
            let length = min(response.milliseconds, settings.leaseMilliseconds)
            let end = start.advanced(
                by: .microseconds(length * (1_000 - settings.driftPerMille)))
            if now < lease.end {
                next.end = max(lease.end, end)
            } else {
                promise(until: end, response, at: now)
            }
        }
        if next != lease {
            lease = next
            effects.append(.leaseChanged(next))
            continueDelivery(at: now, &effects)
        }
        redeemLease(at: now, &effects)
    }

    /// Notes a lease for a node that had none.
    ///
    /// Flushes of prefixes are done when all who may serve know them, and no table tells of them:
    /// so this node has to learn first what was flushed meanwhile.
    private mutating func promise(
        until end: Instant, _ response: LeaseResponse, at now: Instant
    ) {
        if let promisedLease, now < promisedLease.end {
            self.promisedLease?.end = max(promisedLease.end, end)
            return
        }
        // A leader of a former release knows of no flush. Who has just started has nothing that
        // could be older than one.
        let index = response.latestFlush ?? (hasServed ? response.commitIndex : 0)
        promisedLease = PromisedLease(end: end, index: index)
    }

    /// Begins a lease that was promised, once this node knows all flushes from before it.
    mutating func redeemLease(at now: Instant, _ effects: inout [Effect]) {
        guard var promise = promisedLease else { return }
        promisedLease = nil
        guard now < promise.end else { return }
        if promise.flush == nil, appliedIndex >= promise.index {
            promise.flush = state.flushes.newest
        }
        guard let flush = promise.flush, knownFlush >= flush else {
            promisedLease = promise
            return
        }
        hasServed = true
        lease.end = promise.end
        effects.append(.leaseChanged(lease))
        // A lease is for who knows the newest table.
        endHistory(&effects)
        effects.append(.happened(.leaseHeld(true)))
        continueDelivery(at: now, &effects)
    }

    /// Says so when a lease has run out; the loops see that by themselves.
    mutating func expireLease(at now: Instant, _ effects: inout [Effect]) {
        guard lease.end.nanoseconds > 0, now >= lease.end else { return }
        lease.end = Instant(nanoseconds: 0)
        leaselessSince = now
        effects.append(.leaseChanged(lease))
        effects.append(.happened(.leaseHeld(false)))
    }

    // MARK: The leader

    mutating func receive(
        _ request: LeaseRequest, from sender: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard leaderState != nil, tickets.count < settings.requestLimit else { return }
        let isNamed =
            state.topology?.members.contains {
                $0.id == sender && $0.incarnation == request.life
            } ?? false || removedMembers.contains { $0.id == sender && $0.life == request.life }
        leaderState?.note(request, from: sender, isNamed: isNamed, at: now)
        settled.learn(request.settledEpoch)
        let isPatient = mayWait(sender, request, at: now)
        let ticket = addTicket(.lease(from: sender, request))
        stepRaft(.read(ticket: ticket, isPatient: isPatient), at: now, &effects)
    }

    /// Returns true if an answer may wait for the next heartbeat: the asker's lease lasts, and
    /// there is no news that somebody could be waiting for.
    ///
    /// A third of what an idle leader said were rounds begun for the sake of such answers.
    private func mayWait(_ asker: NodeID, _ request: LeaseRequest, at now: Instant) -> Bool {
        guard let leaderState, let epoch = state.topology?.epoch, settled.epoch == epoch,
            request.settledEpoch == epoch, request.installedEpoch == epoch,
            leaderState.spreadEpoch(epoch, at: now) == epoch, let entry = leaderState.entry(asker),
            entry.toldEpoch == epoch
        else { return false }
        let flush = state.flushes.latest
        guard
            min(request.knownFlush, leaderState.spreadFlush(flush, at: now), entry.toldFlush)
                >= flush
        else { return false }
        let half: Duration = .milliseconds(settings.leaseMilliseconds / 2)
        return now.advanced(by: half) < leaderState.end(of: asker)
    }

    /// A quorum has confirmed that this server leads: the one who asked gets its answer.
    mutating func answer(
        _ request: LeaseRequest, from asker: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard leaderState != nil, let topology = state.topology else { return }
        settleEpochs(at: now)
        let knowsFlushes =
            leaderState?.isUpToDate(
                request.knownFlush, latest: state.flushes.latest,
                patience: .milliseconds(settings.flushPatienceMilliseconds), at: now) ?? false
        let isGranted = knowsFlushes && mayHaveLease(asker, request, topology)
        if isGranted {
            leaderState?.grant(asker, until: now.advanced(by: settings.leaseOfLeader), at: now)
        }
        let spreadEpoch = leaderState?.spreadEpoch(topology.epoch, at: now) ?? 0
        let spreadFlush = leaderState?.spreadFlush(state.flushes.newest, at: now) ?? 0
        leaderState?.tell(asker, spreadEpoch: spreadEpoch, spreadFlush: spreadFlush)
        let response = LeaseResponse(
            clock: request.clock, life: request.life,
            milliseconds: isGranted ? settings.leaseMilliseconds : 0,
            settledEpoch: settled.epoch,
            spreadEpoch: spreadEpoch,
            isNoVoter: !knownVoters.contains(asker) && !raft.configuration.voters.contains(asker),
            commitIndex: raft.commitIndex, spreadFlush: spreadFlush,
            sweptFlush: leaderState?.sweptFlush(state.flushes.newest, of: topology) ?? 0,
            latestFlush: state.flushes.newest)
        guard asker != id else { return receive(response, at: now, &effects) }
        send(.leaseResponse(response), to: asker, &effects)
    }

    /// A lease goes to the life that the state names, at the newest table, and to nobody whom this
    /// leader holds for dead.
    private func mayHaveLease(
        _ asker: NodeID, _ request: LeaseRequest, _ topology: Topology
    ) -> Bool {
        guard let index = topology.memberIndex(of: asker),
            topology.members[index].incarnation == request.life,
            request.installedEpoch == topology.epoch,
            leaderState?.pendingRemovals.contains(where: {
                $0.id == asker && $0.life == request.life
            }) == false
        else { return false }
        return asker == id || swim.member(asker)?.status.isLive != false
    }

    /// Finds out how far changes of owners are settled; answers leases that waited for it.
    mutating func settleEpochs(at now: Instant) {
        guard let leaderState else { return }
        settled.settle { leaderState.mayServePast($0, $1, at: now) }
    }
}

/// A lease that a node may not use yet.
struct PromisedLease: Sendable {
    var end: Instant
    /// The log has to be applied up to here first.
    let index: UInt64
    /// Then the shards have to know the flushes up to this number; nil before that.
    var flush: UInt64?
}
