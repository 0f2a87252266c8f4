// The fast failover: a second, short lease stops a lost owner sooner than its serve lease would.
//
//     owner    asks all witnesses every 100 ms, and serves for 600 ms after a majority has answered
//     witness  accuses an owner that has been silent for that long
//     leader   removes an owner that a majority accuses
//     witness  answers it no more, and confirms once its last answer has expired
//     leader   lets the next owners serve when a majority has confirmed
//
// Every majority that could renew the short lease includes a witness that has confirmed. So a wrong
// accusation costs misses, but no stale read. docs/internals/failover.md has the whole argument.

import Placement
import Primitives

/// One node's state as an owner, as a witness and as the leader.
struct FastFailover: Sendable {
    /// The interval between an owner's requests.
    static let askInterval = Duration.milliseconds(100)
    /// The same while it lacks the short lease, and between a witness's accusations.
    static let retryInterval = Duration.milliseconds(25)
    /// The lease of 600 ms as the owner counts it, and as a witness does; clocks may drift by 1 %.
    private static let (ownersCount, witnessesCount) = (
        Duration.milliseconds(594), Duration.milliseconds(606)
    )
    /// The silence after which an accusation is useless, because the serve lease has expired.
    private static let longestSilence = Duration.seconds(2)
    /// The silence after which an owner may have failed, although it is not accused yet.
    private static let lateness = Duration.milliseconds(250)
    /// The gap between a witness's steps that shows a stall of its own.
    private static let stall = Duration.milliseconds(150)
    /// The time for which the leader believes an accusation.
    private static let accusationLifetime = Duration.milliseconds(100)

    // MARK: The owner

    /// A witness of the list that this node obeys.
    private struct Witness: Sendable {
        let id: NodeID
        /// The time of the latest request that it has granted.
        var granted = Instant.distantPast
        /// The time of the latest request that it has answered in a datagram.
        var echoed = Instant.distantFuture
    }

    private var witnesses: [Witness] = []
    private var listEpoch: UInt64 = 0
    private var shortLeaseEnd = Instant.distantPast
    /// The epoch of an early removal of this node that a witness has reported.
    private var removalEpoch: UInt64 = 0
    private var askedAt = Instant.distantPast
    /// The time of this owner's next requests.
    var askAt = Instant.distantFuture

    /// True once this process has obeyed a list; it must then obey all later ones.
    var hasObeyed: Bool { listEpoch > 0 }

    /// Starts to obey a list, once all event loops use a table that has it.
    ///
    /// The first short lease is free, because no witness accuses a node before it has asked.
    mutating func obey(_ list: Witnesses, at now: Instant) {
        guard list.since != listEpoch else { return }
        (witnesses, listEpoch) = (list.nodes.map { Witness(id: $0) }, list.since)
        shortLeaseEnd = now.advanced(by: Self.ownersCount)
        askAt = witnesses.isEmpty ? .distantFuture : now
    }

    /// Returns the time until which this owner may use its serve lease.
    func servesUntil(installedEpoch: UInt64) -> Instant {
        if installedEpoch < removalEpoch { return Instant(nanoseconds: 0) }
        return witnesses.isEmpty ? .distantFuture : shortLeaseEnd
    }

    /// Returns the requests to send now; a witness that has ignored a datagram gets both kinds.
    mutating func ask(installedEpoch: UInt64, at now: Instant) -> [(NodeID, WitnessRequest)] {
        var requests: [(NodeID, WitnessRequest)] = []
        for (place, witness) in witnesses.enumerated() {
            var request = WitnessRequest(
                clock: now.nanoseconds, installedEpoch: installedEpoch, listEpoch: listEpoch)
            requests.append((witness.id, request))
            request.isOverStream = true
            if witness.echoed < askedAt { requests.append((witness.id, request)) }
            if witness.echoed == .distantFuture { witnesses[place].echoed = .distantPast }
        }
        askedAt = now
        return requests
    }

