// A node's read leases, shared by its event loops and by clients that read from shared memory.
internal import Coherence
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Synchronization

/// The read leases that allow this node to serve copies of other nodes' hot keys.
///
/// `@unchecked Sendable` is safe because the lease cells are atomic, never move and are never freed
/// while the process runs.
final class ReadLeases: @unchecked Sendable {
    /// The maximum number of key owners from which this node can hold read leases.
    ///
    /// Hot keys of any further owners are not copied to this node.
    static let ownerLimit = 4_096

    private struct Owners {
        var table: ReadLeaseTable
        /// The shared-memory regions that mirror these leases.
        var regions: [SharedRegion] = []
    }

    private let memory: UnsafeMutableRawPointer
    /// The current read leases, in a form that event loops can read without a lock.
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

    /// Calls `body` with the lease table, then publishes any change to the lease from node `id`.
    func use<Result: Sendable>(of id: NodeID, _ body: (inout ReadLeaseTable) -> Result) -> Result {
        owners.withLock { owners in
            let regions = owners.regions
            return RegionMirror.changeLease(of: id, &owners.table, in: regions, body)
        }
    }

    /// Copies all read leases into a shared-memory region and keeps them up to date there.
    func mirror(in region: SharedRegion) {
        owners.withLock { owners in
            RegionMirror.copyLeases(owners.table, to: region)
            owners.regions.append(region)
        }
    }

    /// Stops updating a region that is about to close.
    func endMirroring(in region: SharedRegion) {
        owners.withLock { owners in owners.regions.removeAll { $0 === region } }
    }
}
