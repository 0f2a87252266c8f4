// The leader's work: it makes the table follow membership. One proposal at a time, each judged
// anew; ControlPlaneInstance+Voters.swift has the changes of consensus itself.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    mutating func govern(at now: Instant, _ effects: inout [Effect]) {
        guard raft.role == .leader, leaderState != nil, let topology = state.topology else {
            return
        }
        settleEpochs(at: now)
        guard !decidesNothing else { return }
        // An idle cluster is looked at less often than a tick comes: most of a leader's time would
        // go into that.
        guard let look = leaderState, now >= look.nextLook || look.governedIndex != appliedIndex
        else {
            return
        }
        leaderState?.nextLook = now.advanced(by: .milliseconds(settings.lookMilliseconds))
        leaderState?.governedIndex = appliedIndex
        noteAbsentVoters(at: now)
        guard !isGoverning else { return }
        changeVotersIfUrgent(topology, at: now, &effects)
        guard !isGoverning else { return }
        if let command = removal(topology, at: now) ?? arrival(topology, at: now)
            ?? newAddresses(topology) ?? nextStep(topology, at: now)
            ?? arrangement(topology, at: now)
            ?? nextHandOff(topology, at: now) ?? sweptFlushes(topology, at: now)
        {
            return propose(command, for: .governing, at: now, &effects)
        }
        guard let leaderState, now >= leaderState.nextChange, let change = change(topology, at: now)
        else {
            return
        }
        // One that is refused is judged anew a little later.
        self.leaderState?.nextChange = now.advanced(by: .milliseconds(20))
        let ticket = addTicket(.proposal(.governing))
        stepRaft(.propose(.change(change), ticket: ticket), at: now, &effects)
    }

    /// Proposes the changes of voters that go before any change of the table.
    ///
    /// One is the step from one voter to three. The other is the step away from two voters: if the
    /// second voter dies, that step is still possible, but no change of the table would commit.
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
    private var isGoverning: Bool {
        pending.contains { $0.purpose == .governing }
            || tickets.contains { ticket in
                if case .proposal(.governing) = ticket.kind { true } else { false }
            }
    }

    // MARK: Members

    /// A member to take out: it left, is dead, or has had no lease for long; and its last lease is
    /// over.
    private mutating func removal(_ topology: Topology, at now: Instant) -> Command? {
        guard let leaderState, now >= leaderState.nextRemoval else { return nil }
        for member in topology.members {
            // The last one that owns keys stays, and gets its lease when it is back.
            let isOnlyOwner = !topology.members.contains { $0.id != member.id && $0.weight > 0 }
            guard let departure = departure(of: member, leaderState, at: now), !isOnlyOwner else {
                // It has come back before its last lease was over: nothing was proposed.
                self.leaderState?.pendingRemovals.removeAll {
                    $0.id == member.id && $0.life == member.incarnation
                }
                continue
            }
            let isCondemned = leaderState.pendingRemovals.contains {
                $0.id == member.id && $0.life == member.incarnation
            }
            if !isCondemned {
                self.leaderState?.pendingRemovals.append((member.id, member.incarnation))
            }
            guard now >= leaderState.end(of: member.id) else { continue }
            self.leaderState?.nextRemoval = now.advanced(
                by: .milliseconds(settings.removalMilliseconds))
            if departure == .leaseless {
                self.leaderState?.quarantine(member.id, settings, at: now)
            }
            return .remove(member.id, life: member.incarnation, departure)
        }
        return nil
    }

    private func departure(
        of member: Member, _ leaderState: LeaderState, at now: Instant
    ) -> Departure? {
        if member.id != id {
            guard let known = swim.member(member.id) else {
                // Membership has never met it, or has forgotten it.
                let patience: Duration = .milliseconds(settings.leaselessMilliseconds)
                return now >= leaderState.beganAt.advanced(by: patience) ? .died : nil
            }
            if known.life >= member.incarnation {
                if known.status == .left { return .left }
                if known.status == .dead { return .died }
            }
            // The date was wrong when this life began, and right for the next one: nobody asks for
            // its leases any more.
            if known.life < member.incarnation, known.status == .alive {
                let last = leaderState.leaseless(since: member.id)
                let patience: Duration = .milliseconds(settings.leaseMilliseconds)
                return now >= last.advanced(by: patience) ? .died : nil
            }
            // A later life that is alive takes its place by itself; but nobody would serve its keys
            // until then, if it has to wait or is never taken in.
            if known.life > member.incarnation {
                let isOnTrial = known.trialUntil.map { now < $0 } ?? false
                let isRefused = leaderState.refused.contains { $0.id == member.id }
                return isRefused || isOnTrial && !isFreshStart(known) ? .died : nil
            }
        }
        let last = leaderState.leaseless(since: member.id)
        let patience: Duration = .milliseconds(settings.leaselessMilliseconds)
        return member.id != id && now >= last.advanced(by: patience) ? .leaseless : nil
    }

    /// A node to take in, or whose facts have changed.
    private func arrival(_ topology: Topology, at now: Instant) -> Command? {
        guard leaving == nil || !topology.members.contains(where: { $0.id == id }) else {
            return nil
        }
        for known in [swim.myself] + swim.members where known.status == .alive {
            guard var member = Member(known), mayArrive(known, at: now),
                !waitsForVote(known, topology, at: now)
            else { continue }
            member.weight = weight(of: member, topology)
            member.heirOf = heritage(of: member, topology)
            if let index = topology.memberIndex(of: member.id) {
                let present = topology.members[index]
                guard present.incarnation <= member.incarnation, !present.isSame(as: member) else {
                    continue
                }
                // The lease of an earlier life must be over.
                if present.incarnation < member.incarnation, let leaderState,
                    now < leaderState.end(of: member.id)
                {
                    continue
                }
            }
            // Asked for again and again, it would keep all else from being governed.
            guard leaderState?.refused.contains(member) != true else { continue }
            let isFounder = founding?.givesShareAtOnce(to: member.id, at: now) ?? false
            return settings.movesItems && !isFounder ? .admit(member) : .join(member)
        }
        return nil
    }

    /// Returns the former life whose items a member has, as the table is to say it; 0 for none, and
    /// where a member would not understand it: all have to come to the same table.
    ///
    /// It is settled when a life is taken in. A member of a former release that comes later would
    /// see no change where it ended, and count its epochs in another way than the others.
    private func heritage(of member: Member, _ topology: Topology) -> UInt64 {
        if let present = topology.members.first(where: { $0.id == member.id }),
            present.incarnation == member.incarnation
        {
            return present.heirOf
        }
        let isUnderstood = topology.members.allSatisfy { other in
            // All were away, and one that nobody knows is not back yet.
            let known = other.id == id ? swim.myself : swim.member(other.id)
            let version = known?.metadata.protocolVersion ?? other.protocolVersion
            return version >= settings.heritageVersion
        }
        return isUnderstood ? member.heirOf : 0
    }

    /// Returns true if a node is ready to enter the table.
    func mayArrive(_ known: SWIMInstance.Member, at now: Instant) -> Bool {
        if known.id == id { return leaving == nil }
        if hasDeparted(known.id) { return false }
        if let trial = known.trialUntil, now < trial, !isFreshStart(known), !isLastOwner(known.id) {
            return false
        }
        if leaderState?.quarantines.contains(where: { $0.id == known.id && now < $0.until }) == true
        {
            return false
        }
        // It has to know the log before others ask it for keys.
        guard let follower = raft.followers.first(where: { $0.id == known.id }) else {
            return false
        }
        let lag = UInt64(settings.raft.promotionLagEntries)
        return follower.match > 0 && follower.match + lag >= raft.lastIndex
    }

    /// Returns true if no other node owns keys: none could stand in for it while it is on trial.
    private func isLastOwner(_ node: NodeID) -> Bool {
        let owners = (state.topology?.members ?? []).filter { $0.weight > 0 }
        return owners.map(\.id) == [node]
    }

    /// Returns true if a member came back from the dead as a new process, for the first time
    /// lately: that is a restart, not a member that comes and goes.
    private func isFreshStart(_ known: SWIMInstance.Member) -> Bool {
        known.deaths <= 1 && removedMembers.contains { $0.id == known.id && $0.life != known.life }
    }
}