    /// Extends the short lease as far as the answers of a majority allow.
    mutating func receive(_ answer: WitnessAnswer, from sender: NodeID, at now: Instant) {
        let asked = Instant(nanoseconds: answer.clock)
        guard asked <= now, let place = witnesses.firstIndex(where: { $0.id == sender }) else {
            return
        }
        removalEpoch = max(removalEpoch, answer.removalEpoch)
        if !answer.isOverStream { witnesses[place].echoed = max(witnesses[place].echoed, asked) }
        guard answer.isGranted else { return }
        witnesses[place].granted = max(witnesses[place].granted, asked)
        let byMajority = witnesses.map(\.granted).sorted()[(witnesses.count - 1) / 2]
        shortLeaseEnd = max(shortLeaseEnd, byMajority.advanced(by: Self.ownersCount))
    }

    // MARK: The witness

    /// A node that has asked this witness.
    private struct Asker: Sendable {
        let id: NodeID
        var bootID: UInt64
        /// The list that this process obeys; 0 once the table no longer has the process.
        var listEpoch: UInt64
        /// The time of its latest request, plus this witness's stalls since then.
        var heardAt: Instant
        var grantedAt = Instant.distantPast
    }

    private var askers: [Asker] = []
    /// The time of this process's first serve lease, until which an earlier one may have answered.
    private var servingSince: Instant?
    private var lastStep: Instant?
    /// The findings as of the last ``review(_:of:at:)``.
    private(set) var testimony: Testimony?
    /// The time at which the findings may change by themselves.
    private(set) var reviewAt = Instant.distantFuture

    /// Answers an owner; a witness without a serve lease may have forgotten what it confirmed.
    mutating func answer(
        _ request: WitnessRequest, from id: NodeID, bootID: UInt64, _ topology: Topology,
        hasServeLease: Bool, at now: Instant
    ) -> WitnessAnswer {
        var answer = WitnessAnswer(
            clock: request.clock, bootID: bootID, isOverStream: request.isOverStream)
        let removal = topology.witnesses.removalEpoch(of: id)
        if request.installedEpoch < removal { answer.removalEpoch = removal }
        guard answer.removalEpoch == 0, topology.lists(id, bootID: bootID) else { return answer }
        discountStall(at: now)
        let place = askers.firstIndex { $0.id == id } ?? askers.count
        if place == askers.count {
            askers.append(Asker(id: id, bootID: bootID, listEpoch: 0, heardAt: now))
        }
        let known = askers[place].bootID == bootID ? askers[place].listEpoch : 0
        askers[place].listEpoch = max(known, request.listEpoch)
        (askers[place].bootID, askers[place].heardAt) = (bootID, now)
        reviewAt = min(reviewAt, now.advanced(by: Self.witnessesCount))
        answer.isGranted = hasServeLease
        if hasServeLease { askers[place].grantedAt = now }
        return answer
    }

    /// Keeps a stall of this process from counting as the owners' silence.
    private mutating func discountStall(at now: Instant) {
        defer { lastStep = now }
        guard let gap = lastStep?.duration(to: now), gap > Self.stall else { return }
        for place in askers.indices {
            askers[place].heardAt = askers[place].heardAt.advanced(by: gap - Self.askInterval)
        }
    }

    /// Records that this process has got a serve lease.
    mutating func beginServing(at now: Instant) { servingSince = servingSince ?? now }

    /// Brings ``testimony`` up to date with the applied table, as the witness `id`.
    mutating func review(_ topology: Topology, of id: NodeID, at now: Instant) {
        let list = topology.witnesses
        discountStall(at: now)
        var next = Testimony(epoch: topology.epoch, accused: [], confirmedEpoch: 0)
        reviewAt = .distantFuture
        if let removal = list.earlyRemoval, removal.witnesses.contains(id), let servingSince {
            let granted = askers.first { $0.id == removal.node }?.grantedAt ?? .distantPast
            let end = max(granted, servingSince).advanced(by: Self.witnessesCount)
            // The member gets answers again once it is back, when the removal is long settled.
            if now >= end || testimony?.confirmedEpoch == removal.epoch {
                next.confirmedEpoch = removal.epoch
            } else if topology.memberIndex(of: removal.node) == nil {
                reviewAt = end
            }
        }
        askers.removeAll { now >= $0.heardAt.advanced(by: Self.longestSilence) }
        for asker in askers where asker.listEpoch == list.since && list.nodes.contains(id) {
            let end = asker.heardAt.advanced(by: Self.witnessesCount)
            if now >= end { next.accused.append(asker.id) }
            reviewAt = min(reviewAt, now < end ? end : now.advanced(by: Self.retryInterval))
        }
        testimony = next.accused.isEmpty && next.confirmedEpoch == 0 ? nil : next
    }

