// The part of outage handling that all event loops of a node share.
public import Primitives

/// The keys for which a node owes deletes, its counts of soft answers, and its ``GroupBounds``.
///
/// Each event loop delivers its own deletes, but all loops treat an owed key as a miss.
public struct OutageLedger: Sendable {
    /// The maximum memory of a node's owed deletes; further writes get errors.
    public static let bytesLimit = 4 << 20
    /// The memory that an owed delete needs in addition to its key.
    static let overheadBytes = 160
    /// The longest time for which a stopping node delivers its owed deletes before it leaves.
    ///
    /// A lost owner is replaced in about half this time.
    public static let stopTimeout = Outage.limit

    /// The number of writes that got a soft answer without having been executed.
    public private(set) var earlyAnswers: UInt64 = 0
    /// The number of writes to a lost owner that were answered after a delete at the new owner.
    public internal(set) var lateAnswers: UInt64 = 0
    /// The number of deletes that have been owed since the node started.
    public private(set) var total: UInt64 = 0
    /// The number of deletes that could not be owed because of ``bytesLimit``.
    public private(set) var overflows: UInt64 = 0
    /// The number of deletes that are owed now.
    public private(set) var count = 0
    /// The bounds of the groups of keys that clients have asked for since the address reopened.
    public var groups = GroupBounds()
    private var bytes = 0
    private var isStopping = false
    /// The number of event loops that owe a delete, by key.
    private var loops: [KeyHash: Int32] = [:]

    /// Creates an empty ledger.
    public init() {}

    /// Returns true if any event loop owes a delete of the key.
    public func contains(_ hash: KeyHash) -> Bool { loops[hash] != nil }

    /// Ends early answers, because the node has begun to stop.
    public mutating func beginStop() { isStopping = true }

    /// Counts an early answer, or returns false if the write must get an error.
    mutating func admitEarlyAnswer() -> Bool {
        guard !isStopping else { return false }
        earlyAnswers += 1
        return true
    }

    /// Records an owed delete, or returns false if there is no room for it.
    mutating func add(_ hash: KeyHash, keyBytes: Int) -> Bool {
        guard bytes + keyBytes + Self.overheadBytes <= Self.bytesLimit else {
            overflows += 1
            return false
        }
        bytes += keyBytes + Self.overheadBytes
        loops[hash, default: 0] += 1
        count += 1
        total += 1
        return true
    }

    /// Records that an owner has confirmed a delete.
    mutating func remove(_ hash: KeyHash, keyBytes: Int) {
        bytes -= keyBytes + Self.overheadBytes
        count -= 1
        loops[hash] = loops[hash].flatMap { $0 > 1 ? $0 - 1 : nil }
        if count == 0 { loops = [:] }
    }
}
