// Membership in the control plane: starting, founding, and the interface to SWIM.

public import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    // MARK: Starting

    /// Founds or joins a cluster, or rejoins the one recorded on disk.
    mutating func begin(at now: Instant, _ effects: inout [Effect]) {
        // A successor contacts the leader first, which admits only members that it knows.
        let (known, leader) = (knownAddresses, restart.previousLeader.flatMap { address(of: $0) })
        let first = leader.map { [$0] } ?? []
        switch start {
        case .found(let ring):
            if identity.cluster == 0 { return found(ring, at: now, &effects) }
            stepSWIM(.join(first + known), at: now, &effects)
        case .join(let seeds), .expect(_, let seeds, _):
            stepSWIM(.join(first + seeds + known), at: now, &effects)
        }
    }

    private var knownAddresses: [SWIMInstance.Address] {
        storedMembers.filter { $0.id != id }.map { SWIMInstance.Address($0.peer.text) }
    }

    /// The members in the snapshot and in the later, possibly uncommitted entries.
    public var storedMembers: [Member] {
        var members = state.topology?.members ?? []
        for index in raft.firstIndex..<raft.lastIndex + 1 {
            guard case .command(let bytes)? = raft.entry(at: index)?.payload,
                let member = (try? Command(protobuf: bytes))?.newcomer
            else { continue }
            members.removeAll { $0.id == member.id }
            members.append(member)
        }
        return members
    }

    /// Founds a cluster alone; others join it.
    mutating func found(
        _ ring: RingSettings, at now: Instant, _ effects: inout [Effect]
    ) {
        // New clusters get an even ID. An odd ID marks a cluster founded by an older release, which
        // uses its epoch in place of ``Topology/clientListNumber``.
        let cluster = max(2, random.next() & ~1)
        var founder = member
        founder.bootID = identity.bootID
        guard let state = try? CoordinatorState(founding: cluster, founder, ring) else { return }
        let persisted = RaftInstance.PersistedState.founding(
            voters: [id], data: state.protobuf)
        // A founder may vote even without a disk, which is safe while it is the only voter.
        var raftSettings = settings.raft
        raftSettings.mayVote = true
        guard
            let server = try? RaftInstance(
                id: id, state: persisted, settings: raftSettings, seed: random.next(), at: now)
        else { return }
        self.state = state
        raft = server
        appliedIndex = persisted.snapshot.index
        knownVoters = [id]
        identity.cluster = cluster
        identity.isVoteVoid = false
        if hasDisk {
            foundingSteps.unannounced = cluster
            writesInFlight += 1
            disk.writeBegan = now
            effects.append(
                .persist(
                    RaftInstance.Persistence(
                        hardState: persisted.hardState, snapshot: persisted.snapshot,
                        resetsLog: true)))
        }
        // Write the identity after the state; ``recalled(_:_:_:)`` handles a crash in between.
        effects.append(.remember(identity))
        if !hasDisk { stepSWIM(.founded(cluster: cluster), at: now, &effects) }
        effects.append(.happened(.founded(cluster: cluster)))
        if let topology = state.topology {
            settled.begin(at: topology)
            // A new cluster has no previous owners to wait for, so the founder may serve at once.
            settled.learn(topology.epoch)
            effects.append(.install(update(to: topology)))
        }
    }

    /// Announces a newly founded cluster once it is on disk.
    ///
    /// If this node crashed before that, nodes that had joined would belong to a cluster that is
    /// gone.
    mutating func announceFounding(at now: Instant, _ effects: inout [Effect]) {
        guard writesInFlight == 0, let cluster = foundingSteps.unannounced else { return }
        foundingSteps.unannounced = nil
        stepSWIM(.founded(cluster: cluster), at: now, &effects)
    }

    /// Repairs the identity of a founder that crashed before storing the cluster's ID in it.
    static func recalled(
        _ identity: Identity, _ state: CoordinatorState, _ disk: RaftInstance.PersistedState
    ) -> Identity {
        guard identity.cluster == 0, disk.snapshot.configuration.voters == [identity.id] else {
            return identity
        }
        var recalled = identity
        recalled.cluster = state.cluster
        recalled.isVoteVoid = false
        return recalled
    }

    /// Founds the cluster once the expected nodes have been up for a while, if this node has the
    /// lowest ID among them.
    ///
    /// The delay matters if more nodes start than expected: some may have just founded a cluster,
    /// and this node must learn of it first.
    mutating func foundIfExpected(at now: Instant, _ effects: inout [Effect]) {
        guard case .expect(let count, _, let ring) = start, identity.cluster == 0,
            swim.cluster == 0
        else { return }
        guard Founding.isDue(at: id, expecting: count, members: swim.members) else {
            foundingSteps.completeSince = nil
            return
        }
        let since = foundingSteps.completeSince ?? now
        foundingSteps.completeSince = since
        let news: Duration = .milliseconds(settings.newsMilliseconds)
        guard now >= since.advanced(by: news) else { return }
        found(ring, at: now, &effects)
        guard let topology = state.topology else { return }
        founding = Founding(
            expecting: count, until: now.advanced(by: .milliseconds(settings.foundingMilliseconds)))
        founding?.record(topology)
    }

    // MARK: SWIM

    mutating func stepSWIM(
        _ input: SWIMInstance.Input, at now: Instant, _ effects: inout [Effect]
    ) {
        var swimEffects: [SWIMInstance.Effect] = []
        swim.step(input, at: now, effects: &swimEffects)
        learnCluster(&effects)
        for effect in swimEffects {
            // If this node was removed long ago and another now uses its name, stop this node
            // instead of the other one.
            if case .send(let message, let address) = effect, case .nameTaken = message.body,
                isReplaced(at: now)
            {
                return effects.append(.stop(.nameTaken(by: address)))
            }
            carryOut(effect, &effects)
        }
    }

    /// Returns true once this node has had no lease for so long that it must have been removed.
    private func isReplaced(at now: Instant) -> Bool {
        let patience: Duration = .milliseconds(2 * settings.leaselessMilliseconds)
        return state.topology != nil && now >= lease.end
            && now >= leaselessSince.advanced(by: patience)
    }

    /// Drops the lease if others have declared this process dead.
    ///
    /// Other nodes may already serve its keys. The local clock cannot be trusted to show that,
    /// because it stops while a virtual machine is paused.
    private mutating func dropLeaseIfDeclaredDead(
        in message: SWIMInstance.Message, at now: Instant, _ effects: inout [Effect]
    ) {
        // Ignore messages from other clusters. A cluster that saw this node before it joined this
        // one may keep declaring it dead.
        guard message.cluster == identity.cluster else { return }
        let isDeclaredDead = message.updates.contains {
            $0.id == id && $0.bootID == identity.bootID && $0.status == .dead
                && $0.incarnation >= swim.myself.incarnation
        }
        guard isDeclaredDead else { return }
        promisedLease = nil
        guard now < lease.end else { return }
        lease.end = now
        expireLease(at: now, &effects)
        askAt = now
    }

    private mutating func learnCluster(_ effects: inout [Effect]) {
        guard identity.cluster == 0, swim.cluster != 0 else { return }
        identity.cluster = swim.cluster
        effects.append(.remember(storedIdentity))
        effects.append(.happened(.clusterLearnt(identity.cluster)))
    }

    private mutating func carryOut(
        _ effect: SWIMInstance.Effect, _ effects: inout [Effect]
    ) {
        switch effect {
        case .send(let message, let address):
            effects.append(.sendDatagram(self.message(.swim(message)), to: address))
        case .sendStream(let message, let address):
            effects.append(.sendStream(self.message(.swim(message)), to: address))
        case .memberChanged(let member):
            noteMember(member, &effects)
            if state.forgotten.contains(member.id) { forgetDead(member.id) }
            if member.status == .suspect || member.status == .dead {
                forgetLostNearMember(member.id, bootID: member.bootID)
            }
        case .memberForgotten(let id): reportedMembers[id] = nil
        case .datagramsBlocked(let member, let isBlocked):
            effects.append(
                .happened(
                    .datagramsBlocked(
                        name: member.metadata.name, member.metadata.peer, isBlocked)))
        case .deaf(let isDeaf): effects.append(.happened(.deaf(isDeaf)))
        case .incarnationRaised(let incarnation):
            identity.incarnation = incarnation + 1
            effects.append(.remember(storedIdentity))
        case .removalsFrozen(let isFrozen):
            effects.append(.happened(.removalsFrozen(isFrozen)))
        case .nameTaken(let address): effects.append(.stop(.nameTaken(by: address)))
        case .leaveFinished: effects.append(.left)
        }
    }

    /// Removes a member from gossip after `kiln forget`.
    ///
    /// A member that is still only suspected is forgotten when it is declared dead.
    mutating func forgetDead(_ node: NodeID) {
        if swim.member(node)?.status.isLive == false { removeFromGossip(node) }
    }

    /// Returns true if only a node that has never been a member may join under this name.
    ///
    /// A node of 0.5.0 cannot say whether it has been one, and is admitted.
    func isForgotten(_ node: NodeID) -> Bool {
        state.forgotten.contains(node)
            && swim.member(node)?.metadata.protocolVersion ?? .max >= Identity.protocolVersion
    }

    /// Stores that this node has become a member, so that `kiln forget` bans its data directory.
    mutating func recordAdmission(_ effects: inout [Effect]) {
        guard identity.isNew, state.topology?.lists(id, bootID: identity.bootID) == true else {
            return
        }
        identity.isNew = false
        effects.append(.remember(storedIdentity))
    }

    mutating func removeFromGossip(_ node: NodeID) {
        var changes: [SWIMInstance.Effect] = []
        swim.forget(node, effects: &changes)
        for case .memberForgotten(let id) in changes { reportedMembers[id] = nil }
    }

    private mutating func noteMember(
        _ member: SWIMInstance.Member, _ effects: inout [Effect]
    ) {
        leaderState?.nextLook = Instant(nanoseconds: .min)
        effects.append(.suspicionChanged(member.id, isSuspect: member.isAvoided))
        // Emit no event if the member only refuted a suspicion or updated its metadata.
        let told = ToldMember(status: member.status, bootID: member.bootID)
        guard reportedMembers.updateValue(told, forKey: member.id) != told else { return }
        effects.append(
            .happened(.memberChanged(name: member.metadata.name, member.status)))
        if member.status == .alive, isTooOld(member) {
            effects.append(.happened(.releaseRefused(name: member.metadata.name)))
        }
    }

    // MARK: Messages

    mutating func receive(
        _ message: Message, from address: SWIMInstance.Address, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard message.receiver == nil || message.receiver == id else { return }
        if case .swim(let inner) = message.body {
            // Skip the cluster ID check below, because SWIM checks the sender's cluster itself.
            guard inner.sender == message.sender else { return }
            dropLeaseIfDeclaredDead(in: inner, at: now, &effects)
            return stepSWIM(.received(inner, from: address), at: now, &effects)
        }
        guard message.cluster == identity.cluster, message.cluster != 0, message.sender != id
        else { return }
        let hearing = leaderState?.hear(
            message.sender, bootID: message.bootID, learners: raft.configuration.learners, at: now)
        if hearing == .restarted { stepRaft(.restarted(message.sender), at: now, &effects) }
        switch message.body {
        case .swim, .clients, .restartOrder: break
        case .raft(let inner):
            if identity.isVoteVoid, case .timeoutNow = inner.body { return }
            if hearing == .outdated, case .appendResponse = inner.body { return }
            if decidesNothing, case .proposal(let request, _) = inner.body {
                let answer = RaftInstance.Message(
                    term: raft.term, body: .proposalResponse(request, .rejected(.busy)))
                return send(.raft(answer), to: message.sender, &effects)
            }
            extendHistory(by: inner)
            stepRaft(.received(inner, from: message.sender), at: now, &effects)
            guard case .heartbeat = inner.body else { return }
            askForLeaseWithHeartbeat(at: now, &effects)
            askWitnessesIfDue(withHeartbeat: true, at: now, &effects)
        case .witnessRequest(let request):
            answer(
                request, from: message.sender, bootID: message.bootID, to: address, at: now,
                &effects)
        case .witnessAnswer(let answer): receive(answer, from: message.sender, at: now, &effects)
        case .leaseRequest(let request):
            guard request.bootID == message.bootID else { return }
            receive(request, from: message.sender, at: now, &effects)
        case .leaseResponse(let response): receive(response, at: now, &effects)
        case .rangeReport(let report):
            guard report.bootID == message.bootID else { return }
            ranges.note(report, from: message.sender, at: now)
        case .handOffReport(let report):
            receive(report, from: message.sender, bootID: message.bootID, at: now, &effects)
        case .heatReport(let report):
            guard report.bootID == message.bootID else { return }
            heat.note(report, from: message.sender, at: now)
        case .lockRenewal(let renewal):
            guard renewal.bootID == message.bootID else { return }
            receive(renewal, from: message.sender, at: now, &effects)
        case .lockVerdict(let verdict): receive(verdict, at: now, &effects)
        }
    }
}
