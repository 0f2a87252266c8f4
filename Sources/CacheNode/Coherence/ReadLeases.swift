// A node's read leases, shared by its loops and by programs that read copies from regions.
internal import Coherence
internal import NearRegion
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// The leases that this node has from the owners of hot keys.
///
/// `@unchecked Sendable`: the cells never move, live as long as the process and are atomic.
final class ReadLeases: @unchecked Sendable {
    /// The maximum number of owners that this node holds leases from; it fetches no copies from
    /// others.
    static let ownerLimit = 4_096

    private struct Owners {
        var table: ReadLeaseTable
        /// The shared-memory regions that mirror these leases.
        var regions: [SharedRegion] = []
    }

    private let memory: UnsafeMutableRawPointer
    /// The lease cells, which loops read without a lock.
    let cells: LeaseCells
    private let owners: Mutex<Owners>

    init() {
        memory = .allocate(byteCount: Self.ownerLimit * LeaseCells.cellBytes, alignment: 64)
        cells = LeaseCells(
            at: UInt(bitPattern: memory), count: Self.ownerLimit,
            coversAll: UnsafeSwitches.active.contains(.servesOldCopies))
        owners = Mutex(Owners(table: ReadLeaseTable(cells, limit: Self.ownerLimit)))
    }

    deinit { memory.deallocate() }

    /// Calls `body` with the lease table, then publishes any change in `id`'s lease to the loops
    /// and regions.
    func use<Result: Sendable>(of id: NodeID, _ body: (inout ReadLeaseTable) -> Result) -> Result {
        owners.withLock { owners in
            let slot = owners.table.entries.firstIndex { $0.owner == id }
            let before = slot.map { owners.table.entries[$0].lease }
            let result = body(&owners.table)
            if let slot, case let lease = owners.table.entries[slot].lease,
                lease.session != before?.session || lease.end != before?.end
            {
                for region in owners.regions {
                    region.setLease(slot, session: lease.session, end: lease.end)
                }
                RegionHeader.settle()
            }
            return result
        }
    }

    /// Copies all leases into a region and keeps them updated.
    func mirror(in region: SharedRegion) {
        owners.withLock { owners in
            for (slot, entry) in owners.table.entries.enumerated() {
                region.setLease(slot, session: entry.lease.session, end: entry.lease.end)
            }
            owners.regions.append(region)
        }
    }

    /// Stops updating a region that is about to close.
    func endMirroring(in region: SharedRegion) {
        owners.withLock { owners in owners.regions.removeAll { $0 === region } }
    }
}
