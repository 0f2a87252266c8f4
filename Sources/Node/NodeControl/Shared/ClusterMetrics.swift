// Cluster metrics, which the control thread publishes ten times a second for other threads.
package import ControlPlane
internal import NodeTransport
package import Placement
internal import Primitives
internal import Raft
internal import SWIM
internal import Synchronization

/// Counts of the control thread since it started.
package struct ControlCounters: Sendable {
    /// Gossip traffic; unreadable datagrams count as refused.
    package var datagramsSent: UInt64 = 0
    package var datagramBytesSent: UInt64 = 0
    package var datagramsReceived: UInt64 = 0
    package var datagramBytesReceived: UInt64 = 0
    package var datagramsRefused: UInt64 = 0
    /// Leader changes, including the loss of a leader.
    package var leaderChanges: UInt64 = 0
    /// Times that the node lost its serve lease.
    package var leasesLost: UInt64 = 0
    /// Hand-offs by outcome.
    package var handOffsCompleted: UInt64 = 0
    package var handOffsAborted: UInt64 = 0
    package var handOffsLost: UInt64 = 0

    /// Counts an event.
    mutating func note(_ event: Event) {
        switch event {
        case .leaderChanged: leaderChanges += 1
        case .leaseHeld(false): leasesLost += 1
        case .tableChanged(_, .endHandOff): handOffsCompleted += 1
        case .tableChanged(_, .abortHandOff): handOffsAborted += 1
        case .tableChanged(_, .beginCold): handOffsLost += 1
        default: break
        }
    }
}

/// Membership and consensus as one node sees them.
package struct ClusterMetrics: Sendable {
    package var counters = ControlCounters()
    /// Member counts by state, including this node.
    package var members: [(state: String, count: Int)] = []
    /// The suspect and dead members.
    package var down: [(name: String, state: String)] = []
    package var leader: String?
    package var role = ""
    package var term: UInt64 = 0
    package var commitIndex: UInt64 = 0
    package var lastIndex: UInt64 = 0
    package var snapshotIndex: UInt64 = 0
    package var voters = VoterCount()
    package var epoch: UInt64 = 0
    /// The factor by which this node extends its probe timeouts because it appears slow itself.
    package var healthMultiplier = 0
    /// Gossip updates waiting to be sent.
    package var rumours = 0
    /// The numbers of held locks and of waiters.
    package var locks = 0
    package var lockWaiters = 0
    /// Running hand-offs, by phase.
    package var handOffsCopying = 0
    package var handOffsSwitched = 0
    package var isRebalancingPaused = false
    /// The number of members being drained.
    package var draining = 0
    package var problems = Problems()
    package var firstShare = FirstShare()
}

/// The conditions that need an operator.
package struct Problems: Sendable {
    /// True if the node has given up its vote, because the disk of its data directory is full.
    package var isDiskFull = false
    /// The result of the latest trial write to the data directory.
    package var disk = DiskCondition.working
    package var roster = Roster()
    /// The reason why the node has not joined a cluster; nil once it has.
    package var waitingCause: String?
    /// The reason why an operator has to choose another `after-outage`.
    package var unprotectedKeys: String?
    /// The way in which clients may read stale values after an outage.
    package var staleRisk: StaleRisk?
    /// The latest event by which `after-outage` has hidden or discarded items.
    package var lastLoss: (text: String, unixSeconds: Int64)?
    /// The members whose addresses hide older values after an outage.
    package var hidingAfterOutage: [String] = []
    /// The running members of an older release than the newest among them.
    package var outdated: [String] = []
    /// The running members that own no keys because they were lost repeatedly.
    package var quarantined: [String] = []
    /// The protection of the backed-up keys; nil if the cluster backs up none.
    package var protection: Protection?
    /// The sessions that have no backup, although no operator has decided so.
    package var unprotectedSessions: [SessionKeys.Match] = []
    /// The timing of a failover.
    package var failover = FailoverReport()
    /// The time until which ``failover`` is reused, unless ``protection`` changes.
    fileprivate var failoverDue = Instant.distantPast
    /// The state from which ``protection`` was computed, which takes long in a large cluster.
    fileprivate var protectionBasis: (index: UInt64, down: [String])?
}

