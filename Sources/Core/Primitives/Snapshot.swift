// An unchanging copy of an item's key and value, which event loops read without a lock.
internal import CIntrinsics

/// An item's key and value at one moment, and a mark that says whether they are still current.
///
/// The bytes never change. The mark is written once, by ``Snapshots``, so every core keeps the
/// whole snapshot in its own cache until the item changes.
public final class Snapshot: Sendable {
    /// The bytes and the mark of a snapshot, valid for as long as the snapshot is kept.
    ///
    /// Reading through a view changes no reference count, which would be a write to shared memory.
    public struct View: Sendable {
        fileprivate let address: UInt
        fileprivate let keyCount, valueCount: Int

        fileprivate var mark: UnsafeMutablePointer<UInt64>? { .init(bitPattern: address) }

        /// False once the item has changed or is gone.
        public var isCurrent: Bool { kiln_load_ordered(mark) == 0 }

        /// The item's key.
        public var key: UnsafeRawBufferPointer {
            .init(start: UnsafeRawPointer(bitPattern: address &+ 8), count: keyCount)
        }

        /// The item's value.
        public var value: UnsafeRawBufferPointer {
            let start = address &+ 8 &+ UInt(bitPattern: keyCount)
            return .init(start: UnsafeRawPointer(bitPattern: start), count: valueCount)
        }

        /// Returns true if this is a snapshot of `other`.
        public func hasKey(_ other: UnsafeRawBufferPointer) -> Bool {
            other.count == keyCount
                && kiln_equal(other.baseAddress, key.baseAddress, UInt(bitPattern: keyCount)) != 0
        }
    }

    /// The size of a cache line, which a snapshot shares with nothing that is written.
    private static let lineBytes = 64

    /// The snapshot's contents.
    public let view: View
    private let budget: SnapshotBudget

    /// Copies a key and a value, or returns nil if the budget has no room for them.
    public init?(
        key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer, _ budget: SnapshotBudget
    ) {
        guard budget.reserve(value.count) else { return nil }
        let count = (8 + key.count + value.count + Self.lineBytes - 1) & -Self.lineBytes
        let bytes = UnsafeMutableRawBufferPointer.allocate(
            byteCount: count, alignment: Self.lineBytes)
        bytes.storeBytes(of: 0, as: UInt64.self)
        UnsafeMutableRawBufferPointer(rebasing: bytes[8...]).copyMemory(from: key)
        UnsafeMutableRawBufferPointer(rebasing: bytes[(8 + key.count)...]).copyMemory(from: value)
        view = View(
            address: UInt(bitPattern: bytes.baseAddress), keyCount: key.count,
            valueCount: value.count)
        self.budget = budget
    }

    deinit {
        view.mark?.deallocate()
        budget.release(view.valueCount)
    }

    /// Marks the snapshot as outdated, for every thread.
    public func end() { kiln_store_ordered(view.mark, 1) }
}

/// The memory that the values of all snapshots of a node may take.
public final class SnapshotBudget: Sendable {
    /// The size of the largest value that ``Snapshots`` copies, and of the smallest budget.
    ///
    /// A lock is held while a value is copied, and costs little next to sending a larger one.
    public static let valueLimit = 2 << 20

    /// The most bytes that snapshots may take.
    public let limit: Int
    private let address: UInt

    /// Creates a budget of this many bytes, or of ``valueLimit`` if that is more.
    public init(limit: Int = 0) {
        self.limit = max(Self.valueLimit, limit)
        let word = UnsafeMutablePointer<UInt64>.allocate(capacity: 1)
        word.initialize(to: 0)
        address = UInt(bitPattern: word)
    }

    deinit { used?.deallocate() }

    private var used: UnsafeMutablePointer<UInt64>? { .init(bitPattern: address) }

    /// The bytes that snapshots take now.
    public var usedBytes: Int { Int(kiln_load_relaxed(used)) }

    fileprivate func reserve(_ count: Int) -> Bool {
        if kiln_add_relaxed(used, UInt64(count)) <= limit { return true }
        release(count)
        return false
    }

    fileprivate func release(_ count: Int) { _ = kiln_add_relaxed(used, 0 &- UInt64(count)) }
}
