// One event loop's own copies of the keys that it reads most.
//
// A loop's copy answers a read only if the locked path would give the same reply:
//
// 1. Its snapshot is current. Every change, removal and flush ends the snapshot under the lock.
// 2. Its item has not expired.
// 3. It was taken from where this read would look: an own key, a held copy, or the same region.
// 4. An own key's version is valid under the loop's routing table, and a copy has its read lease.
//
// The serve lease, owed deletes, flushes in flight and permissions are checked before, as for every
// read. A hit only loads from shared memory.
internal import Coherence
internal import DataPlane
internal import NearRegion
public import Primitives

/// The hot keys of one event loop, each with the loop's copy if it has one.
@usableFromInline
struct LoopCopies: ~Copyable {
    /// The place in which a read looks for its item.
    enum Source: Equatable {
        /// The shard, for a key that this node owns.
        case own
        /// The shard, for a copy of another node's key.
        case held
        /// The shared memory with this number, on a near node.
        case region(Int)
    }

    /// A loop's copy, without references that a read would have to count.
    struct Copy {
        let view: Snapshot.View
        let about: RegionCopy
        let version: Version
        let end: Instant
        let source: Source
        /// The object that keeps ``view`` valid, which a reply retains to send a large value.
        let keeper: Unmanaged<AnyObject>

        /// Returns true if the copy may answer a read of `key`.
        @inline(__always)
        func serves(
            _ key: UnsafeRawBufferPointer, from source: Source, under leases: LeaseCells?,
            at moment: Moment
        ) -> Bool {
            let now = moment.instant
            guard view.isCurrent, now < end, source == self.source, view.hasKey(key) else {
                return false
            }
            if source == .own {
                return version >= moment.notBefore && version.writtenEpoch >= moment.writtenSince
            }
            return leases?.covers(Int32(about.cell), about.session, at: now) == true
        }
    }

    /// This loop's reference to a snapshot, so that replies count references in private memory.
    private final class Keeper {
        let snapshot: Snapshot

        init(_ snapshot: Snapshot) { self.snapshot = snapshot }
    }

    private struct Entry {
        let hash: KeyHash
        var copy: Copy?
        var keeper: Keeper?
        /// The reads that the copy could not answer since the last attempt to take one.
        var misses = 0
    }

    /// The maximum number of keys.
    static let limit = 32
    @inlinable static var slotCount: Int { 1024 }

    /// An open-addressing table in which each slot holds an entry's index plus one, or 0.
    ///
    /// The router frees it, because a `deinit` here crashes Swift 6.3's optimiser.
    @usableFromInline let slots: UnsafeMutablePointer<UInt8>
    private var entries: [Entry] = []
    let budget: SnapshotBudget
    /// The number of reads under the lock after which the loop takes a new copy.
    ///
    /// A key that changes often is thus seldom copied. The default also brings the read counts of
    /// storage and of shared memory to their maximum of 15.
    var patience = 16

    init(_ budget: SnapshotBudget) {
        self.budget = budget
        slots = .allocate(capacity: Self.slotCount)
        slots.initialize(repeating: 0, count: Self.slotCount)
    }

    @inlinable @inline(__always)
    static func home(of hash: KeyHash) -> Int {
        Int(truncatingIfNeeded: hash.value) & (slotCount &- 1)
    }

    /// Replaces the list of keys, and keeps the copies of those that stay.
    mutating func list(_ hashes: [KeyHash]) {
        guard !hashes.isEmpty || !entries.isEmpty else { return }
        entries = hashes.prefix(Self.limit).map { hash in
            index(of: hash).map { entries[$0] } ?? Entry(hash: hash)
        }
        slots.update(repeating: 0, count: Self.slotCount)
        for (index, entry) in entries.enumerated() {
            var slot = Self.home(of: entry.hash)
            while slots[slot] != 0 { slot = (slot + 1) & (Self.slotCount - 1) }
            slots[slot] = UInt8(index + 1)
        }
    }

    /// Returns the index of a listed key.
    @inline(__always)
    func index(of hash: KeyHash) -> Int? {
        var slot = Self.home(of: hash)
        while slots[slot] != 0 {
            let index = Int(slots[slot]) &- 1
            if entries[index].hash == hash { return index }
            slot = (slot &+ 1) & (Self.slotCount &- 1)
        }
        return nil
    }

    @inline(__always)
    func copy(at index: Int) -> Copy? { entries[index].copy }

    /// Counts a read that needs the lock; returns true if the loop should now take a new copy.
    mutating func noteMiss(at index: Int) -> Bool {
        if entries[index].copy?.view.isCurrent == false { keep(nil, from: .own, at: index) }
        entries[index].misses += 1
        guard entries[index].misses >= patience else { return false }
        entries[index].misses = 0
        return true
    }

    /// Replaces a key's copy.
    mutating func keep(_ item: ItemSnapshot?, from source: Source, at index: Int) {
        guard let item else {
            entries[index].copy = nil
            entries[index].keeper = nil
            return
        }
        let keeper = Keeper(item.snapshot)
        entries[index].keeper = keeper
        entries[index].copy = Copy(
            view: item.snapshot.view, about: item.about, version: item.version, end: item.end,
            source: source, keeper: .passUnretained(keeper))
    }
}
