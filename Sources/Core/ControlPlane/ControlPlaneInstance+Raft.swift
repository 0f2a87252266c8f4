// Raft in the control plane: ordering its effects, sending its messages and applying its entries.

import Placement
public import Primitives
import Raft
public import SWIM

extension ControlPlaneInstance {
    mutating func stepRaft(
        _ input: RaftInstance.Input, at now: Instant, _ effects: inout [Effect]
    ) {
        switch input {
        case .propose(_, let ticket) where decidesNothing,
            .promoteTwo(_, _, let ticket) where decidesNothing:
            return proposalAnswered(ticket, .rejected(.busy), at: now, &effects)
        // A candidate must not lead before its own vote is on disk. It then asks again.
        case .received(let message, _) where disk.isVotePending:
            if case .voteResponse = message.body { return }
        default: break
        }
        let isDiskIdle = hasDisk && writesInFlight == 0 && queue.isEmpty
        let term = raft.term
        var raftEffects: [RaftInstance.Effect] = []
        raft.step(input, at: now, effects: &raftEffects)
        var confirmed: [RaftInstance.Effect] = []
        for effect in raftEffects {
            switch effect {
            case .sendAtOnce(let message, let peer):
                if !shouldFallSilent(at: now) { sendRaft(message, to: peer, &effects) }
            case .send(let message, let peer) where isDiskIdle && raft.term > term:
                if case .voteRequest = message.body {
                    disk.isVotePending = true
                    sendRaft(message, to: peer, &effects)
                }
                queue.append(effect)
            case .readReady(let ticket, let index)
            where writesInFlight > 0 && mayAnswer(ticket, asOf: index):
                confirmed.append(effect)
            default: queue.append(effect)
            }
        }
        drain(at: now, &effects)
        // Answer confirmed reads without waiting for the disk, so that a slow disk does not delay
        // leases.
        for effect in confirmed { carryOut(effect, at: now, &effects) }
    }

    /// Returns true if a confirmed read may be answered ahead of entries that wait for the disk.
    ///
    /// A lease request may be answered early once all entries of earlier leaders are applied,
    /// because this leader knows its own proposals and which leases conflict with them.
    private func mayAnswer(_ ticket: UInt64, asOf index: RaftInstance.LogIndex) -> Bool {
        if index <= appliedIndex { return true }
        return ticket & Self.renewalTicket == 0 && raft.role == .leader
            && raft.term(at: appliedIndex) == raft.term
    }

    /// Carries out queued effects in order, stopping at the first one that must wait for the disk.
    mutating func drain(at now: Instant, _ effects: inout [Effect]) {
        guard !isCarryingOutEffects else { return }
        isCarryingOutEffects = true
        while writesInFlight == 0, !queue.isEmpty {
            if case .persist(let persistence) = queue[0], hasDisk {
                queue.removeFirst()
                carryOut(.persist(gather(persistence)), at: now, &effects)
                continue
            }
            // Thousands of messages can wait behind one write, so they are removed together.
            let write = queue.dropFirst().firstIndex {
                if case .persist = $0 { true } else { false }
            }
            let ready = Array(queue[..<(write ?? queue.count)])
            queue.removeFirst(ready.count)
            for effect in ready { carryOut(effect, at: now, &effects) }
        }
        while let entries = takeStoredEntries() { carryOut(.apply(entries), at: now, &effects) }
        isCarryingOutEffects = false
        trustLogIfCaughtUp(at: now, &effects)
    }

    /// Merges queued log appends into one write, so that they share a disk sync.
    ///
    /// Other effects queued between the appends are delayed slightly.
    private mutating func gather(
        _ first: RaftInstance.Persistence
    ) -> RaftInstance.Persistence {
        var all = first
        guard all.hasOnlyEntries, !queue.isEmpty else { return all }
        var rest: [RaftInstance.Effect] = []
        for (position, effect) in queue.enumerated() {
            guard case .persist(let next) = effect else {
                rest.append(effect)
                continue
            }
            guard next.hasOnlyEntries,
                next.entries.first?.index == all.entries.last.map({ $0.index + 1 }),
                all.entries.count + next.entries.count <= Self.gatherLimit
            else {
                rest += queue[position...]
                break
            }
            all.entries += next.entries
        }
        queue = rest
        return all
    }

    /// The maximum number of entries per sync.
    private static let gatherLimit = 256

    /// Resumes the effects that waited for a disk write.
    mutating func persisted(at now: Instant, _ effects: inout [Effect]) {
        guard writesInFlight > 0 else { return }
        writesInFlight -= 1
        persistedIndex = writtenIndex
        noteWriteForTrust(at: now)
        let lateness: Duration = .milliseconds(settings.leaseMilliseconds / 4)
        if now >= disk.writeBegan.advanced(by: lateness) { disk.appliesLate = true }
        disk.endWrite(at: now)
        announceFounding(at: now, &effects)
        drain(at: now, &effects)
        if writesInFlight == 0 { disk.appliesLate = false }
    }

