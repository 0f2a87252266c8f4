// Membership inside the control plane: starting, founding, what SWIM says and what it is told.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    // MARK: Starting

    /// Founds, joins, or goes on in the cluster that the disk holds.
    mutating func begin(at now: Instant, _ effects: inout [Effect]) {
        let known = knownAddresses
        switch start {
        case .found(let ring):
            if identity.cluster == 0 { return found(ring, at: now, &effects) }
            stepSWIM(.join(known), at: now, &effects)
        case .join(let seeds), .expect(_, let seeds, _):
            stepSWIM(.join(seeds + known), at: now, &effects)
        }
    }

    /// The addresses of the members that the disk knows: by its snapshot, and by the entries behind
    /// it, which nobody has said to be committed yet.
    private var knownAddresses: [SWIMInstance.Address] {
        var members = state.topology?.members ?? []
        for index in raft.firstIndex..<raft.lastIndex + 1 {
            guard case .command(let bytes)? = raft.entry(at: index)?.payload,
                let member = (try? Command(protobuf: bytes))?.newcomer
            else { continue }
            members.removeAll { $0.id == member.id }
            members.append(member)
        }
        return members.filter { $0.id != id }.map { SWIMInstance.Address($0.peer.text) }
    }

    /// Founds a cluster alone; others join it.
    mutating func found(
        _ ring: RingSettings, at now: Instant, _ effects: inout [Effect]
    ) {
        // Even, as its list of nodes has a number of its own (``Topology/clientListNumber``).
        let cluster = max(2, random.next() & ~1)
        var founder = member
        founder.incarnation = identity.life
        guard let state = try? CoordinatorState(founding: cluster, founder, ring) else { return }
        let persisted = RaftInstance.PersistedState.founding(
            voters: [id], data: state.protobuf)
        // A founder votes without a disk, too: it is the only one, and if it stops there is nobody
        // whom it could mislead.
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
            unannounced = cluster
            writesUnderWay += 1
            writeBegan = now
            effects.append(
                .persist(
                    RaftInstance.Persistence(
                        hardState: persisted.hardState, snapshot: persisted.snapshot,
                        resetsLog: true)))
        }
        // Behind the state: who ended between the two is found by that (``recalled(_:_:_:)``).
        effects.append(.remember(identity))
        if !hasDisk { stepSWIM(.founded(cluster: cluster), at: now, &effects) }
        effects.append(.happened(.founded(cluster: cluster)))
        if let topology = state.topology {
            settled.begin(at: topology)
            // Nobody has ever served anything of a cluster that did not exist.
            settled.learn(topology.epoch)
            effects.append(.install(TableNews(topology, flushes: knownFlushes)))
        }
    }

    /// Tells others of the cluster that this node has founded, once it is on disk: who had joined
    /// it before would belong to one that is gone if the node ended now.
    mutating func announceFounding(at now: Instant, _ effects: inout [Effect]) {
        guard writesUnderWay == 0, let cluster = unannounced else { return }
        unannounced = nil
        stepSWIM(.founded(cluster: cluster), at: now, &effects)
    }

    /// Restores the identity of a node that has founded a cluster, and ended before that was noted
    /// beside its name.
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

    /// Of the nodes that expect each other, the one with the lowest number founds the cluster once
    /// it has seen as many as there should be for a while; the others join it.
    ///
    /// Where more are started than are expected, some of them may have founded one a moment ago:
    /// that has to be heard first.
    mutating func foundIfExpected(at now: Instant, _ effects: inout [Effect]) {
        guard case .expect(let count, _, let ring) = start, identity.cluster == 0,
            swim.cluster == 0
        else { return }
        guard Founding.isDue(at: id, expecting: count, members: swim.members) else {
            completeSince = nil
            return
        }
        let since = completeSince ?? now
        completeSince = since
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
            // A node that was removed long ago does not drive away the process that took its place.
            if case .send(let message, let address) = effect, case .nameTaken = message.body,
                isReplaced(at: now)
            {
                return effects.append(.stop(.nameTaken(by: address)))
            }
            carryOut(effect, &effects)
        }
    }

    /// Returns true once this node has served nothing for longer than others leave it in the table.
    private func isReplaced(at now: Instant) -> Bool {
        let patience: Duration = .milliseconds(2 * settings.leaselessMilliseconds)
        return state.topology != nil && now >= lease.end
            && now >= leaselessSince.advanced(by: patience)
    }

    /// Others have declared this life dead: they may serve its keys by now, whatever its clock says
    /// of the lease; that of a paused virtual machine stands still.
    private mutating func heedObituary(
        in message: SWIMInstance.Message, at now: Instant, _ effects: inout [Effect]
    ) {
        // Another cluster may have heard of this node before it chose, and buries it ever again.
        guard message.cluster == identity.cluster else { return }
        let isDeclaredDead = message.updates.contains {
            $0.id == id && $0.life == identity.life && $0.status == .dead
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
            if forgotten.contains(member.id) { forgetDead(member.id) }
        case .memberForgotten(let id): toldMembers[id] = nil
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

    /// Somebody told the cluster to forget a member: nobody speaks of it any more.
    ///
    /// One that is still suspected is forgotten when it is declared dead.
    mutating func forget(_ node: NodeID) {
        forgetDead(node)
        guard !forgotten.contains(node) else { return }
        if forgotten.count >= settings.requestLimit { forgotten.removeFirst() }
        forgotten.append(node)
    }

    private mutating func forgetDead(_ node: NodeID) {
        var changes: [SWIMInstance.Effect] = []
        swim.forget(node, effects: &changes)
        for case .memberForgotten(let id) in changes { toldMembers[id] = nil }
    }

    private mutating func noteMember(
        _ member: SWIMInstance.Member, _ effects: inout [Effect]
    ) {
        leaderState?.nextLook = Instant(nanoseconds: .min)
        effects.append(.suspicionChanged(member.id, isSuspect: member.isAvoided))
        // A member that refutes, or tells new facts of itself, is what it was.
        let told = ToldMember(status: member.status, life: member.life)
        guard toldMembers.updateValue(told, forKey: member.id) != told else { return }
        effects.append(
            .happened(.memberChanged(name: member.metadata.name, member.status)))
    }

    // MARK: Messages

    mutating func receive(
        _ message: Message, from address: SWIMInstance.Address, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard message.receiver == nil || message.receiver == id else { return }
        if case .swim(let inner) = message.body {
            // SWIM has its own rules for strangers.
            guard inner.sender == message.sender else { return }
            heedObituary(in: inner, at: now, &effects)
            return stepSWIM(.received(inner, from: address), at: now, &effects)
        }
        guard message.cluster == identity.cluster, message.cluster != 0, message.sender != id
        else { return }
        let hearing = leaderState?.hear(
            message.sender, life: message.life, learners: raft.configuration.learners, at: now)
        if hearing == .restarted { stepRaft(.restarted(message.sender), at: now, &effects) }
        switch message.body {
        case .swim: break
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
        case .leaseRequest(let request):
            guard request.life == message.life else { return }
            receive(request, from: message.sender, at: now, &effects)
        case .leaseResponse(let response): receive(response, at: now, &effects)
        case .rangeReport(let report):
            guard report.life == message.life else { return }
            ranges.note(report, from: message.sender, at: now)
        case .handOffReport(let report):
            receive(report, from: message.sender, life: message.life, at: now, &effects)
        case .heatReport(let report):
            guard report.life == message.life else { return }
            heat.note(report, from: message.sender, at: now)
        case .lockRenewal(let renewal):
            guard renewal.life == message.life else { return }
            receive(renewal, from: message.sender, at: now, &effects)
        case .lockVerdict(let verdict): receive(verdict, at: now, &effects)
        }
    }
}
