// Keeps the shared-memory regions of a near node in step with its copies and read leases.
//
// Programs read a region without asking the node, so the node may acknowledge nothing to a key's
// owner that is not yet true in every region:
//
// 1. A lease change reaches all regions, followed by a fence, before the router continues.
// 2. An invalidated copy leaves all regions, followed by a fence, before the acknowledgement.

public import Coherence
internal import DataPlane
public import NearRegion
public import Primitives

/// A shared-memory region, as its node writes it.
public protocol MirroredRegion: AnyObject {
    /// A number that no other region of this process has.
    var number: Int { get }
    /// The writer of the region's leases; the caller serializes its use.
    var header: RegionHeader { get }
    /// The nanoseconds by which the region's clock is ahead of the node's.
    var clockDistance: Int64 { get }
    /// True once the region accepts no more copies.
    var isClosed: Bool { get }
    /// The programs' estimate of their reads so far; only event loop 0 uses it.
    var reportedReads: UInt64 { get }

    /// Calls `body` with exclusive access to the part that a key belongs to.
    func withPart(of hash: KeyHash, _ body: (inout RegionPart) -> Void)

    /// Calls `body` with exclusive access to each part in turn.
    func forEachPart(_ body: (inout RegionPart) -> Void)
}

extension MirroredRegion {
    /// Converts a time on the node's clock to the region's.
    func time(at instant: Instant) -> UInt64 {
        let distance = clockDistance
        let (sum, isBeyond) = instant.nanoseconds.addingReportingOverflow(distance)
        return isBeyond ? (distance < 0 ? 0 : UInt64.max) : UInt64(clamping: sum)
    }

    /// Returns the snapshot of a key's copy; nil if there is no value or no room.
    func snapshot(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ budget: SnapshotBudget
    ) -> ItemSnapshot? {
        var found: (copy: RegionCopy, snapshot: Snapshot)?
        withPart(of: hash) { found = $0.snapshot(key, hash, budget) }
        guard let (copy, snapshot) = found else { return nil }
        let end = Int64(clamping: Int128(copy.expiry) - Int128(clockDistance))
        return ItemSnapshot(snapshot, copy, version: .lowest, end: Instant(nanoseconds: end))
    }

    /// Returns true if a copy is unexpired and its session has a lease, as programs check it.
    package func serves(_ copy: RegionCopy, under leases: LeaseCells, at now: Instant) -> Bool {
        time(at: now) < copy.expiry && leases.covers(Int32(copy.cell), copy.session, at: now)
    }
}

/// The rules for ending copies and writing read leases in shared memory.
public enum RegionMirror<Region: MirroredRegion> {
    /// Removes a key's copies for ``RouterEvent/copyEnded(_:)``, before the host returns.
    ///
    /// `regions` includes those that are just closing, because their leases may not have ended.
    public static func endCopies(of hash: KeyHash, in regions: [Region]) {
        for region in regions { region.withPart(of: hash) { $0.remove(hash) } }
        RegionHeader.settle()
    }

    /// Calls `body` with the lease table, then writes any change of `owner`'s lease to all regions.
    public static func changeLease<Result>(
        of owner: NodeID, _ leases: inout ReadLeaseTable, in regions: [Region],
        _ body: (inout ReadLeaseTable) -> Result
    ) -> Result {
        guard let slot = leases.entries.firstIndex(where: { $0.owner == owner }) else {
            // A slot that `body` allocates has no lease yet.
            return body(&leases)
        }
        let before = leases.entries[slot].lease
        let result = body(&leases)
        let lease = leases.entries[slot].lease
        if lease.session != before.session || lease.end != before.end {
            for region in regions { write(lease, slot, to: region) }
            RegionHeader.settle()
        }
        return result
    }

    /// Writes all leases to a new region.
    public static func copyLeases(_ leases: ReadLeaseTable, to region: Region) {
        for (slot, entry) in leases.entries.enumerated() { write(entry.lease, slot, to: region) }
    }

    private static func write(_ lease: ReadLease, _ slot: Int, to region: Region) {
        region.header.setLease(slot, session: lease.session, end: region.time(at: lease.end))
    }
}
