// Drives hand-offs. The source and the target report their progress to the leader, which commits
// each step to the routing table.
//
// The target owns the arcs from the moment ownership is switched. It serves them as soon as it has
// the source's final updates, which prove that the source has stopped serving. The hand-off ends
// only after the source has installed the new table or lost its lease, so that the arcs do not
// become unavailable again.

import Placement
public import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    // MARK: The node

    /// Handles a hand-off report from this node's data plane.
    mutating func report(
        _ report: HandOffReport, at now: Instant, _ effects: inout [Effect]
    ) {
        guard let topology = state.topology,
            let handOff = topology.handOffs.first(where: { $0.id == report.id })
        else { return }
        switch report.status {
        case .delivered:
            guard handOff.target == id else { return }
            // The final updates may arrive before the table that makes this node the owner.
            handOffs.delivered = max(handOffs.delivered, report.id)
            continueDelivery(at: now, &effects)
        case .caughtUp, .listSent:
            // Do not report yet if the node that owned the arcs before this one may still serve
            // them, or their backup node, because this hand-off would not stop that node.
            guard handOff.phase == .copying, handOff.id <= servableEpoch,
                topology.ownershipEpoch(of: handOff) <= servableEpoch
            else { return }
            tell(report, at: now, &effects)
        case .undelivered:
            // Ignore the report if the source's final updates have arrived after all.
            guard handOffs.delivered != report.id else { return }
            tell(report, at: now, &effects)
        case .failed: tell(report, at: now, &effects)
        }
    }

    /// Starts serving the arcs received in a hand-off once all event loops know that this node owns
    /// them.
    ///
    /// The leader is told only when the previous owner can no longer serve them.
    mutating func continueDelivery(at now: Instant, _ effects: inout [Effect]) {
        guard handOffs.delivered > 0, let topology = state.topology,
            let handOff = topology.handOffs.first(where: { $0.id == handOffs.delivered }),
            handOff.phase == .switched, handOff.target == id
        else { return }
        let epoch = topology.ownershipEpoch(of: handOff)
        guard epoch <= installedEpoch else { return }
        // After a quick return the arcs wait for the end, which makes their old items valid.
        if lease.delivered < handOff.id, handOff.restored == nil {
            lease.delivered = handOff.id
            effects.append(.leaseChanged(usableLease))
        }
        guard epoch <= servableEpoch else { return }
        tell(HandOffReport(id: handOff.id, news: .delivered), at: now, &effects)
    }

    private mutating func tell(
        _ report: HandOffReport, at now: Instant, _ effects: inout [Effect]
    ) {
        guard let leader = raft.leader else { return }
        guard leader == id else { return send(.handOffReport(report), to: leader, &effects) }
        receive(report, from: id, bootID: identity.bootID, at: now, &effects)
    }

    // MARK: The leader

    mutating func receive(
        _ report: HandOffReport, from sender: NodeID, bootID: UInt64, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard leaderState != nil,
            let handOff = state.topology?.handOffs.first(where: { $0.id == report.id })
        else { return }
        let isSource = handOff.source == sender && handOff.sourceBootID == bootID
        let isTarget = handOff.target == sender && handOff.targetBootID == bootID
        let isForSenderToSay =
            switch report.status {
            case .caughtUp, .listSent: isSource
            case .delivered, .undelivered: isTarget
            case .failed: isSource || isTarget
            }
        guard isForSenderToSay else { return }
        handOffs.note(report, at: now)
        // Act immediately, because the arcs may be unavailable until the next step.
        leaderState?.nextLook = now
        govern(at: now, &effects)
    }

    /// Returns the command that advances a hand-off, based on its latest report.
    mutating func nextStep(_ topology: Topology, at now: Instant) -> Command? {
        for handOff in topology.handOffs {
            switch (handOff.phase, handOffs.news(of: handOff.id, at: now)) {
            case (.copying, _)
            where state.operatorOverrides.isDraining(handOff.target, bootID: handOff.targetBootID)
                || keepsKeysThroughStop(handOff.source):
                return .abortHandOff(handOff.id)
            case (.copying, .listSent)
            where maySwitch(handOff, at: now) && topology.quickReturn(of: handOff) != nil:
                return .switchQuickly(handOff.id)
            case (.copying, .caughtUp), (.copying, .listSent):
                guard maySwitch(handOff, at: now), topology.hasBackedUp(handOff) else { continue }
                return .switchHandOff(handOff.id)
            case (.copying, .failed):
                handOffs.noteFailure(
                    of: handOff, at: now, limit: settings.handOffPauseLimitMilliseconds)
                return .abortHandOff(handOff.id)
            case (.switched, .delivered):
                handOffs.noteSuccess(of: handOff)
                return .endHandOff(handOff.id)
            case (.switched, .undelivered): return .beginCold(handOff.id)
            default: continue
            }
        }
        return nil
    }

    private func maySwitch(_ handOff: HandOff, at now: Instant) -> Bool {
        isAlive(handOff.target) && !isRestarting(handOff.target, at: now)
            && !isRestarting(handOff.source, at: now) && now >= handOffs.takeoverEnd
    }

    /// Returns the next hand-off that brings the cluster closer to balance.
    mutating func nextHandOff(_ topology: Topology, at now: Instant) -> Command? {
        guard settings.movesItems, !state.operatorOverrides.isPaused else { return nil }
        guard !lacksBackupRoles(topology) else { return nil }
        let rebalancing = handOffs.rebalancing(
            topology, state.operatorOverrides, ranges.latest(at: now))
        let alive = topology.members.map(\.id).filter { isAlive($0) && !isRestarting($0, at: now) }
        let scheduler = handOffs
        func isReady(_ member: NodeID) -> Bool {
            alive.contains(member) && !scheduler.isPaused(member, at: now)
        }
        // Every hand-off scans both nodes, so a crossing's cells are not cut into smaller ones.
        let isDrain = rebalancing.transfers.first?.isDrain == true
        let part =
            topology.crossing?.hasBegun == true ? 1 : isDrain ? scheduler.part : scheduler.largePart
        let waits = isAnyBehind(alive, at: now) || areMoreJoining(topology, at: now) || isDiskSlow
        // Balance request load only after every member owns its fair share of the keys.
        let next =
            rebalancing.isDone && !waits
            ? heat.next(topology, at: now, isReady)
            : rebalancing.next(
                part: part, drainsOnly: now < scheduler.returnEnd || isDiskSlow,
                postponesBalancing: waits,
                after: scheduler.lastFailure, isReady)
        if case .beginHandOff(_, let source, _, _) = next, keepsKeysThroughStop(source) {
            return nil
        }
        // Skip a hand-off that is invalid for the routing table, for example because a restarted
        // node has not rejoined. Otherwise it would be proposed forever and block other hand-offs.
        if case .beginHandOff(let arcs, let source, let target, _) = next,
            (try? topology.beginningHandOff(of: arcs, from: source, to: target)) == nil
        {
            return nil
        }
        return next
    }

    /// Returns true if one of `members` has gone half a lease without a renewal.
    ///
    /// Only a node with the latest table gets a lease. If hand-offs produced tables faster than a
    /// member installs them, that member would be removed.
    private func isAnyBehind(_ members: [NodeID], at now: Instant) -> Bool {
        guard let leaderState else { return false }
        let half: Duration = .milliseconds(settings.leaseMilliseconds / 2)
        return members.contains {
            now > leaderState.leaseless(since: $0).advanced(by: half)
        }
    }

    /// The time that balancing waits after a node has joined, if another one is about to.
    private static let joiningTime = Duration.seconds(2)

    /// Returns true if a node has just joined and another one is about to.
    ///
    /// Balancing after each of many nodes would move the same arcs several times.
    private func areMoreJoining(_ topology: Topology, at now: Instant) -> Bool {
        let hasJoined = leaderState?.arrivals.contains {
            now < $0.at.advanced(by: Self.joiningTime)
        }
        return hasJoined == true
            && swim.members.contains {
                $0.status == .alive && topology.memberIndex(of: $0.id) == nil
                    && !hasDeparted($0.id) && remainingQuarantine(of: $0, at: now) == .zero
            }
    }

    /// Returns how much longer rebalancing waits for a lost member to come back.
    public func remainingReturnWait(at now: Instant) -> Duration {
        max(.zero, now.duration(to: max(now, handOffs.returnEnd)))
    }

    private func isRestarting(_ node: NodeID, at now: Instant) -> Bool {
        leaderState?.restarts.isRestarting(node, in: state.topology, at: now) == true
    }

    /// Returns true if gossip does not even suspect a node.
    func isAlive(_ node: NodeID) -> Bool {
        node == id || swim.member(node)?.status == .alive
    }
}
