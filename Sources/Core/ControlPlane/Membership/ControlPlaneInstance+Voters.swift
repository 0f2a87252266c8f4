// Chooses the voters: the right number of healthy members, spread over the zones.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// Returns the next change to the Raft configuration, if one is needed.
    func change(
        _ topology: Topology, at now: Instant
    ) -> RaftInstance.MembershipChange? {
        let present = raft.configuration
        if let learner = newLearner(present) { return .addLearner(learner) }
        return voterChange(topology, at: now)
    }

    /// The number of voters that the cluster should have.
    var wantedVoters: Int {
        let present = raft.configuration
        let learners = present.learners.count { !hasDeparted($0) }
        return settings.voters(size: present.voters.count + learners)
    }

    private func voterChange(
        _ topology: Topology, at now: Instant
    ) -> RaftInstance.MembershipChange? {
        guard let leaderState else { return nil }
        let (present, wanted) = (raft.configuration, wantedVoters)
        let fit = candidates(topology, present, at: now)
        let members = present.members.filter { !(fit.isEmpty && mayKeepVote($0)) }
        if let stranger = stranger(among: members, topology, at: now) {
            // If one of three healthy voters is leaving, add its replacement first: four voters
            // survive a failure, but two do not.
            if wanted > 2, present.voters.count == 3, present.voters.contains(stranger),
                !present.voters.contains(where: { isSilent($0, at: now) })
            {
                if let candidate = fit.first { return .promote(candidate) }
                if isMeetingLearners(present, at: now) { return nil }
            }
            let change: RaftInstance.MembershipChange =
                isStillLeaving(stranger, at: now) ? .demote(stranger) : .remove(stranger)
            return safeRemoval(to: stranger, change, present, at: now)
        }
        let unfit = unfitVoter(present, topology, at: now)
        // A draining voter still works but may soon be gone, so replace it if possible.
        let draining = present.voters.first { $0 != id && isDraining($0) }
        // Demote an unfit voter before promoting its replacement. In the other order, the larger
        // quorum would be unreachable if the replacement had just died.
        if let unfit, unfit != id, present.voters.count <= wanted, !fit.isEmpty {
            return safeRemoval(to: unfit, .demote(unfit), present, at: now)
        }
        if present.voters.count < wanted || (unfit != nil && present.voters.count <= wanted) {
            // An even number of voters adds no fault tolerance, so it is only an intermediate step.
            // A single voter goes straight to three (``firstVoters(_:at:)``), unless it is being
            // replaced.
            let hasNext = fit.count > 1 && !needsTwoMoreVoters
            let isStep =
                unfit != nil || hasNext || present.voters.count % 2 == 0
                || present.voters.count + 1 == wanted
            if isStep, let candidate = fit.first { return .promote(candidate) }
        }
        if present.voters.count > wanted {
            let surplus =
                unfit ?? present.voters.last { isSilent($0, at: now) }
                ?? draining ?? crowdedVoter(present, topology) ?? present.voters.last { $0 != id }
            return surplus.flatMap { safeRemoval(to: $0, .demote($0), present, at: now) }
        }
        if unfit == nil, present.voters.count == wanted, let candidate = fit.first,
            !present.voters.contains(where: { isSilent($0, at: now) }),
            draining != nil || isBetterSpread(candidate, present, topology)
        {
            // Promote the learner first. The next change then demotes a draining voter or one from
            // the zone with the most voters.
            return .promote(candidate)
        }
        // Go back from two voters to one, because losing either of two would stop the cluster. Keep
        // the voter whose state would survive a restart.
        let isStuck =
            (unfit == nil || unfit == id) && present.voters.count == 2 && wanted > 2
            && !present.learners.contains { mayBecomeVoter($0) }
        if isStuck, let other = unfit ?? present.voters.first(where: { $0 != id }) {
            return safeRemoval(to: other, .demote(other), present, at: now)
        }
        // Demote a voter that is leaving or has lost its disk, even if there is no replacement. A
        // leaving voter can still help to commit its own demotion. A voter without a disk cannot
        // serve clients until it is demoted.
        guard let unfit, unfit != id else { return nil }
        let isUseless =
            givesUpVote(unfit) || hasLostEntries(unfit)
            || leaderState.entry(unfit)?.mayVote == false
        guard isUseless else { return nil }
        return safeRemoval(to: unfit, .demote(unfit), present, at: now)
    }

    /// Returns true if this leader was elected so recently that it does not yet know which learners
    /// could vote.
    private func isMeetingLearners(_ present: RaftInstance.Configuration, at now: Instant) -> Bool {
        guard let leaderState, now < leaderState.beganAt.advanced(by: settings.leaseAsk) else {
            return false
        }
        return present.learners.contains {
            leaderState.entry($0)?.mayVote != false && swim.member($0)?.status == .alive
                && !hasDeparted($0)
        }
    }

    /// Returns `change`, which removes or demotes a member, if the remaining voters can commit it.
    ///
    /// If they would lack a quorum, this returns the demotion of an unresponsive voter instead,
    /// which the departing member can still help to commit.
    private func safeRemoval(
        to member: NodeID, _ change: RaftInstance.MembershipChange,
        _ present: RaftInstance.Configuration, at now: Instant
    ) -> RaftInstance.MembershipChange? {
        guard present.voters.contains(member) else { return change }
        let rest = present.voters.filter { $0 != member }
        let silent = rest.filter { isSilent($0, at: now) }
        let answers = raft.followers.contains { $0.id == member && $0.match > 0 }
        if answers, !isSilent(member, at: now), silent.count * 2 >= rest.count {
            return silent.first.map { .demote($0) }
        }
        // A voter that lags or has missed a heartbeat may have just died, so do not rely on it.
        let heartbeats: Duration = .milliseconds(2 * settings.raft.heartbeatMilliseconds)
        let present = rest.filter { voter in
            voter == id
                || raft.followers.contains {
                    $0.id == voter && $0.match >= raft.commitIndex && !$0.hasLostEntries
                        && now < $0.lastContact.advanced(by: heartbeats)
                }
        }
        return present.count * 2 > rest.count ? change : nil
    }

    /// Returns true if another server has lost its disk or not answered for an election timeout.
    ///
    /// Raft's replies are more current than SWIM, which needs seconds to confirm a death or a
    /// return. A new leader falls back on SWIM until it has heard from the server.
    private func isSilent(_ server: NodeID, at now: Instant) -> Bool {
        guard server != id else { return false }
        let patience: Duration = .milliseconds(settings.raft.electionMilliseconds.lowerBound)
        guard leaderState?.entry(server)?.mayVote != false, !hasLostEntries(server),
            let follower = raft.followers.first(where: { $0.id == server }),
            now < follower.lastContact.advanced(by: patience)
        else { return true }
        return follower.match == 0 && swim.member(server)?.status.isLive != true
    }

    private func hasLostEntries(_ voter: NodeID) -> Bool {
        raft.followers.contains { $0.id == voter && $0.hasLostEntries }
    }

    private func givesUpVote(_ voter: NodeID) -> Bool { hasDeparted(voter) && !mayKeepVote(voter) }

    /// Returns true if a node's current process has left gracefully.
    func hasDeparted(_ node: NodeID) -> Bool {
        guard let bootID = node == id ? identity.bootID : swim.member(node)?.bootID else {
            return false
        }
        return removedMembers.contains {
            $0.id == node && $0.bootID == bootID && $0.departure == .left
        }
    }

    /// Returns true if a node has left the routing table, but its process may not have ended.
    ///
    /// It forwards its clients' requests until then, so it must get the tables as a learner.
    private func isStillLeaving(_ node: NodeID, at now: Instant) -> Bool {
        guard let known = swim.member(node) else { return false }
        guard known.status == .left else { return known.status.isLive && hasDeparted(node) }
        return now < known.since.advanced(by: .milliseconds(settings.swim.leaveMilliseconds))
    }

    private func newLearner(_ present: RaftInstance.Configuration) -> NodeID? {
        // While the list is full, dead members must be removed first.
        guard !present.isFull else { return nil }
        let members = Set(present.members)
        return swim.members.first {
            $0.status == .alive && !members.contains($0.id) && !hasDeparted($0.id)
        }?.id
    }

    /// Returns a Raft member to remove, because it is neither in the routing table nor alive.
    ///
    /// A voter is returned only if it left gracefully or was removed by `kiln forget`. Any other
    /// voter stays until it can be replaced.
    private func stranger(among members: [NodeID], _ topology: Topology, at now: Instant) -> NodeID?
    {
        members.first { member in
            guard member != id, topology.memberIndex(of: member) == nil else { return false }
            if isStillLeaving(member, at: now) { return raft.configuration.voters.contains(member) }
            let status = swim.member(member)?.status
            if status == .left || hasDeparted(member) { return true }
            if state.forgotten.contains(member), status != .alive { return true }
            return raft.configuration.learners.contains(member)
                && (status == nil || status == .dead)
        }
    }

    /// Returns the learners that could vote, starting with those in zones with the fewest voters.
    func candidates(
        _ topology: Topology, _ present: RaftInstance.Configuration, at now: Instant
    ) -> [NodeID] {
        guard let leaderState else { return [] }
        let fit = present.learners.filter { learner in
            guard let entry = leaderState.entry(learner), !isSilent(learner, at: now),
                leaderState.isFitToVote(learner, at: now), mayBecomeVoter(learner)
            else { return false }
            let isServing = now < entry.end && topology.memberIndex(of: learner) != nil
            return isServing || isWaitingOutside(learner, topology, at: now)
        }
        let crowds = fit.map { voterCount(besides: $0, present, topology) }
        return Set(crowds).sorted().flatMap { crowd in
            zip(fit, crowds).filter { $0.1 == crowd }.map(\.0)
        }
    }

    private func mayBecomeVoter(_ learner: NodeID) -> Bool {
        leaderState?.entry(learner)?.mayVote == true && swim.member(learner)?.status == .alive
            && !isDraining(learner) && !hasDeparted(learner)
    }

    /// Returns true if a node is being drained, and so may be gone soon.
    func isDraining(_ node: NodeID) -> Bool {
        let member = state.topology?.members.first { $0.id == node }
        return member.map { state.operatorOverrides.isDraining(node, bootID: $0.bootID) }
            ?? false
    }

    /// Returns the number of other voters in a node's zone or, without one, at its address.
    private func voterCount(
        besides node: NodeID, _ present: RaftInstance.Configuration, _ topology: Topology
    ) -> Int {
        func zone(_ node: NodeID) -> String {
            topology.memberIndex(of: node).map { topology.members[$0].failureDomain }
                ?? swim.member(node).flatMap { Member($0) }?.failureDomain ?? ""
        }
        let own = zone(node)
        return present.voters.count { $0 != node && zone($0) == own }
    }

    /// Returns a voter other than this node from the zone with the most voters; nil if no zone has
    /// several.
    private func crowdedVoter(
        _ present: RaftInstance.Configuration, _ topology: Topology
    ) -> NodeID? {
        let others = present.voters.filter { $0 != id }
        let crowds = others.map { voterCount(besides: $0, present, topology) }
        guard let most = crowds.max(), most > 0 else { return nil }
        return crowds.lastIndex(of: most).map { others[$0] }
    }

    /// Returns true if swapping a voter for this learner would spread the voters better over zones.
    private func isBetterSpread(
        _ learner: NodeID, _ present: RaftInstance.Configuration, _ topology: Topology
    ) -> Bool {
        guard let crowded = crowdedVoter(present, topology) else { return false }
        // Each count covers only the other voters in that node's zone.
        return voterCount(besides: crowded, present, topology)
            > voterCount(besides: learner, present, topology)
    }

    /// Returns a voter that should be replaced: it is leaving, has no disk, or has long been dead.
    private func unfitVoter(
        _ present: RaftInstance.Configuration, _ topology: Topology, at now: Instant
    ) -> NodeID? {
        guard let leaderState, present.voters.count > 1 || !present.learners.isEmpty else {
            return nil
        }
        let patience: Duration = .milliseconds(settings.voterReplacementMilliseconds)
        return present.voters.first { voter in
            if voter == id { return !hasDisk || topology.memberIndex(of: id) == nil }
            if givesUpVote(voter) || hasLostEntries(voter) { return true }
            if leaderState.absentVoters.contains(where: {
                $0.id == voter && now >= $0.since.advanced(by: patience)
            }) {
                return true
            }
            return leaderState.entry(voter)?.mayVote == false
        }
    }

    mutating func noteAbsentVoters(at now: Instant) {
        let absent = raft.configuration.voters.filter { voter in
            voter != id && swim.member(voter)?.status.isLive != true
        }
        leaderState?.absentVoters.removeAll { !absent.contains($0.id) }
        for voter in absent
        where leaderState?.absentVoters.contains(where: { $0.id == voter }) == false {
            leaderState?.absentVoters.append((voter, now))
        }
    }
}
