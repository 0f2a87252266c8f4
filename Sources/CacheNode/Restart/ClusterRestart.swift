// A cluster member's part in a restart in place.
internal import Glibc

/// The steps of a restart that involve other nodes; the main thread runs them.
///
/// Other nodes see the restart as a crash that is followed by a warm start.
struct ClusterRestart {
    let shared: NodeShared
    /// The control thread.
    let control: pthread_t

    /// Prepares the cluster while the node still serves; returns a reason to refuse the restart.
    func prepare() -> String? { nil }

    /// Ends the node's part in the cluster, and returns its state for the heir.
    ///
    /// No client has a request in flight, and the event loops still run. `closedWriters` is true if
    /// the restart has closed a connection that had written.
    func stopServing(closedWriters: Bool) -> [UInt8] { [] }

    /// Waits in the heir until it can serve; its clients are resumed afterwards.
    static func awaitServing(_ shared: NodeShared) {}
}
