// Serve leases. A node asks the leader for a lease every 400 ms. The leader answers once a quorum
// has confirmed its leadership in a heartbeat round that started after the request arrived. Only
// urgent requests trigger an extra round.
//
// The node times the lease from sending its request, and the leader from sending its answer. Both
// allow for clock drift, so the lease always expires first on the node. A new leader does not know
// which leases its predecessor granted. They were all confirmed before the election, so it assumes
// that every node holds a full lease that starts at the election.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    // MARK: The node

    mutating func askForLeaseIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= askAt else { return }
        askAt = now.advanced(by: settings.leaseAsk)
        // A node that is barred from voting asks even without a routing table, so that the leader
        // can confirm that the node is not a voter.
        let leader = raft.leader ?? restart.previousLeader
        guard state.topology != nil || identity.isVoteVoid, let leader else { return }
        // Ask more often while waiting for permission to serve newly gained arcs. The interval
        // grows with the cluster's size, to limit the load on the leader.
        if let topology = state.topology, settled.epoch < installedEpoch {
            let hurry = settings.unsettledAskMilliseconds * max(4, topology.members.count) / 4
            // Clients wait for an early removal to be settled, and have little time left.
            let pause = awaitsConfirmation ? hurry / 4 : hurry
            askAt = now.advanced(by: .milliseconds(min(pause, settings.leaseAskMilliseconds)))
        }
        // Cap `sweptFlush` at `knownFlush`, because shards may remove flushed items before their
        // copies are invalidated. Otherwise the cluster could drop the flush too early, and this
        // node would appear to have missed it.
        var request = LeaseRequest(
            clock: now.nanoseconds, bootID: identity.bootID, installedEpoch: installedEpoch,
            settledEpoch: settled.epoch, mayVote: hasDisk && !identity.isVoteVoid,
            knownFlush: flushing.known, sweptFlush: min(flushing.swept, flushing.known),
            willVote: hasDisk && identity.isVoteVoid, restampedEpoch: handOffs.restampedEpoch)
        restart.report(in: &request, at: now)
        (request.testimony, request.isNew) = (failover.testimony, identity.isNew)
        (request.passedProbe, request.loading) = (disk.passedProbe, loading)
        guard leader != id else { return receive(request, from: id, at: now, &effects) }
        send(.leaseRequest(request), to: leader, &effects)
    }

    /// Asks for the lease now if that would be due before the next heartbeat.
    ///
    /// This saves a wakeup on both nodes. The answer needs the next heartbeat round in any case.
    mutating func askForLeaseWithHeartbeat(at now: Instant, _ effects: inout [Effect]) {
        let next = now.advanced(by: .milliseconds(settings.raft.heartbeatMilliseconds))
        // A node in a hurry would answer every heartbeat, and each request causes more heartbeats.
        let isInHurry =
            settled.epoch < installedEpoch || restart.stage != .serving || !spreading.isEmpty
        guard askAt < next, !isInHurry else { return }
        askAt = now
        askForLeaseIfDue(at: now, &effects)
        // Four heartbeats take slightly longer than the interval, so let the fourth arrive first.
        askAt = askAt.advanced(by: .milliseconds(10))
    }

    /// The latest epoch whose newly assigned arcs this node may serve.
    ///
    /// Up to this epoch, the previous owners have stopped serving, and this node's shards issue
    /// higher item versions than those owners did.
    var servableEpoch: UInt64 { min(settled.epoch, installedEpoch) }

    /// Records that a newer table or flush is installed, and tells the leader at once.
    mutating func installed(
        _ epoch: UInt64, _ flush: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        guard epoch > installedEpoch || flush > flushing.known else { return }
        installedEpoch = max(installedEpoch, epoch)
        flushing.known = max(flushing.known, flush)
        obeyWitnesses(at: now, &effects)
        continueReopening(&effects)
        if servableEpoch != lease.settled {
            lease.settled = servableEpoch
            effects.append(.leaseChanged(usableLease))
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
        guard restart.stage != .stopped else { return }
        guard !response.isForgotten else { return effects.append(.stop(.forgotten)) }
        restart.note(response, from: raft.leader)
        if hasDisk, raft.role != .leader, disk.beginProbe(answering: response.diskQuestion) {
            effects.append(.probeDisk)
        }
        if response.isNoVoter {
            confirmDemotion(asOf: response.clock)
            hasNoVote(asOf: response.commitIndex)
        }
        guard state.topology != nil else { return }
        ownAddress.commitIndex = ownAddress.commitIndex ?? response.commitIndex
        continueReopening(&effects)
        settled.learn(response.settledEpoch)
        flushing.sweptEverywhere = max(flushing.sweptEverywhere, response.sweptFlush)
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
            effects.append(.leaseChanged(usableLease))
            continueDelivery(at: now, &effects)
        }
        redeemLease(at: now, &effects)
    }

    /// Records a newly granted lease, which takes effect once this node knows all earlier flushes.
    ///
    /// Prefix flushes are not in the routing table, and they complete without waiting for nodes
    /// that have no lease. So this node may have missed some.
    private mutating func promise(
        until end: Instant, _ response: LeaseResponse, at now: Instant
    ) {
        if let promisedLease, now < promisedLease.end {
            self.promisedLease?.end = max(promisedLease.end, end)
            return
        }
        promisedLease = PromisedLease(end: end, index: response.latestFlush)
    }

    /// Activates a lease that was granted earlier, once this node knows all preceding flushes.
    mutating func redeemLease(at now: Instant, _ effects: inout [Effect]) {
        guard var promise = promisedLease else { return }
        promisedLease = nil
        guard now < promise.end else { return }
        if promise.flush == nil, appliedIndex >= promise.index {
            promise.flush = state.flushes.newest
        }
        guard let flush = promise.flush, flushing.known >= flush else {
            promisedLease = promise
            return
        }
        lease.end = promise.end
        effects.append(.leaseChanged(usableLease))
        // Only a node with the latest table gets a lease, so this node has caught up.
        endHistory(&effects)
        effects.append(.happened(.leaseHeld(true)))
        beginServing(at: now, &effects)
        continueDelivery(at: now, &effects)
    }

    /// Reports that the lease has expired.
    ///
    /// The event loops do not depend on this report, because they check the expiry time themselves.
    mutating func expireLease(at now: Instant, _ effects: inout [Effect]) {
        guard lease.end.nanoseconds > 0, now >= lease.end else { return }
        lease.end = Instant(nanoseconds: 0)
        leaselessSince = now
        effects.append(.leaseChanged(usableLease))
        effects.append(.happened(.leaseHeld(false)))
    }

    // MARK: The leader

    mutating func receive(
        _ request: LeaseRequest, from sender: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        // All members may ask at the same heartbeat. Near members leave a part of the limit to the
        // nodes whose keys depend on a lease.
        let spare = isNearLearner(sender) ? settings.requestLimit * 7 / 8 : settings.requestLimit
        let limit = (state.topology?.members.count ?? 0) + spare
        guard leaderState != nil, tickets.count < limit else { return }
        let isNamed =
            state.topology?.members.contains {
                $0.id == sender && $0.bootID == request.bootID
            } ?? false || removedMembers.contains { $0.id == sender && $0.bootID == request.bootID }
        leaderState?.note(request, from: sender, isNamed: isNamed, at: now)
        settled.learn(request.settledEpoch)
        leaderState?.restarts.note(request, from: sender, state.topology, at: now)
        failover.note(request.testimony, of: sender, at: now)
        let isPatient = mayWait(sender, request, at: now)
        let ticket = addTicket(.lease(from: sender, request))
        stepRaft(.read(ticket: ticket, isPatient: isPatient), at: now, &effects)
        if !isPatient { stepRaft(.hurry(learner: sender), at: now, &effects) }
        guard request.predecessor != 0 && !isNamed || request.testimony?.accused.isEmpty == false
        else { return }
        leaderState?.nextLook = now
        govern(at: now, &effects)
    }

    /// Returns true if the answer to a lease request can wait for the next regular heartbeat.
    ///
    /// It can wait if the node's lease is not about to expire and the leader has nothing new to
    /// report. Extra heartbeats for such answers would be a third of an idle leader's traffic.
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
            latestFlush: state.flushes.newest,
            isRestartNoted: request.restart == .preparing && !isGoverning
                && areFlushesQuick(topology, at: now), diskQuestion: diskQuestion(at: now),
            isForgotten: !request.isNew && asker != id && isForgotten(asker))
        guard asker != id else { return receive(response, at: now, &effects) }
        send(.leaseResponse(response), to: asker, &effects)
    }

    /// Returns false while a flush would have to wait for a lease to expire.
    ///
    /// That is so after an election, and after a member has gone. A restart in place must not begin
    /// then, because it would hold all its clients for that flush and then close the flush's own.
    private func areFlushesQuick(_ topology: Topology, at now: Instant) -> Bool {
        guard let leaderState, now >= leaderState.earlierLeasesEnd else { return false }
        return leaderState.entries.allSatisfy { holder in
            let isAlive = holder.id == id || swim.member(holder.id)?.status == .alive
            return now >= holder.end || isAlive && topology.memberIndex(of: holder.id) != nil
        }
    }

    /// Returns true if the requesting process is in the latest routing table, has installed that
    /// table, and is not considered dead.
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

    /// Advances the epoch up to which all previous owners have stopped serving their lost arcs.
    mutating func settleEpochs(at now: Instant) {
        guard let leaderState, let witnesses = state.topology?.witnesses else { return }
        settled.settle { [failover] node, epoch in
            leaderState.mayServePast(node, epoch, at: now)
                && !failover.hasStopped(node, before: epoch, witnesses)
        }
    }
}

/// A granted lease that the node may not use yet.
struct PromisedLease: Sendable {
    var end: Instant
    /// The log index that this node must apply before it uses the lease.
    let index: UInt64
    /// The latest flush that the shards must know before the lease is used; nil until the log is
    /// applied up to `index`.
    var flush: UInt64?
}
