// A client request that an event loop passes to the control thread.
package import ControlPlane
package import NodeTransport

/// A request that only the control thread can answer.
package enum ControlQuery: Sendable {
    /// `flush_all` or a prefix flush, with its sequence number on this node.
    case flush(number: UInt64, prefix: [UInt8])
    /// `flush_all` with a delay.
    case flushLater(seconds: Int)
    /// Requests a new epoch, because the current one is running out of item versions.
    case newEpoch
    /// `kiln <verb> [words]`; `mayChange` is true if the client is an administrator.
    case verb([String], mayChange: Bool)
    /// `stats cluster`.
    case statistics
    /// `ml` and `mu`.
    case lock(LockRequest)

    /// Cleans up after a request that could not be delivered to the control thread.
    package func giveUp(in cluster: ClusterShared?) {
        if case .flush(let number, _) = self { cluster?.flushes.end(number) }
    }
}

package typealias ControlRequest = PendingAnswer<ControlQuery, ControlAnswer>
