// Connects `FastFailover` to the control plane, and has the leader's decisions about it.

public import Placement
public import Primitives
import Raft
import SWIM

/// The reason why the loss of a member would not be handled by the fast failover.
public enum FailoverObstacle: Equatable, Sendable {
    /// The cluster's setting is `patient`.
    case setting
    /// This node knows no leader.
    case noLeader
    /// Rebalancing is paused, so a removed member would not get its keys back.
    case pausedRebalancing
    /// The disk is so slow that a stalled member would be back before its removal.
    case slowDisk
    /// Fewer than three members vote and serve.
    case tooFewVoters
    /// A recent early removal rules out another one of these members.
    case rationed([String])
    /// These members have backed-up items that no running backup node has.
    case incompleteBackups([String])
}

extension ControlPlaneInstance {
    // MARK: The owner

    /// The lease that the event loops obey: the serve lease, cut short by the short lease.
    public var usableLease: ServeLease {
        var usable = lease
        usable.end = min(lease.end, failover.servesUntil(installedEpoch: installedEpoch))
        return usable
    }

    /// Starts to obey the table's witnesses, if all event loops know them.
    mutating func obeyWitnesses(at now: Instant, _ effects: inout [Effect]) {
        guard let list = state.topology?.witnesses, list.since <= installedEpoch else { return }
        let before = usableLease
        failover.obey(list, at: now)
        // An installation also ends the effect of a witness's refusal.
        if list.since > 0 && (before != usableLease || list.earlyRemoval?.node == id) {
            effects.append(.leaseChanged(usableLease))
        }
        askWitnessesIfDue(at: now, &effects)
    }

    /// Asks for the short lease if that is due, or soon will be and a heartbeat saves a wakeup.
    mutating func askWitnessesIfDue(
        withHeartbeat: Bool = false, at now: Instant, _ effects: inout [Effect]
    ) {
        let early = withHeartbeat ? FastFailover.askInterval / 2 : .zero
        guard now.advanced(by: early) >= failover.askAt else { return }
        let isLacking = now < lease.end && now >= usableLease.end
        // The next heartbeat should come first.
        let usual = FastFailover.askInterval + (withHeartbeat ? .milliseconds(5) : .zero)
        failover.askAt = now.advanced(by: isLacking ? FastFailover.retryInterval : usual)
        guard state.topology?.lists(id, bootID: identity.bootID) == true else { return }
        for (witness, request) in failover.ask(installedEpoch: installedEpoch, at: now) {
            if witness == id {
                answer(request, from: id, bootID: identity.bootID, to: nil, at: now, &effects)
            } else if request.isOverStream {
                send(.witnessRequest(request), to: witness, &effects)
            } else if let address = address(of: witness) {
                let datagram = message(.witnessRequest(request), to: witness)
                effects.append(.sendDatagram(datagram, to: address))
            }
        }
    }

    mutating func receive(
        _ answer: WitnessAnswer, from witness: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard answer.bootID == identity.bootID else { return }
        let before = usableLease
        failover.receive(answer, from: witness, at: now)
        if before != usableLease { effects.append(.leaseChanged(usableLease)) }
    }

    /// Asks for the short lease at once, because this node has just got its serve lease.
    mutating func beginServing(at now: Instant, _ effects: inout [Effect]) {
        failover.beginServing(at: now)
        if failover.askAt != .distantFuture { failover.askAt = now }
        askWitnessesIfDue(at: now, &effects)
        testify(at: now)
    }

    // MARK: The witness

    /// Answers an owner; `address` is the source of its message, or nil if it is this node.
    mutating func answer(
        _ request: WitnessRequest, from owner: NodeID, bootID: UInt64,
        to address: SWIMInstance.Address?, at now: Instant, _ effects: inout [Effect]
    ) {
        guard let topology = state.topology else { return }
        let answer = failover.answer(
            request, from: owner, bootID: bootID, topology, hasServeLease: now < lease.end, at: now)
        guard let address else { return receive(answer, from: id, at: now, &effects) }
        guard !answer.isOverStream else { return send(.witnessAnswer(answer), to: owner, &effects) }
        effects.append(.sendDatagram(message(.witnessAnswer(answer), to: owner), to: address))
    }

    /// Tells the leader at once if this witness accuses a member, or has confirmed a removal.
    mutating func testify(at now: Instant) {
        guard let topology = state.topology, topology.witnesses.since > 0 else { return }
        let before = failover.testimony
        failover.review(topology, of: id, at: now)
        guard let testimony = failover.testimony else { return }
        if testimony.accused != before?.accused ?? []
            || testimony.confirmedEpoch != before?.confirmedEpoch
        {
            askAt = now
        } else if !testimony.accused.isEmpty {
            askAt = min(askAt, now.advanced(by: FastFailover.retryInterval))
        }
    }

    /// Records a newly applied table.
    mutating func noteWitnesses(of topology: Topology, at now: Instant) {
        raft.standInOrder(!topology.witnesses.nodes.isEmpty)
        failover.apply(topology, settings.failover, isHistory: history != nil, at: now)
        testify(at: now)
    }

