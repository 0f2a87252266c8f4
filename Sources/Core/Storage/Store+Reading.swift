// The hot path of a read, which gets everything for the reply in one pass over the item's header.
internal import CIntrinsics
public import Primitives

/// An item with the fields needed to answer a `get`; valid as long as ``item`` is.
public struct RetrievedItem {
    /// The item's handle.
    public let item: Item
    /// The value's bytes; empty if it is on flash.
    public let value: UnsafeRawBufferPointer
    /// The size of the value, wherever it is.
    public let valueCount: Int
    /// The client's opaque 32-bit flags.
    public let flags: UInt32
    /// The item's stale, win and placeholder flags.
    ///
    /// Retrieving a placeholder does not count as a read.
    public let state: ItemState

    /// True if the value must be read from flash.
    @inlinable
    public var isOnFlash: Bool { value.count != valueCount }
}

/// The result of a read.
public enum Retrieval {
    case found(RetrievedItem)
    /// The key has no item.
    case missing
    /// The key's item must not be served; ``Store/absence(of:hash:at:notBefore:)`` says why.
    case invalid
}

extension Store {
    /// Combines ``find(_:hash:at:notBefore:writtenSince:)`` and ``noteRead(_:at:)``, and decodes
    /// the reply's fields.
    public mutating func retrieve(
        _ key: RawSpan, hash: KeyHash, at now: Instant, notBefore: Version, writtenSince: UInt64 = 0
    ) -> Retrieval {
        let mixed = mixed(hash)
        let keyCount = key.byteCount
        guard let item = key.withUnsafeBytes({ locate($0, mixed) }) else { return .missing }
        let layout = item.layout
        let options = layout.options
        let plain = options.isDisjoint(with: ItemOptions.layout)
        if layout.version < notBefore || isFlushed(layout) { return .invalid }
        if writtenSince != 0 && layout.version.writtenEpoch < writtenSince { return .invalid }
        var flags: UInt32 = 0
        if !plain {
            if layout.expiry.hasPassed(at: now) { return .invalid }
            if options.contains(.flags) {
                flags = layout.address.load(fromByteOffset: ItemLayout.headerBytes, as: UInt32.self)
            }
            if layout.isReference { return retrieve(reference: item, flags: flags, at: now) }
        }
        let state = layout.state
        if !state.contains(.stub) { noteRead(item, at: now) }
        let start =
            plain ? layout.address + (ItemLayout.headerBytes &+ keyCount) : layout.valueStart
        let count = layout.valueCount
        return .found(
            RetrievedItem(
                item: item, value: UnsafeRawBufferPointer(start: start, count: count),
                valueCount: count, flags: flags, state: state))
    }

    @inline(never)
    private mutating func retrieve(reference item: Item, flags: UInt32, at now: Instant)
        -> Retrieval
    {
        guard !flash.hasLost(item.layout) else { return .invalid }
        noteRead(item, at: now)
        return .found(
            RetrievedItem(
                item: item, value: UnsafeRawBufferPointer(start: nil, count: 0),
                valueCount: item.layout.wholeValueCount, flags: flags, state: item.layout.state))
    }
}

// MARK: Snapshots

// Snapshots of hot items, which event loops read without the shard's lock.
//
// Every function that changes or removes a servable item ends its snapshot: `put`, `link`,
// `setAttributes`, `remove`, `evicted`, `end` and `updateFloor`. The reader checks the expiry.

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
