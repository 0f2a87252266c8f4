// Connection counts per client address, for the per-address limit.
internal import NodeTransport
internal import Synchronization

/// Counts the connections from each client address.
///
/// If a limit is set, a loop takes the lock once whenever a connection opens or closes.
final class AddressCounts: Sendable {
    /// The maximum number of connections per address; 0 means unlimited.
    let limit: Int
    private let counts = Mutex<[PeerAddress.Host: Int]>([:])

    init(limit: Int) {
        self.limit = limit
    }

    /// Counts a new connection, or returns false if its address is at the limit.
    ///
    /// The table needs no size limit, because it never has more addresses than there are
    /// connections.
    func enter(_ address: PeerAddress) -> Bool {
        guard limit > 0, let host = address.host else { return true }
        return counts.withLock { counts in
            let count = counts[host] ?? 0
            guard count < limit else { return false }
            counts[host] = count + 1
            return true
        }
    }

    /// Decrements an address's connection count after a connection has closed.
    func leave(_ address: PeerAddress) {
        guard limit > 0, let host = address.host else { return }
        counts.withLock { counts in
            let count = counts[host] ?? 0
            counts[host] = count > 1 ? count - 1 : nil
        }
    }
}