    private mutating func carryOut(
        _ effect: RaftInstance.Effect, at now: Instant, _ effects: inout [Effect]
    ) {
        switch effect {
        case .persist(let persistence):
            guard hasDisk else { return }
            writesInFlight += 1
            disk.writeBegan = now
            writtenIndex = persistence.lastIndex(after: writtenIndex)
            effects.append(.persist(persistence))
        case .send(let message, let peer), .sendAtOnce(let message, let peer):
            sendRaft(message, to: peer, &effects)
        case .apply(let entries):
            for entry in entries { apply(entry, at: now, &effects) }
        case .restore(let snapshot): restore(snapshot, at: now, &effects)
        case .takeSnapshot:
            stepRaft(
                .snapshotTaken(index: appliedIndex, data: state.protobuf), at: now, &effects)
        case .proposalAnswered(let ticket, let outcome):
            proposalAnswered(ticket, outcome, at: now, &effects)
        case .readReady(let ticket, _) where ticket & Self.renewalTicket != 0:
            answerRenewal(ticket, isConfirmed: true, at: now, &effects)
        case .readFailed(let ticket, _) where ticket & Self.renewalTicket != 0:
            answerRenewal(ticket, isConfirmed: false, at: now, &effects)
        case .readReady(let ticket, _):
            guard case .lease(let asker, let request) = takeTicket(ticket) else { return }
            answer(request, from: asker, at: now, &effects)
        case .readFailed(let ticket, _): _ = takeTicket(ticket)
        case .statusChanged(let status): statusChanged(status, at: now, &effects)
        }
    }

    private mutating func statusChanged(
        _ status: RaftInstance.Status, at now: Instant, _ effects: inout [Effect]
    ) {
        if status.role == .leader {
            if leaderState == nil {
                leaderState = LeaderState(at: now, earlierLeases: settings.leaseOfLeader)
                leaderState?.inheritedIndex = raft.lastIndex
            }
            if locking.clock?.term != status.term { beginLockClock(in: status.term, at: now) }
        } else {
            leaderState = nil
            locking.clock = nil
            locking.renewals = [:]
            tickets.removeAll { ticket in
                if case .lease = ticket.kind { true } else { false }
            }
        }
        guard status.leader != knownLeader else { return }
        knownLeader = status.leader
        effects.append(.happened(.leaderChanged(status.leader, term: status.term)))
        // Request a lease now, because a new leader needs to hear from every node.
        if status.leader != nil { askAt = now }
    }

    // MARK: Messages

    /// Sends a Raft message, but drops most messages if this server has lost its disk or is barred
    /// from voting.
    private mutating func sendRaft(
        _ message: RaftInstance.Message, to peer: NodeID, _ effects: inout [Effect]
    ) {
        guard isMute || identity.isVoteVoid && !isFitForVoid(message) else {
            return send(.raft(message), to: peer, &effects)
        }
        // Keep sending heartbeats and persisted entries, because learners need to know the leader
        // and its routing table to get leases.
        if decidesNothing, let written = written(message, for: peer) {
            return send(.raft(written), to: peer, &effects)
        }
        // Still tell an outdated leader about the newer term, or it would be ignored forever.
        guard case .heartbeatResponse(round: 0, _) = message.body else { return }
        let bare = RaftInstance.Message(
            term: message.term, body: .heartbeatResponse(round: 0, agreedIndex: 0))
        send(.raft(bare), to: peer, &effects)
    }

    /// Returns the message with only the entries that are on disk; nil if there is nothing to send.
    private func written(_ message: RaftInstance.Message, for peer: NodeID) -> RaftInstance.Message?
    {
        switch message.body {
        case .heartbeat: return message
        case .append(var append):
            append.entries.removeAll { $0.index > persistedIndex }
            let match = raft.followers.first { $0.id == peer }?.match ?? 0
            // An empty append to an up-to-date follower would start an endless exchange.
            guard !append.entries.isEmpty || match < append.previousIndex else { return nil }
            return RaftInstance.Message(term: message.term, body: .append(append))
        default: return nil
        }
    }

    func send(_ body: Message.Body, to peer: NodeID, _ effects: inout [Effect]) {
        guard let address = address(of: peer) else { return }
        effects.append(.sendStream(message(body, to: peer), to: address))
    }

    func message(_ body: Message.Body, to receiver: NodeID? = nil) -> Message {
        Message(
            sender: id, bootID: identity.bootID, cluster: identity.cluster, receiver: receiver,
            body: body)
    }

    /// Returns a node's peer address from gossip, or else from the routing table.
    public func address(of peer: NodeID) -> SWIMInstance.Address? {
        if let known = swim.member(peer) { return known.metadata.peer }
        guard let topology = state.topology, let index = topology.memberIndex(of: peer) else {
            return nil
        }
        return SWIMInstance.Address(topology.members[index].peer.text)
    }

    // MARK: Entries

