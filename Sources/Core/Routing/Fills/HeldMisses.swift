// The leases that an event loop's clients have taken with plain reads.
internal import Primitives

/// The leases that each connection holds, so that it never waits and releases them when it closes.
///
/// A connection that holds a lease could otherwise wait for a client that waits for it.
struct HeldMisses {
    struct Lease {
        let hash: KeyHash
        /// The key's owner, or nil if it is this node.
        let owner: NodeID?
        let caller: Caller
        /// The time from which no reader waits for the lease.
        let overdue: Instant
    }

    /// The most leases that are tracked for a connection; further ones end when they are overdue.
    static let limit = 16

    /// The leases at each connection's place in the table.
    private var leases: [[Lease]] = []

    mutating func add(_ lease: Lease, of connection: ConnectionNumber, at now: Instant) {
        let place = Int(connection.place)
        while leases.count <= place { leases.append([]) }
        leases.withUnsafeMutableBufferPointer { leases in
            if let oldest = leases[place].first {
                guard oldest.overdue <= now || leases[place].count < Self.limit else { return }
                leases[place].removeAll { $0.hash == lease.hash || $0.overdue <= now }
            }
            leases[place].append(lease)
        }
    }

    /// Forgets the lease of a key that its holder writes.
    @inline(__always)
    mutating func remove(_ hash: KeyHash, of connection: ConnectionNumber) {
        let place = Int(connection.place)
        guard place < leases.count, !leases[place].isEmpty else { return }
        leases[place].removeAll { $0.hash == hash }
    }

    /// Returns true if another client may be waiting for one of a connection's fills.
    func holdsAny(_ connection: ConnectionNumber, at now: Instant) -> Bool {
        let place = Int(connection.place)
        return place < leases.count && leases[place].contains { now < $0.overdue }
    }

    /// Removes a connection's leases, and returns those that are not overdue.
    mutating func takeAll(of connection: ConnectionNumber, at now: Instant) -> [Lease] {
        let place = Int(connection.place)
        guard place < leases.count else { return [] }
        return exchange(&leases[place], with: []).filter { now < $0.overdue }
    }
}