extension Problems {
    fileprivate mutating func reviewClients(_ control: ControlThread) {
        let outages = control.instance.topology.map { OutageProtection($0, control) }
        (unprotectedKeys, staleRisk) = (outages?.warning, outages?.risk)
        unprotectedSessions = control.cluster.samples.sessions.withLock {
            $0.unprotected(in: control.instance.state)
        }
        let book = control.instance.state.addresses
        let members = control.instance.topology?.members ?? []
        hidingAfterOutage = members.filter { book.dropsWrites(at: $0.id) }.map(\.name)
        // Other events soon displace this one from the log.
        guard let event = control.events.events.last(where: AfterOutageText.isLoss) else { return }
        lastLoss = (event.text, event.unixSeconds)
    }
}

extension ClusterMetrics {
    /// Member states with their display names.
    private static let states = SWIMInstance.Status.allCases.map { (status: $0, text: "\($0)") }

    private static func outdated(among members: [SWIMInstance.Member]) -> [String] {
        let running = members.filter { $0.status == .alive }.map(\.metadata)
        let newest = running.map(\.release).max() ?? 0
        return running.filter { $0.release < newest }.map(\.name).sorted()
    }

    /// Replaces the metrics with the current ones.
    mutating func update(from control: ControlThread) {
        let instance = control.instance
        let (raft, swim) = (instance.raft, instance.swim)
        counters = control.counters
        let statuses = swim.members.map(\.status) + [swim.myself.status]
        members = Self.states.map { state in
            (state.text, statuses.count { $0 == state.status })
        }
        down = swim.members.filter { $0.status == .suspect || $0.status == .dead }
            .map { ($0.metadata.name, "\($0.status)") }
        leader = raft.leader.map { control.name(of: $0) }
        role = raft.role.kind.rawValue
        term = raft.term
        commitIndex = raft.commitIndex
        lastIndex = raft.lastIndex
        snapshotIndex = raft.snapshot.index
        voters = control.voterCount
        epoch = instance.topology?.epoch ?? 0
        healthMultiplier = swim.healthMultiplier
        rumours = swim.pendingUpdateCount
        locks = instance.state.locks.locks.count
        lockWaiters = instance.state.locks.waiterCount
        let handOffs = instance.topology?.handOffs ?? []
        handOffsCopying = handOffs.count { $0.phase == .copying }
        handOffsSwitched = handOffs.count - handOffsCopying
        isRebalancingPaused = instance.state.operatorOverrides.isPaused
        draining = instance.state.operatorOverrides.drains.count
        problems.isDiskFull = control.disk != nil && !instance.hasDisk
        problems.disk = control.checkDisk(after: problems.disk)
        problems.roster = Roster(control)
        problems.waitingCause = instance.topology == nil ? control.waitingCause : nil
        problems.reviewClients(control)
        problems.outdated = Self.outdated(among: swim.members + [swim.myself])
        problems.quarantined = swim.members.filter {
            $0.status == .alive && instance.topology?.memberIndex(of: $0.id) == nil
                && instance.remainingQuarantine(of: $0, at: control.now) > .zero
        }.map(\.metadata.name).sorted()
        let basis = (index: instance.appliedIndex, down: down.map(\.name))
        if problems.protectionBasis.map({ $0 != basis }) ?? true {
            problems.protectionBasis = basis
            problems.protection = control.protection.flatMap { $0.prefixes.isEmpty ? nil : $0 }
            problems.failoverDue = control.now
        }
        // Only a ration ends by itself.
        if control.now >= problems.failoverDue {
            problems.failover = control.failover
            let isFinal = problems.failover.reason == nil
            problems.failoverDue = isFinal ? .distantFuture : control.now.advanced(by: .seconds(1))
        }
        firstShare.update(instance, at: control.now)
    }
}

extension ControlThread {
    /// Returns the disk's condition, and logs it if it has changed.
    fileprivate func checkDisk(after previous: DiskCondition) -> DiskCondition {
        guard instance.hasDisk, var condition = disk?.check(at: now) else { return .working }
        if condition == .working, instance.isDiskSlow { condition = .slow }
        guard condition != previous else { return condition }
        let text =
            switch condition {
            case .working: "takes writes again"
            case .slow: "is slow: a write has taken over a second, which delays failovers"
            case .full: "has no free space: free some before this node's reserve runs out"
            case .failing(let reason): "fails, so this node may be unable to vote: \(reason)"
            }
        log("the disk under --data-dir \(text)", isWarning: condition != .working)
        return condition
    }

    /// Publishes the current cluster metrics, without holding their lock while it computes them.
    func publishMetrics() {
        var figures = cluster.metrics.withLock { $0 }
        figures.update(from: self)
        cluster.metrics.withLock { $0 = figures }
    }
}
