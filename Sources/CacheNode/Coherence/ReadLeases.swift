// The read leases of a node, for all its loops and for programs that read copies by themselves.
internal import Coherence
internal import NearRegion
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// The leases that this node has from the owners of hot keys.
///
/// `@unchecked Sendable`: the cells never move, live as long as the process and are atomic.
final class ReadLeases: @unchecked Sendable {
    /// Owners that copies may come from; one more is never asked for copies.
    static let ownerLimit = 4_096

    private struct Owners {
        var table: ReadLeaseTable
        /// Memory of other processes that has the same leases.
        var regions: [SharedRegion] = []
    }

    private let memory: UnsafeMutableRawPointer
    /// The leases as loops look at them: no lock is needed.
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

    /// Calls `body` with the leases; what it makes of that of `id`, loops and programs that read by
    /// themselves see from here on.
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

    /// Repeats all leases in a region from now on.
    func mirror(in region: SharedRegion) {
        owners.withLock { owners in
            for (slot, entry) in owners.table.entries.enumerated() {
                region.setLease(slot, session: entry.lease.session, end: entry.lease.end)
            }
            owners.regions.append(region)
        }
    }

    /// Leaves a region alone, which is about to be closed.
    func endMirroring(in region: SharedRegion) {
        owners.withLock { owners in owners.regions.removeAll { $0 === region } }
    }
}
