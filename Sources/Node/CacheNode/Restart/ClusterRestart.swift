// A cluster member's part in a restart in place.
internal import Glibc
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Synchronization

/// The steps of a restart that involve other nodes; the main thread runs them.
struct ClusterRestart {
    let shared: NodeShared
    let cluster: ClusterShared
    /// The control thread.
    let control: pthread_t

    /// Returns nil for a standalone node.
    init?(_ shared: NodeShared, control: pthread_t?) {
        guard let cluster = shared.cluster, let control else { return nil }
        (self.shared, self.cluster, self.control) = (shared, cluster, control)
    }

    /// Prepares the cluster while the node still serves; `tend` is called during a long wait.
    ///
    /// If other nodes cannot wait for the heir, the node leaves the cluster as it does at a stop.
    func prepare(tend: () -> Void) {
        guard !cluster.restart.prepare(cluster) else { return RestartMoment.prepared.reach() }
        shared.logger.notice(
            """
            leaving the cluster and joining again: a restart in place needs a leader, and members \
            that all support it
            """)
        cluster.leave(shared, tend: tend)
    }

    /// Ends the node's part in the cluster, and returns its state for the heir.
    ///
    /// No client has a request in flight, and the event loops still run. `closedWriters` is true if
    /// the restart has closed a connection that had written.
    func stopServing(closedWriters: Bool) -> [UInt8] {
        let handover = cluster.restart.stopServing(cluster, hasClosedWriters: closedWriters)
        pthread_join(control, nil)
        RestartMoment.leaseReturned.reach()
        return handover
    }

    /// Waits in the heir until it can serve; its clients are resumed afterwards.
    static func awaitServing(_ shared: NodeShared) {
        guard let cluster = shared.cluster else { return }
        cluster.restart.awaitServing(cluster, on: shared)
        RestartMoment.heirAdmitted.reach()
    }

    /// Returns true in the heir if the cluster discards its items or its address hides them,
    /// because its clients noticed the restart and may have dropped writes.
    static func areItemsDiscarded(_ shared: NodeShared, isCrash: Bool) -> Bool {
        guard let cluster = shared.cluster, cluster.restart.mayDiscard,
            let topology = shared.topology
        else { return false }
        let own = cluster.member
        let listed = topology.members.first { $0.id == own.id && $0.bootID == cluster.bootID }
        guard listed?.restartedInPlace != true else { return false }
        let keys = AddressKeys(of: own, in: topology)
        // A late heir reports before it is admitted, when its address may have no bound yet.
        let willHide = listed == nil && keys.mayBeListed && cluster.restart.wouldHide
        // The only node of a cluster is its majority.
        let wasMajority =
            isCrash && topology.members.count == 1 && topology.ring.afterOutage != .keep
        return keys.areDiscarded || willHide || wasMajority
            || cluster.restart.isNew(epoch: topology.addressBounds.epoch(of: own.id))
    }
}

extension NodeShared {
    /// True if a restart in place would cost the items now, by closing a TLS client that writes.
    var wouldRestartDiscardItems: Bool {
        guard counters.contains(where: { $0[.encryptedWriters] > 0 }) else { return false }
        guard let cluster else { return configuration.afterOutage == .forget }
        guard let topology else { return false }
        let keys = AddressKeys(of: cluster.member, in: topology)
        return keys.areDiscarded || keys.mayBeListed && cluster.restart.wouldHide
    }

    func askToRestart() {
        if restart.isSupported && !isLeaving.load(ordering: .relaxed) { restart.ask() }
    }
}
