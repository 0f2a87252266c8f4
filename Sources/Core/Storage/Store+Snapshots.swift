// Snapshots of hot items, which event loops read without the shard's lock.
//
// Every function that changes or removes a servable item ends its snapshot: `put`, `link`,
// `setAttributes`, `remove`, `evicted`, `end` and `updateFloor`. The reader checks the expiry.
public import Primitives

extension Store {
    /// Returns the current snapshot of an item; nil if it is on flash, or there is no room.
    public mutating func snapshot(
        of item: Item, hash: KeyHash, _ budget: SnapshotBudget
    ) -> Snapshot? {
        guard !item.isOnFlash else { return nil }
        return snapshots.take(mixed(hash), key: item.keyBytes, value: item.valueBytes, budget)
    }

    /// Ends the snapshot of a key whose item stays in the store, but must no longer be served.
    public mutating func endSnapshot(of hash: KeyHash) { snapshots.end(mixed(hash)) }

    /// Ends every snapshot.
    public mutating func endSnapshots() { snapshots.endAll() }

    /// Ends the snapshot of an item that is about to be removed.
    @inline(__always)
    mutating func endSnapshot(of layout: ItemLayout) {
        if !snapshots.isEmpty { snapshots.end(mixedHash(of: layout)) }
    }

    /// Marks the items whose snapshots are in use as frequently read, since those reads leave no
    /// trace.
    ///
    /// Call this before a series of evictions, which would never end if it were called in between.
    mutating func noteSnapshotReads(at now: Instant) {
        guard !snapshots.isEmpty else { return }
        snapshots.dropUnused()
        snapshots.forEach { mixed, key in
            guard let item = locate(key, mixed) else { return }
            item.layout.noteRead(second: Self.second(now))
            Index.setFrequency(item.word, Self.frequencyLimit)
        }
    }
}
