// Lets a near node follow its `--join` addresses to a cluster that was founded again.
internal import ControlPlane
internal import Logging
internal import NodeTransport
internal import Placement
internal import Primitives
internal import SWIM

/// Restarts a near node in place, as a new node, if another cluster has replaced its own.
///
/// The new process keeps the clients' connections and the owed deletes, but no cluster state.
struct ClusterReplacement {
    /// The reason with which a node refuses a link from another cluster.
    static let refusal = "it belongs to another cluster"
    /// The time before a restart that has failed is tried again.
    private static let retryInterval: Duration = .seconds(30)

    private var nextRestart = Instant(nanoseconds: .min)

    /// Asks for the restart once the node has lost its cluster and another one answers instead.
    mutating func tend(_ control: ControlThread) {
        let seed = control.instance.hasLostCluster(at: control.now) ? foreignSeed(control) : nil
        control.cluster.restart.abandonCluster(seed != nil)
        guard let seed, control.now >= nextRestart else { return }
        nextRestart = control.now.advanced(by: Self.retryInterval)
        control.node.logger.warning(
            """
            this near node has lost its cluster, and \(seed.text) belongs to another one: \
            restarting to join that
            """)
        control.node.askToRestart()
    }

    private func foreignSeed(_ control: ControlThread) -> NodeAddress? {
        control.cluster.configuration.join.first { seed in
            control.outgoing[SWIMInstance.Address(seed.text)]?.lastFailure.hasSuffix(Self.refusal)
                == true
        }
    }
}
