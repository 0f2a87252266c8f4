// A control plane's part in a restart in place of its own node.
//
// 1. While it still serves, the node hands leadership over and tells the leader. Its hand-offs come
//    to rest, flushes are quick again, and its event loops end all copies.
// 2. Once its clients are no longer read, the other nodes hold their requests back.
// 3. It drops its lease, and gives it back only after every event loop has stopped serving.
// 4. The successor repeats that the lease was given back, so any leader can admit it at once. After
//    two seconds it stops saying so, and the restart counts as a crash.
public import Placement
import Primitives
import Raft
import SWIM

/// The state of this node's restart in place, in the old process or in its successor.
public struct OwnRestart: Sendable {
    /// A step that the caller reports.
    public enum Input: Equatable, Sendable {
        /// Prepare to stop; answered by ``Effect/prepared`` or ``Effect/unsupported``.
        case prepare
        /// No client is read any more; answered by ``Effect/stopped(_:)``.
        case stop
        /// One of this many event loops has ended a stage.
        case loopEnded(RestartStage, loops: Int)
    }

    /// An action for the caller.
    public enum Effect: Equatable, Sendable {
        /// Make all event loops begin this stage. Clients are read again with `serving`.
        case enter(RestartStage)
        /// The node is ready to stop.
        case prepared
        /// The cluster cannot admit a successor, so the node must leave it and join again.
        case unsupported
        /// Nothing is served any more; pass this on to the next process. No more effects follow.
        case stopped(Succession)
    }

    /// The longest wait for a leader and for hand-offs, after which the node stops regardless.
    private static let preparationTimeout = Duration.seconds(3)
    /// The longest wait for the requests of clients that have gone.
    private static let requestTimeout = Duration.milliseconds(250)
    /// The interval between lease requests while the node waits for the leader.
    private static let askInterval = Duration.milliseconds(10)

    private(set) var stage = RestartStage.serving
    /// True once the control plane has stopped for good.
    private(set) var isOver = false
    /// The leader that the previous process knew, until this process serves.
    private(set) var previousLeader: NodeID?
    /// The time at which the current stage stops waiting for the cluster.
    private var deadline = Instant(nanoseconds: 0)
    /// The number of event loops that have ended the current stage, and whether that is all.
    private var (endedLoops, haveLoopsEnded) = (0, false)
    /// The leader that has stopped this node's hand-offs, and its commit index at that time.
    private var noted: (leader: NodeID?, index: UInt64)?
    private var (hasSnapshot, isPrepared, wasServing) = (false, false, false)
    /// The previous process, and the report that this one makes about it.
    private var predecessor: (bootID: UInt64, report: RestartNotice) = (0, .none)
    /// The first epoch in which this node saw a routing table with its own process.
    private var admission: UInt64?

    /// Creates the state of a process that succeeds `previous`, if that is not nil.
    init(after previous: Succession?, at now: Instant, _ effects: inout Effects) {
        guard let previous, previous.wasServing else { return }
        let report: RestartNotice = previous.hasClosedWriters ? .succeeding : .succeedingInPlace
        predecessor = (previous.identity.bootID, report)
        previousLeader = previous.leader
        // A late successor is past this deadline from the start, and so never reports.
        enter(.arriving, until: now.advanced(by: RestartStage.longestPause - previous.pause))
        effects.append(.restart(.enter(.arriving)))
    }

    typealias Effects = [ControlPlaneInstance.Effect]

    private mutating func enter(_ next: RestartStage, until end: Instant) {
        (stage, deadline, endedLoops, haveLoopsEnded) = (next, end, 0, false)
    }

    /// Returns true while this process is on time to take its predecessor's place.
    func isArriving(at now: Instant) -> Bool { stage == .arriving && now < deadline }

    /// Returns true while this process is on time and has kept its predecessor's clients.
    func isArrivingInPlace(at now: Instant) -> Bool {
        isArriving(at: now) && predecessor.report == .succeedingInPlace
    }

    // MARK: Lease requests

    /// Adds this node's report to a lease request.
    func report(in request: inout LeaseRequest, at now: Instant) {
        switch stage {
        case .serving: break
        case .retiring, .quiescing, .stopped: request.restart = isOver ? .stopped : .preparing
        case .arriving:
            if now < deadline { (request.predecessor, request.restart) = predecessor }
        }
    }

    /// Records that the leader proposes no more hand-offs for this node.
    mutating func note(_ response: LeaseResponse, from leader: NodeID?) {
        guard response.isRestartNoted, noted == nil || noted?.leader != leader else { return }
        noted = (leader, response.commitIndex)
    }

    // MARK: Steps

    static func take(
        _ input: Input, _ node: inout ControlPlaneInstance, at now: Instant,
        _ effects: inout Effects
    ) {
        switch input {
        case .prepare:
            guard node.restart.stage == .serving || node.restart.stage == .arriving else { return }
            guard node.state.topology != nil, node.leaving == nil else {
                return effects.append(.restart(.unsupported))
            }
            begin(.retiring, for: preparationTimeout, &node, at: now, &effects)
        case .stop:
            guard node.restart.isPrepared, node.restart.stage == .retiring else { return }
            node.restart.wasServing = now < node.lease.end
            begin(.quiescing, for: requestTimeout, &node, at: now, &effects)
        case .loopEnded(let stage, let loops):
            guard stage == node.restart.stage else { return }
            node.restart.endedLoops += 1
            node.restart.haveLoopsEnded = node.restart.endedLoops == loops
        }
    }

