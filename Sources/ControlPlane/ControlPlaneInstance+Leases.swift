// Serve leases. A node asks the leader every 400 ms. The leader answers once a quorum has confirmed
// its leadership in a heartbeat round started after the request arrived. Unless the request is
// urgent, that is the next regular round.
//
// The node counts the lease from its request and the leader from its answer, each with a margin for
// clock drift, so the lease always expires first on the node. A new leader does not know its
// predecessor's leases, but was elected after the rounds that confirmed them, so it assumes a full
// lease from its election.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    // MARK: The node

    mutating func askForLeaseIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= askAt else { return }
        askAt = now.advanced(by: settings.leaseAsk)
        // A node that may not vote yet has no table, but it asks anyway, so that the leader can
        // confirm that it is not a voter.
        guard state.topology != nil || identity.isVoteVoid, let leader = raft.leader else { return }
        // Newly gained arcs are unavailable until the ownership change is settled, so ask more
        // often. The interval grows with the cluster, to limit the total rate.
        if let topology = state.topology, settled.epoch < installedEpoch {
            let hurry = settings.unsettledAskMilliseconds * max(4, topology.members.count) / 4
            askAt = now.advanced(by: .milliseconds(min(hurry, settings.leaseAskMilliseconds)))
        }
        // Never report a flush as swept before reporting it as known. Shards may remove its items
        // before the copies are recalled. If the cluster dropped the flush at that point, this node
        // would appear to have missed it.
        let request = LeaseRequest(
            clock: now.nanoseconds, bootID: identity.bootID, installedEpoch: installedEpoch,
            settledEpoch: settled.epoch, mayVote: hasDisk && !identity.isVoteVoid,
            knownFlush: knownFlush, sweptFlush: min(sweptFlush, knownFlush),
            willVote: hasDisk && identity.isVoteVoid)
        guard leader != id else { return receive(request, from: id, at: now, &effects) }
        send(.leaseRequest(request), to: leader, &effects)
    }

    /// The latest ownership epoch whose arcs this node may serve.
    ///
    /// The change is settled, and this node's shards issue versions above those of the previous
    /// owner.
    var servableEpoch: UInt64 { min(settled.epoch, installedEpoch) }

    /// Records that a newer table or flush is installed, and tells the leader at once.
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
        guard response.bootID == identity.bootID, response.clock <= now.nanoseconds else { return }
        if response.isNoVoter {
            confirmDemotion(asOf: response.clock)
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

    /// Records a newly granted lease, which takes effect once this node knows all earlier flushes.
    ///
    /// A prefix flush completes when all lease holders know it, and is not part of any table. So
    /// this node must first learn the flushes that it missed.
    private mutating func promise(
        until end: Instant, _ response: LeaseResponse, at now: Instant
    ) {
        if let promisedLease, now < promisedLease.end {
            self.promisedLease?.end = max(promisedLease.end, end)
            return
        }
        // A leader of an older release reports no flush number. A node that has never served has no
        // stale items, so it need not wait.
        let index = response.latestFlush ?? (hasServed ? response.commitIndex : 0)
        promisedLease = PromisedLease(end: end, index: index)
    }

    /// Activates a promised lease, once this node knows all earlier flushes.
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
        // Only a node with the latest table gets a lease, so this node has caught up.
        endHistory(&effects)
        effects.append(.happened(.leaseHeld(true)))
        continueDelivery(at: now, &effects)
    }

    /// Reports an expired lease; the event loops check the expiry themselves.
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
                $0.id == sender && $0.bootID == request.bootID
            } ?? false || removedMembers.contains { $0.id == sender && $0.bootID == request.bootID }
        leaderState?.note(request, from: sender, isNamed: isNamed, at: now)
        settled.learn(request.settledEpoch)
        let isPatient = mayWait(sender, request, at: now)
        let ticket = addTicket(.lease(from: sender, request))
        stepRaft(.read(ticket: ticket, isPatient: isPatient), at: now, &effects)
    }

    /// Returns true if the answer can wait for the next regular heartbeat.
    ///
    /// It can if the node's lease is not about to expire and there is no pending update. Extra
    /// rounds for such answers made up a third of an idle leader's traffic.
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

    /// Answers a lease request, after a quorum has confirmed that this server is the leader.
    mutating func answer(
        _ request: LeaseRequest, from asker: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard leaderState != nil, let topology = state.topology else { return }
        settleEpochs(at: now)
        let knowsFlushes =
            leaderState?.isUpToDate(
                request.knownFlush, latest: state.flushes.latest,
                patience: .milliseconds(settings.flushTimeoutMilliseconds), at: now) ?? false
        let isGranted = knowsFlushes && mayHaveLease(asker, request, topology)
        if isGranted {
            leaderState?.grant(asker, until: now.advanced(by: settings.leaseOfLeader), at: now)
        }
        let spreadEpoch = leaderState?.spreadEpoch(topology.epoch, at: now) ?? 0
        let spreadFlush = leaderState?.spreadFlush(state.flushes.newest, at: now) ?? 0
        leaderState?.tell(asker, spreadEpoch: spreadEpoch, spreadFlush: spreadFlush)
        let response = LeaseResponse(
            clock: request.clock, bootID: request.bootID,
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

    /// Returns true if the process is in the table, has installed the latest one, and is not
    /// considered dead.
    private func mayHaveLease(
        _ asker: NodeID, _ request: LeaseRequest, _ topology: Topology
    ) -> Bool {
        guard let index = topology.memberIndex(of: asker),
            topology.members[index].bootID == request.bootID,
            request.installedEpoch == topology.epoch,
            leaderState?.pendingRemovals.contains(where: {
                $0.id == asker && $0.bootID == request.bootID
            }) == false
        else { return false }
        return asker == id || swim.member(asker)?.status.isLive != false
    }

    /// Advances the settled epoch.
    mutating func settleEpochs(at now: Instant) {
        guard let leaderState else { return }
        settled.settle { leaderState.mayServePast($0, $1, at: now) }
    }
}

/// A granted lease that the node may not use yet.
struct PromisedLease: Sendable {
    var end: Instant
    /// The log must first be applied up to this index.
    let index: UInt64
    /// The flush number that the shards must then know; nil until the log is applied.
    var flush: UInt64?
}
