// The leader keeps the routing table in line with membership, one proposal at a time.
// ControlPlaneInstance+Voters.swift handles changes to the Raft configuration.

import Placement
public import Primitives
import Raft
public import SWIM

extension ControlPlaneInstance {
    mutating func govern(at now: Instant, _ effects: inout [Effect]) {
        guard raft.role == .leader, leaderState != nil, let topology = state.topology else {
            return
        }
        settleEpochs(at: now)
        guard !decidesNothing else { return }
        // Check an idle cluster only occasionally, because checking on every tick would dominate
        // the leader's CPU time.
        guard now >= leaderState?.nextLook ?? now || leaderState?.governedIndex != appliedIndex
        else { return }
        leaderState?.nextLook = now.advanced(by: .milliseconds(settings.lookMilliseconds))
        leaderState?.governedIndex = appliedIndex
        noteAbsentVoters(at: now)
        guard !isGoverning, !governMajority(at: now, &effects) else { return }
        changeVotersIfUrgent(topology, at: now, &effects)
        guard !isGoverning else { return }
        let urgent =
            removal(topology, at: now) ?? earlyRemoval(topology, at: now)
            ?? dueFlush(at: now) ?? discarding(at: now) ?? arrival(topology, at: now)
            ?? newAddresses(topology) ?? nextStep(topology, at: now) ?? backupRoleChange(topology)
        if let command = urgent ?? witnessChange(topology, at: now)
            ?? arrangement(topology, at: now) ?? crossingStep(topology, at: now)
            ?? nextHandOff(topology, at: now) ?? sweptFlushes(topology, at: now)
        {
            return propose(command, for: .governing, at: now, &effects)
        }
        guard let leaderState, now >= leaderState.nextChange, let change = change(topology, at: now)
        else {
            return
        }
        // If the change is refused, reconsider it a little later.
        self.leaderState?.nextChange = now.advanced(by: .milliseconds(20))
        let ticket = addTicket(.proposal(.governing))
        stepRaft(.propose(.change(change), ticket: ticket), at: now, &effects)
    }

    /// Proposes the voter changes that take priority over changes to the routing table.
    ///
    /// These are growing from one voter to three, and any change while there are exactly two
    /// voters. If one of two voters dies, a voter change can still commit, but a routing table
    /// change cannot.
    private mutating func changeVotersIfUrgent(
        _ topology: Topology, at now: Instant, _ effects: inout [Effect]
    ) {
        if let (first, second) = firstVoters(topology, at: now) {
            let ticket = addTicket(.proposal(.governing))
            stepRaft(.promoteTwo(first, second, ticket: ticket), at: now, &effects)
        } else if raft.configuration.voters.count == 2, topology.memberIndex(of: id) != nil,
            let change = change(topology, at: now)
        {
            let ticket = addTicket(.proposal(.governing))
            stepRaft(.propose(.change(change), ticket: ticket), at: now, &effects)
        }
    }

    /// True while a proposal of this leader is in flight.
    var isGoverning: Bool {
        pending.contains { $0.purpose == .governing }
            || tickets.contains { ticket in
                if case .proposal(.governing) = ticket.kind { true } else { false }
            }
    }

    // MARK: Members

    /// The shortest time between removals, which limits the damage of wrong verdicts of gossip.
    private static let removalInterval = Duration.milliseconds(50)

    /// Returns a command to remove a member that has left, died or gone too long without a lease.
    ///
    /// A member is removed only after its last lease has expired.
    private mutating func removal(_ topology: Topology, at now: Instant) -> Command? {
        guard let leaderState, now >= leaderState.nextRemoval else { return nil }
        for member in topology.members {
            // Never remove the last member that owns keys. It gets a new lease when it returns.
            let isOnlyOwner = !topology.members.contains { $0.id != member.id && $0.weight > 0 }
            guard let departure = departure(of: member, leaderState, at: now), !isOnlyOwner else {
                // The member recovered before its lease expired, so no removal was proposed.
                self.leaderState?.pendingRemovals.removeAll {
                    $0.id == member.id && $0.bootID == member.bootID
                }
                continue
            }
            let isCondemned = leaderState.pendingRemovals.contains {
                $0.id == member.id && $0.bootID == member.bootID
            }
            if !isCondemned {
                self.leaderState?.pendingRemovals.append((member.id, member.bootID))
            }
            guard now >= leaderState.end(of: member.id), !isDeferred(member, topology, at: now)
            else { continue }
            if member.mayOwnKeys {
                self.leaderState?.nextRemoval = now.advanced(by: Self.removalInterval)
            }
            return .remove(member.id, bootID: member.bootID, departure)
        }
        return nil
    }