    private static func begin(
        _ stage: RestartStage, for time: Duration = .zero, _ node: inout ControlPlaneInstance,
        at now: Instant, _ effects: inout Effects
    ) {
        node.restart.enter(stage, until: now.advanced(by: time))
        node.restart.previousLeader = nil
        effects.append(.restart(.enter(stage)))
    }

    /// Advances a restart in progress; the control plane calls this after every input.
    static func advance(
        _ node: inout ControlPlaneInstance, at now: Instant, _ effects: inout Effects
    ) {
        switch node.restart.stage {
        case .serving: break
        case .retiring: if !node.restart.isPrepared { prepare(&node, at: now, &effects) }
        case .quiescing:
            guard node.restart.haveLoopsEnded, isIdle(node) || now >= node.restart.deadline else {
                return
            }
            (node.lease.end, node.promisedLease) = (Instant(nanoseconds: 0), nil)
            effects.append(.leaseChanged(node.lease))
            begin(.stopped, &node, at: now, &effects)
        case .stopped: if node.restart.haveLoopsEnded { giveLeaseBack(&node, at: now, &effects) }
        case .arriving: arrive(&node, at: now, &effects)
        }
    }

    private static func hurry(
        _ node: inout ControlPlaneInstance, at now: Instant, _ effects: inout Effects
    ) {
        node.askForLeaseIfDue(at: now, &effects)
        node.askAt = min(node.askAt, now.advanced(by: askInterval))
    }

    // MARK: The old process

    private static func prepare(
        _ node: inout ControlPlaneInstance, at now: Instant, _ effects: inout Effects
    ) {
        hurry(&node, at: now, &effects)
        let isLeading = node.isLeader && node.raft.configuration.voters.count > 1
        // Without a lease the node serves nothing, and probably has no leader to wait for.
        if now < node.restart.deadline, now < node.lease.end {
            if isLeading { return node.stepRaft(.transferLeadership(to: nil), at: now, &effects) }
            guard node.restart.isAtRest(node), node.restart.haveLoopsEnded else { return }
            // Spare the successor the replay of the log.
            if !node.restart.hasSnapshot { takeSnapshot(&node, at: now, &effects) }
            guard node.writesInFlight == 0 else { return }
        }
        guard node.restart.haveLoopsEnded else { return }
        node.restart.isPrepared = true
        effects.append(.restart(.prepared))
    }

    /// Returns true if none of the node's arcs is changing owners, and none will.
    ///
    /// A hand-off that is still copying is cancelled by the successor's admission, at no cost.
    private func isAtRest(_ node: ControlPlaneInstance) -> Bool {
        guard let noted, noted.leader == node.raft.leader, node.appliedIndex >= noted.index,
            let topology = node.state.topology, node.servableEpoch >= topology.epoch
        else { return false }
        let id = node.id
        return !topology.handOffs.contains {
            $0.phase == .switched && ($0.source == id || $0.target == id)
        }
    }

    /// Returns true if no flush or lock withdrawal of a client that has gone is still unsent.
    private static func isIdle(_ node: ControlPlaneInstance) -> Bool {
        node.flushing.queue.waiting.isEmpty
            && !node.locking.requests.orphanedLocks.contains(where: node.isStillThere)
    }

    private static func takeSnapshot(
        _ node: inout ControlPlaneInstance, at now: Instant, _ effects: inout Effects
    ) {
        node.restart.hasSnapshot = true
        guard node.trust.gaveUpVoteAt == nil else { return }
        node.stepRaft(
            .snapshotTaken(index: node.appliedIndex, data: node.state.protobuf), at: now, &effects)
    }

    private static func giveLeaseBack(
        _ node: inout ControlPlaneInstance, at now: Instant, _ effects: inout Effects
    ) {
        node.restart.isOver = true
        node.askAt = now
        if !node.isLeader { node.askForLeaseIfDue(at: now, &effects) }
        var record = Succession(
            identity: node.identity, leader: node.raft.leader, settledEpoch: node.settled.epoch,
            wasServing: node.restart.wasServing)
        record.identity.incarnation = node.swim.myself.incarnation
        if !node.hasDisk && node.trust.gaveUpVoteAt == nil {
            let raft = node.raft
            let entries = (raft.snapshot.index..<raft.lastIndex).compactMap {
                raft.entry(at: $0 + 1)
            }
            record.log = RaftInstance.PersistedState(
                hardState: raft.hardState, snapshot: raft.snapshot, entries: entries)
            record.mayVote = raft.settings.mayVote
        }
        effects.append(.restart(.stopped(record)))
    }

    // MARK: The successor

    private static func arrive(
        _ node: inout ControlPlaneInstance, at now: Instant, _ effects: inout Effects
    ) {
        if let topology = node.state.topology, node.restart.admission == nil,
            topology.lists(node.id, bootID: node.identity.bootID)
        {
            node.restart.admission = topology.epoch
        }
        let isServing = node.restart.admission.map { node.lease.covers(arcEpoch: $0, at: now) }
        guard now < node.restart.deadline, isServing != true || !node.restart.haveLoopsEnded else {
            return begin(.serving, &node, at: now, &effects)
        }
        // The first attempt to join is lost if the members' host names were not resolved yet.
        if now >= node.askAt, node.swim.members.isEmpty { node.begin(at: now, &effects) }
        hurry(&node, at: now, &effects)
    }
}
