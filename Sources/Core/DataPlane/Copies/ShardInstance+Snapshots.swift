// Gives event loops the snapshots from which they answer hot reads without the shard's lock.
public import Coherence
public import NearRegion
public import Primitives
import Storage

/// A snapshot of an item, with everything else that a reply to a plain read needs.
public struct ItemSnapshot: Sendable {
    /// The key and the value.
    public let snapshot: Snapshot
    /// The flags and the CAS unique; for a copy of another node's key, also its read lease.
    public let about: RegionCopy
    /// The item's version.
    public let version: Version
    /// The time at which the item expires.
    public let end: Instant

    /// Combines a snapshot with its item's attributes.
    public init(_ snapshot: Snapshot, _ about: RegionCopy, version: Version, end: Instant) {
        (self.snapshot, self.about, self.version, self.end) = (snapshot, about, version, end)
    }
}

extension ShardInstance {
    /// Returns a snapshot of an item; nil if its reads need the shard.
    ///
    /// They do if the item is stale, being filled or unconfirmed, or if a client watches the reads.
    public mutating func snapshot(
        _ key: RawSpan, _ hash: KeyHash, at now: Moment, _ budget: SnapshotBudget,
        lease: (session: UInt64, owner: Int32) = (0, 0)
    ) -> ItemSnapshot? {
        guard !watching.contains(.fetchers), backups.source.awaitedChange(of: hash) == nil,
            let item = store.find(key, hash, now),
            case let attributes = item.attributes, attributes.state.isSubset(of: .binaryKey),
            let snapshot = store.snapshot(of: item, hash: hash, budget)
        else { return nil }
        var about = RegionCopy(hash, session: lease.session, cell: Int(lease.owner))
        (about.flags, about.cas) = (attributes.flags, attributes.cas)
        about.hasBinaryKey = attributes.state.contains(.binaryKey)
        let end = attributes.expiry.nanosecondsLeft(at: Instant(nanoseconds: 0)) ?? .max
        return ItemSnapshot(
            snapshot, about, version: attributes.version, end: Instant(nanoseconds: end))
    }

    /// Returns a snapshot of this node's copy of another node's key; nil if it has no valid one.
    public mutating func snapshotOfCopy(
        _ key: RawSpan, _ hash: KeyHash, under leases: LeaseCells, at now: ClockReading,
        _ budget: SnapshotBudget
    ) -> ItemSnapshot? {
        guard let lease = remoteCopies.find(key, hash),
            leases.covers(lease.owner, lease.session, at: now.instant)
        else { return nil }
        return snapshot(key, hash, at: Moment(now, notBefore: .lowest), budget, lease: lease)
    }
}