    private func departure(
        of member: Member, _ leaderState: LeaderState, at now: Instant
    ) -> Departure? {
        if leaderState.restarts.isRestarting(member.id, in: state.topology, at: now) { return nil }
        if isReplacedByBackups(member, at: now) { return .died }
        if member.id != id {
            guard let known = swim.member(member.id) else {
                // SWIM has never seen this member, or has forgotten it.
                let patience: Duration = .milliseconds(settings.leaselessMilliseconds)
                return now >= leaderState.beganAt.advanced(by: patience) ? .died : nil
            }
            if known.bootID >= member.bootID {
                if known.status == .left { return .left }
                if known.status == .dead { return .died }
            }
            // The routing table has a higher boot ID than the running process, because an earlier
            // process had a wrong clock. That boot ID will never request a lease.
            if known.bootID < member.bootID, known.status == .alive {
                let last = leaderState.leaseless(since: member.id)
                let patience: Duration = .milliseconds(settings.leaseMilliseconds)
                return now >= last.advanced(by: patience) ? .died : nil
            }
            // A restarted process normally replaces its predecessor. If the new process was
            // refused, remove the old one so that its keys get a new owner.
            if known.bootID > member.bootID {
                let isRefused = leaderState.refused.contains { $0.id == member.id }
                return isRefused || isTooOld(known) ? .died : nil
            }
        }
        let last = leaderState.leaseless(since: member.id)
        let patience: Duration = .milliseconds(settings.leaselessMilliseconds)
        return member.id != id && now >= last.advanced(by: patience) ? .leaseless : nil
    }

    /// Returns a command to add a node, or to update one whose metadata has changed.
    private func arrival(_ topology: Topology, at now: Instant) -> Command? {
        for known in [swim.myself] + swim.members where known.status == .alive {
            guard var member = Member(known) else { continue }
            member.weight = weight(of: member, topology)
            member.heirOf = heritage(of: member, topology)
            // An outdated table may not show that this node's address must discard its items first.
            if appliedIndex < leaderState?.inheritedIndex ?? 0 { continue }
            member.restartedInPlace =
                leaderState?.restarts.isInPlace(member, topology, at: now) == true
            if let index = topology.memberIndex(of: member.id) {
                let present = topology.members[index]
                guard present.bootID <= member.bootID, !present.isSame(as: member),
                    !isReplacedByBackups(present, at: now), !isBeingRemoved(member.id)
                else { continue }
                // Admit a restarted node only after its previous process's lease has ended.
                if present.bootID < member.bootID, let leaderState,
                    !leaderState.restarts.mayReplace(
                        present, leaseEnd: leaderState.end(of: member.id), at: now)
                {
                    continue
                }
            } else if isDeferred(member, topology, at: now) {
                continue
            }
            // These checks take longest, so they follow those that skip the unchanged members.
            guard mayArrive(known, at: now), !waitsForVote(known, topology, at: now) else {
                continue
            }
            switch admission(of: known, topology, at: now) {
            case .admit: break
            case .admitEmpty: member.heirOf = 0
            case .wait, .replace: continue
            }
            if topology.mayResumeBackups(on: member) { return .resumeBackups(on: member.id) }
            // Proposing a refused member over and over would starve all other changes.
            guard leaderState?.refused.contains(member) != true else { continue }
            let isFounder = founding?.givesShareAtOnce(to: member.id, at: now) ?? false
            return settings.movesItems && !isFounder ? .admit(member) : .join(member)
        }
        return nil
    }

    /// Returns true if the log has a removal of a member that is not applied yet.
    ///
    /// A leaving node proposes its own removal. An update that followed would add it again.
    private func isBeingRemoved(_ node: NodeID) -> Bool {
        unappliedCommands.contains { if case .remove(node, _, _) = $0 { true } else { false } }
    }

    /// The commands that would take effect before one that this leader proposes now.
    var unappliedCommands: [Command] {
        stride(from: appliedIndex + 1, through: raft.lastIndex, by: 1).compactMap { index in
            guard case .command(let bytes)? = raft.entry(at: index)?.payload else { return nil }
            // An unreadable entry stops the node when it is applied.
            return try? Command(protobuf: bytes)
        }
    }

    /// Returns the boot ID of the process from which a member inherited its items, or 0.
    ///
    /// The value never changes after admission.
    private func heritage(of member: Member, _ topology: Topology) -> UInt64 {
        topology.members.first { $0.id == member.id && $0.bootID == member.bootID }?.heirOf
            ?? member.heirOf
    }

    /// Returns true if a node's release is too old for it to be a member.
    func isTooOld(_ known: SWIMInstance.Member) -> Bool {
        known.metadata.protocolVersion < settings.release.oldestVersion
    }

    /// Returns true if a node is ready to be added to the routing table.
    func mayArrive(_ known: SWIMInstance.Member, at now: Instant) -> Bool {
        if mayServeDespiteRemoval(known, at: now) { return false }
        if known.id == id { return leaving == nil || mustArriveToLeave }
        if hasDeparted(known.id) || isTooOld(known) { return false }
        // Only its lease request shows whether a node with a forgotten name is a replacement.
        if isForgotten(known.id), leaderState?.entry(known.id)?.newBootID != known.bootID {
            return false
        }
        if leaderState?.restarts.succession(of: known.id, by: known.bootID, at: now) != nil {
            return true
        }
        guard remainingQuarantine(of: known, at: now) == .zero else { return false }
        // The node must have nearly caught up with the Raft log before others forward requests to
        // it.
        guard let follower = raft.followers.first(where: { $0.id == known.id }) else {
            return false
        }
        let lag = UInt64(settings.raft.promotionLagEntries)
        return follower.match > 0 && follower.match + lag >= raft.lastIndex
    }

    /// Returns how much longer a member that was lost repeatedly is kept out of the ring.
    public func remainingQuarantine(of known: SWIMInstance.Member, at now: Instant) -> Duration {
        let end = quarantines.end(of: known.id, aliveSince: known.since, settings) ?? now
        return now.duration(to: max(now, end))
    }
}
