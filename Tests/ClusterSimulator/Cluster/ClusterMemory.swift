// The state that the loops of a simulated process share.

import Coherence
import Placement
import Primitives
import Routing

/// A process's shards, sessions and leases.
final class ClusterMemory {
    /// Owners that copies may come from.
    private static let owners = 64

    let shards: [ClusterShard]
    /// With nodes that hold copies of this one's keys.
    var sessions: ReadSessions
    /// For copies of other nodes' keys.
    var leases: ReadLeaseTable
    var progress = HandOffProgress()
    /// True if the bug is planted by which items below their arc's bound are served.
    var ignoresBounds = false
    /// The hashes of the run's keys, by their numbers.
    private let hashes: [KeyHash]
    private let cells = UnsafeMutableRawPointer.allocate(
        byteCount: owners * LeaseCells.cellBytes, alignment: 64)

    init(_ shards: [ClusterShard], hashes: [KeyHash], life: UInt64, at now: Instant) {
        self.shards = shards
        self.hashes = hashes
        sessions = ReadSessions(
            life: life, at: Instant(nanoseconds: now.nanoseconds - 2 * ReadSessions.longestLease))
        leases = ReadLeaseTable(
            LeaseCells(at: UInt(bitPattern: cells), count: Self.owners), limit: Self.owners)
    }

    deinit { cells.deallocate() }

    /// Returns the shard of a key; the first for any that the run does not have.
    func shard(of hash: KeyHash) -> Int { (hashes.firstIndex(of: hash) ?? 0) % shards.count }

    /// Returns the end of the read lease that an owner has given.
    func endOfLease(from owner: NodeID) -> Instant {
        leases.entries.first { $0.owner == owner }?.lease.end ?? Instant(nanoseconds: .min)
    }
}

/// The observer's record of arcs that come to a process.
struct ClusterArrival {
    /// The hand-off, as the process's newest table tells of it.
    var handOff: HandOff
    /// True once the target has all, or has given up.
    var isOver = false
    /// True from when the process has given up waiting until it has a table without the hand-off.
    var isAbandoned = false
    /// The oldest epoch in which the target has minted versions for items of a newer table.
    var laggingEpoch = UInt64.max
    /// Keys that were let go meanwhile as memory was short.
    var evicted: Set<Int> = []
    /// The items that had come when the source had said its last word, by key.
    var received: [Int: StoredValue] = [:]

    /// Returns true if items came while the shards were in an epoch before the `flush_all` that
    /// made `bound`: they end with it, even those that were written after it.
    func mayHaveComeBefore(_ bound: Version) -> Bool {
        laggingEpoch < bound.value >> Version.counterBits
    }
}