    // MARK: The leader

    private var testimonies: [(witness: NodeID, testimony: Testimony, at: Instant)] = []
    /// The recent early removals, oldest first, which every node records in case it is elected.
    private var removals: [(id: NodeID, bootID: UInt64, at: Instant)] = []
    /// The table's latest early removal, and the time at which this process has learnt of it.
    private var recorded = (epoch: UInt64(0), at: Instant.distantPast)

    /// Records the findings in a lease request.
    mutating func note(_ testimony: Testimony?, of witness: NodeID, at now: Instant) {
        testimonies.removeAll { $0.witness == witness }
        if let testimony { testimonies.append((witness, testimony, now)) }
    }

    /// Returns true if an owner's latest requests have not reached this witness.
    func isLate(_ owner: NodeID, at now: Instant) -> Bool {
        askers.contains { $0.id == owner && now >= $0.heardAt.advanced(by: Self.lateness) }
    }

    /// Returns the members that a majority of the table's witnesses accuses.
    ///
    /// Returns none while the table's one record of a removal must still outlast a serve lease.
    func accused(in topology: Topology, at now: Instant) -> [NodeID] {
        guard now >= recorded.at.advanced(by: Self.longestSilence) else { return [] }
        let list = topology.witnesses.nodes
        let accusations = testimonies.filter {
            list.contains($0.witness) && $0.testimony.epoch == topology.epoch
                && now < $0.at.advanced(by: Self.accusationLifetime)
        }.flatMap(\.testimony.accused)
        return accusations.filter { node in 2 * accusations.count { $0 == node } > list.count }
    }

    /// Returns true if the witnesses prove that a node serves under no table older than `epoch`.
    func hasStopped(_ node: NodeID?, before epoch: UInt64, _ list: Witnesses) -> Bool {
        guard let removal = list.earlyRemoval, removal.node == node, epoch <= removal.epoch else {
            return false
        }
        let confirmations = testimonies.count {
            removal.witnesses.contains($0.witness) && $0.testimony.confirmedEpoch == removal.epoch
        }
        return 2 * confirmations > removal.witnesses.count
    }

    /// Returns the time from which the rations allow the early removal of a member.
    func rationEnd(for member: Member, _ settings: FailoverSettings) -> Instant {
        let own = removals.last { $0.id == member.id && $0.bootID == member.bootID }?.at
            .advanced(by: settings.pauseForMember)
        let any = removals.last?.at.advanced(by: settings.pauseForCluster)
        return max(own ?? .distantPast, any ?? .distantPast)
    }

    // MARK: Tables

    /// Records a newly applied table; a removal from before this process uses up no ration.
    mutating func apply(
        _ topology: Topology, _ settings: FailoverSettings, isHistory: Bool, at now: Instant
    ) {
        for (place, asker) in askers.enumerated()
        where !topology.lists(asker.id, bootID: asker.bootID) {
            askers[place].listEpoch = 0
        }
        testimonies.removeAll { topology.memberIndex(of: $0.witness) == nil }
        guard let removal = topology.witnesses.earlyRemoval, removal.epoch != recorded.epoch else {
            return
        }
        recorded = (removal.epoch, now)
        guard !isHistory else { return }
        removals.removeAll { now >= $0.at.advanced(by: settings.pauseForMember) }
        removals.append((removal.node, removal.bootID, now))
    }
}

/// The rations of early removals, which keep a node that stalls from flapping.
public struct FailoverSettings: Equatable, Sendable {
    /// The shortest time between two early removals.
    public var pauseForCluster = Duration.seconds(10)
    /// The shortest time between two early removals of one process.
    public var pauseForMember = Duration.seconds(600)
}