    private mutating func apply(
        _ entry: RaftInstance.Entry, at now: Instant, _ effects: inout [Effect]
    ) {
        let time = self.time(of: entry, &effects)
        appliedIndex = entry.index
        var outcome = Outcome.unchanged(.outdated)
        switch entry.payload {
        case .noOperation: break
        case .configuration(let configuration):
            if configuration.voters != knownVoters {
                knownVoters = configuration.voters
                effects.append(.happened(.votersChanged(configuration.voters), time))
            }
        case .command(let bytes):
            guard let command = try? Command(protobuf: bytes) else {
                // Skipping an unreadable entry would make this node's state diverge.
                return effects.append(.stop(.unreadableEntry(index: entry.index)))
            }
            switch command {
            case .lock(let change): apply(change, at: entry.index, time, now, &effects)
            case .flushPrefixes(let prefixes, let swept):
                outcome = flush(prefixes, sweptThrough: swept, at: entry.index, time, &effects)
            default: outcome = apply(command, time, at: now, &effects)
            }
        }
        finishProposals(through: entry, outcome, at: now, &effects)
    }

    private mutating func apply(
        _ command: Command, _ time: EventTime, at now: Instant, _ effects: inout [Effect]
    ) -> Outcome {
        let (before, pins, overrides) = (state.topology, state.pins, state.operatorOverrides)
        let outcome = state.apply(command)
        note(command, at: now)
        if let member = command.newcomer {
            if outcome == .unchanged(.impossible) {
                leaderState?.refused.append(member)
                effects.append(.happened(.memberRefused(member), time))
            } else {
                leaderState?.refused = []
            }
        } else if case .remove = command {
            leaderState?.refused = []
        }
        handOffs.note(command, patience: .milliseconds(settings.returnMilliseconds), at: now)
        if let before, let after = state.topology, before.epoch != after.epoch {
            // A node that is back before its removal has kept no client waiting for longer.
            let isBack =
                if case .remove(let node, let bootID, .died) = command {
                    hasHeir(node, bootID: bootID)
                } else { false }
            if !isBack {
                quarantines.note(command, isListed: before.placement.clientsChooseNode, at: now)
            }
            settled.add(before, after)
            noteWitnesses(of: after, at: now)
            founding?.record(after)
            effects.append(.install(update(to: after)))
            announce(command, before, after, time, &effects)
            heat.note(command, epoch: after.epoch, at: now)
            handOffs.remove(allBut: after.handOffs)
            handOffs.noteTakeover(from: before, to: after, at: now)
            reviewLocks(hasSkippedEntries: false, at: now, &effects)
        }
        if state.pins != pins {
            effects.append(.pinsChanged(state.pins.pins))
            effects.append(.happened(.pinChanged(command), time))
        }
        if case .clientRouting(let routing) = command, state.addresses.routing == routing {
            effects.append(.happened(.clientRoutingChanged(routing), time))
        }
        if state.operatorOverrides != overrides, case .steer(let change) = command {
            effects.append(.happened(.steered(change), time))
        }
        return outcome
    }

    /// Records removed members, because the routing table does not list them and this server needs
    /// them if it becomes the leader.
    private mutating func note(_ command: Command, at now: Instant) {
        switch command {
        case .remove(let node, let bootID, let departure):
            removedMembers.removeAll { $0.id == node }
            if removedMembers.count >= settings.requestLimit { removedMembers.removeFirst() }
            removedMembers.append((node, bootID, departure))
            if departure == .forgotten { forgetDead(node) }
            if departure != .left { forgetLostNearMember(node, bootID: bootID) }
        case .join(let member), .admit(let member):
            leaderState?.welcome(member.id, bootID: member.bootID, at: now)
            guard leaderState != nil else { return }
            let members = Set(
                raft.configuration.members + (state.topology?.members ?? []).map(\.id))
            leaderState?.removeDeparted(at: now, isMember: members.contains)
        case .flushLater(let flush) where history == nil:
            flushing.timed = (flush, now.advanced(by: .seconds(flush.seconds)))
        case .discardAll(let member, []): leaderState?.discarded.append(member.id)
        default: break
        }
    }

    private mutating func restore(
        _ snapshot: RaftInstance.Snapshot, at now: Instant, _ effects: inout [Effect]
    ) {
        guard
            let restored = try? CoordinatorState(snapshot: snapshot.data, at: snapshot.index)
        else { return effects.append(.stop(.unreadableEntry(index: snapshot.index))) }
        noteFlushGap(before: restored.flushes)
        (appliedIndex, state) = (snapshot.index, restored)
        knownVoters = snapshot.configuration.voters
        if let topology = restored.topology {
            settled.begin(at: topology)
            noteWitnesses(of: topology, at: now)
            founding?.record(topology)
            effects.append(.install(update(to: topology)))
            announceTable(topology, asOf: snapshot.index, &effects)
        }
        effects.append(.pinsChanged(restored.pins.pins))
        loseProposals(through: snapshot.index, at: now, &effects)
        reviewLocks(hasSkippedEntries: true, at: now, &effects)
    }
}

extension RaftInstance.Persistence {
    /// True if this write only appends entries to the log.
    fileprivate var hasOnlyEntries: Bool {
        hardState == nil && snapshot == nil && !resetsLog && !entries.isEmpty
    }
}
