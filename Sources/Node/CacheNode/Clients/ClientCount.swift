// Counts a node's client connections, for the limits on all of them and on those of one address.
internal import NodeTransport
internal import Synchronization

/// The number of client connections on all loops, including those just accepted.
///
/// Only loop 0 adds connections. If there is a limit per address, a loop takes the lock once
/// whenever a connection opens or closes.
final class ClientCount: Sendable {
    /// The maximum number of connections per address; 0 means unlimited.
    private let addressLimit: Int
    private let open = Atomic<Int>(0)
    private let lastNumber = Atomic<Int>(0)
    private let byAddress = Mutex<[PeerAddress.Host: Int]>([:])

    init(addressLimit: Int) {
        self.addressLimit = addressLimit
    }

    /// The number of open client connections.
    var total: Int { open.load(ordering: .relaxed) }

    /// Returns a connection number that is unique across loops; links from peers get one too.
    func nextNumber() -> Int { lastNumber.wrappingAdd(1, ordering: .relaxed).newValue }

    /// Counts a new connection, or returns false if its address is at the limit.
    ///
    /// The table needs no size limit, because it never has more addresses than there are
    /// connections.
    func enter(_ address: PeerAddress, exceedingLimitBy extra: Int = 0) -> Bool {
        if addressLimit > 0, let host = address.host {
            let hasRoom = byAddress.withLock { counts in
                let count = counts[host] ?? 0
                guard count < addressLimit + extra else { return false }
                counts[host] = count + 1
                return true
            }
            guard hasRoom else { return false }
        }
        open.wrappingAdd(1, ordering: .relaxed)
        return true
    }

    /// Stops counting a connection that has closed.
    func leave(_ address: PeerAddress) {
        if addressLimit > 0, let host = address.host {
            byAddress.withLock { counts in
                let count = counts[host] ?? 0
                counts[host] = count > 1 ? count - 1 : nil
            }
        }
        open.wrappingSubtract(1, ordering: .relaxed)
    }
}