    /// True while the next owners wait for the confirmation of an early removal.
    var awaitsConfirmation: Bool {
        state.topology?.witnesses.earlyRemoval.map { settled.epoch < $0.epoch } ?? false
    }

    // MARK: The leader

    /// Returns a command to remove a member that a majority of the witnesses accuses.
    func earlyRemoval(_ topology: Topology, at now: Instant) -> Command? {
        guard let leaderState, case let accused = failover.accused(in: topology, at: now),
            !accused.isEmpty, appliedIndex >= leaderState.inheritedIndex,
            !isMajorityStopping, !state.operatorOverrides.isPaused, !isDiskSlow,
            // The accusations prove only that a member obeys the list which this table has.
            !unappliedCommands.contains(where: \.mayChangeWitnesses)
        else { return nil }
        // A member that has only stalled may have the last copy of a failed one's items.
        let absent = topology.members.filter {
            accused.contains($0.id) || !isAlive($0.id) || failover.isLate($0.id, at: now)
        }
        guard absent.allSatisfy({ hasWholeBackups($0, topology, besides: absent.map(\.id)) })
        else { return nil }
        let member = topology.members.first { member in
            accused.contains(member.id) && member.id != id
                && topology.members.contains { $0.id != member.id && $0.weight > 0 }
                && now >= failover.rationEnd(for: member, settings.failover)
                && !leaderState.restarts.isRestarting(member.id, in: topology, at: now)
        }
        return member.map { .remove($0.id, bootID: $0.bootID, .silent) }
    }

    private func hasWholeBackups(_ owner: Member, _ topology: Topology, besides lost: [NodeID] = [])
        -> Bool
    {
        guard !topology.ring.backups.isEmpty, topology.owns(owner.id) else { return true }
        return state.backups.counts(of: owner.id).allSatisfy { $0.missing == 0 }
            && topology.hasReceipts(of: owner.id) { !lost.contains($0.id) && isAlive($0.id) }
    }

    /// Returns true if a node was removed early, and may still serve under an older table.
    func mayServeDespiteRemoval(_ known: SWIMInstance.Member, at now: Instant) -> Bool {
        guard let leaderState, let removal = state.topology?.witnesses.earlyRemoval,
            removal.node == known.id, state.topology?.memberIndex(of: known.id) == nil
        else { return false }
        // Gossip may never have noticed that the process was silent, and it may be so still.
        guard known.bootID == removal.bootID else { return now < leaderState.end(of: known.id) }
        let entry = leaderState.entry(known.id)
        return entry?.bootID != known.bootID || entry?.installedEpoch ?? 0 < removal.epoch
    }

    /// Returns a command that brings the list of witnesses in line with the voters.
    func witnessChange(_ topology: Topology, at now: Instant) -> Command? {
        let listed = topology.witnesses.nodes
        guard topology.ring.failsOverFast || !listed.isEmpty else { return nil }
        // A witness gives no short lease until it has a serve lease of its own.
        let voters = topology.members.map(\.id).filter { member in
            knownVoters.contains(member)
                && (listed.contains(member) || isServing(member, topology, at: now))
        }.sorted()
        let isPossible = topology.ring.failsOverFast && voters.count >= Witnesses.fewest
        let wanted = isPossible ? voters : []
        return wanted == listed ? nil : .listWitnesses(wanted)
    }

    private func isServing(_ node: NodeID, _ topology: Topology, at now: Instant) -> Bool {
        guard let leaderState, let entry = leaderState.entry(node) else { return false }
        return topology.lists(node, bootID: entry.bootID) && entry.installedEpoch == topology.epoch
            && entry.lastGranted > leaderState.beganAt && now < entry.end
    }

    // MARK: Operators

    /// Returns the reason why a lost member would not be replaced early; nil if there is none.
    public func failoverObstacle(at now: Instant) -> FailoverObstacle? {
        guard let topology = state.topology, topology.ring.failsOverFast else { return .setting }
        guard !topology.witnesses.nodes.isEmpty else { return .tooFewVoters }
        guard raft.leader != nil else { return .noLeader }
        guard !state.operatorOverrides.isPaused else { return .pausedRebalancing }
        guard !isDiskSlow else { return .slowDisk }
        let rationed = topology.members.filter {
            now < failover.rationEnd(for: $0, settings.failover)
        }
        guard rationed.isEmpty else { return .rationed(rationed.map(\.name)) }
        let unprotected = topology.members.filter { !hasWholeBackups($0, topology) }
        return unprotected.isEmpty ? nil : .incompleteBackups(unprotected.map(\.name))
    }
}

extension Command {
    /// True if the command can change the list of witnesses, or the process of a member.
    fileprivate var mayChangeWitnesses: Bool {
        switch self {
        case .join, .admit, .remove, .failOver, .listWitnesses: true
        default: false
        }
    }
}
