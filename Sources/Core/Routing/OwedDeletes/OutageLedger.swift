// The part of outage handling that all event loops of a node share.
public import Primitives

/// The keys for which a node owes deletes, its counts of soft answers, and its ``GroupBounds``.
///
/// Each event loop delivers its own deletes, but all loops treat an owed key as a miss.
public struct OutageLedger: Sendable {
    /// The memory for a node's owed deletes, which is enough for a million keys of 68 bytes.
    public static let usualBytesLimit = 256 << 20
    /// The memory that an owed delete needs in addition to its key.
    public static let overheadBytes = 200
    /// The longest time for which a stopping node delivers its owed deletes before it leaves.
    public static let stopTimeout = Timing.lastingOutage

    /// The memory beyond which ordinary keys are owed as ``flushes``; only tests lower it.
    public var bytesLimit = Self.usualBytesLimit
    /// The number of writes that got a soft answer without having been executed.
    public private(set) var earlyAnswers: UInt64 = 0
    /// The number of writes that got a late answer.
    public internal(set) var lateAnswers: UInt64 = 0
    /// The number of deletes that have been owed since the node started.
    public private(set) var total: UInt64 = 0
    /// The number of deletes that did not fit within ``bytesLimit``.
    public private(set) var overflows: UInt64 = 0
    /// The number of deletes and flushes that were given up, because no flush could stand for them.
    public internal(set) var forgotten: UInt64 = 0
    /// The prefixes that stand for the deletes that did not fit.
    public internal(set) var flushes = OwedFlushes()
    /// The bounds of the groups of keys that clients have asked for since the address reopened.
    public var groups = GroupBounds()
    private var deleteCount = 0
    private var bytes = 0
    private var isStopping = false
    /// The number of event loops that owe a delete, by key.
    private var loops: [KeyHash: Int32] = [:]

    /// Creates an empty ledger.
    public init() {}

    /// The number of deletes and flushes that are owed now.
    public var count: Int { deleteCount + flushes.count }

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
    ///
    /// No flush can stand for the delete of a backed-up key, so those may use an eighth more.
    mutating func add(_ hash: KeyHash, keyBytes: Int, mayUseReserve: Bool = false) -> Bool {
        let limit = bytesLimit + (mayUseReserve ? bytesLimit / 8 : 0)
        guard bytes + keyBytes + Self.overheadBytes <= limit else {
            overflows += 1
            return false
        }
        bytes += keyBytes + Self.overheadBytes
        loops[hash, default: 0] += 1
        deleteCount += 1
        total += 1
        return true
    }

    /// Records that an owner has confirmed a delete.
    mutating func remove(_ hash: KeyHash, keyBytes: Int) {
        bytes -= keyBytes + Self.overheadBytes
        deleteCount -= 1
        loops[hash] = loops[hash].flatMap { $0 > 1 ? $0 - 1 : nil }
        if deleteCount == 0 { loops = [:] }
    }
}
