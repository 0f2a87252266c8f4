// The writer's list of the snapshots that it has given out.

/// The current snapshots of the items behind one lock, which the caller holds.
///
/// The owner of the list must end an item's snapshot whenever it changes or removes the item,
/// before it releases the lock. A current snapshot therefore always equals its item.
public struct Snapshots: Sendable {
    /// The maximum number of snapshots in one list.
    public static let limit = 256

    /// One bit for the low six bits of each listed hash, so that other keys need no search.
    @usableFromInline var bits: UInt64 = 0
    private var listed: [(hash: UInt64, snapshot: Snapshot)] = []

    /// Creates an empty list.
    public init() {}

    /// True if no snapshot is current.
    @inlinable
    public var isEmpty: Bool { bits == 0 }

    /// Returns an item's current snapshot, and takes one if there is none; nil if there is no room.
    public mutating func take(
        _ hash: UInt64, key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer,
        _ budget: SnapshotBudget
    ) -> Snapshot? {
        if let known = listed.first(where: { $0.hash == hash })?.snapshot {
            return known.view.hasKey(key) ? known : nil
        }
        guard listed.count < Self.limit, value.count <= SnapshotBudget.valueLimit,
            let fresh = Snapshot(key: key, value: value, budget)
        else { return nil }
        listed.append((hash, fresh))
        bits |= 1 &<< hash
        return fresh
    }

    /// Ends the snapshot of the item with this hash, if it has one.
    @inlinable @inline(__always)
    public mutating func end(_ hash: UInt64) {
        if bits & 1 &<< hash != 0 { endListed(hash) }
    }

    @usableFromInline @inline(never)
    mutating func endListed(_ hash: UInt64) {
        if let place = listed.firstIndex(where: { $0.hash == hash }) { remove(at: place) }
    }

    /// Ends every snapshot.
    public mutating func endAll() {
        while !listed.isEmpty { remove(at: listed.count - 1) }
    }

    /// Frees the snapshots that nobody else refers to.
    public mutating func dropUnused() {
        for place in listed.indices.reversed()
        where isKnownUniquelyReferenced(&listed[place].snapshot) { remove(at: place) }
    }

    /// Calls `body` with the hash and the key of each snapshot.
    public func forEach(_ body: (UInt64, UnsafeRawBufferPointer) -> Void) {
        for entry in listed { body(entry.hash, entry.snapshot.view.key) }
    }

    private mutating func remove(at place: Int) {
        listed.remove(at: place).snapshot.end()
        bits = listed.reduce(0) { $0 | 1 &<< $1.hash }
    }
}
