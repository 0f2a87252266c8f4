// The state that the loops of a simulated process share.

import Coherence
import Placement
import Primitives
import Routing

/// A process's shards, sessions and leases.
final class ClusterMemory: NearHost {
    /// The maximum number of owners with a read lease.
    static let owners = 64

    let shards: [ClusterShard]
    /// The sessions with nodes that hold copies of this node's keys.
    var sessions: ReadSessions
    /// The read leases for this node's copies of other nodes' keys.
    var leases: ReadLeaseTable
    /// A near node's fetches, which must exist before its routers do, and its shared memory.
    var fetches: NearFetches?
    var regions: [NearMemory] = []
    /// The process's ID if it is a guest, which must be known before its routers exist.
    var guestID: NodeID?
    var progress = HandOffProgress()
    var flash: ClusterFlash?
    /// The deletes that the process owes.
    var outages = OutageLedger()
    /// The contents of each loop's file of owed deletes.
    var owedFiles = Array(repeating: [OwedDelete](), count: WholeCluster.loopsPerNode)
    /// The clients' flushes in flight, and the observer's records of them.
    var flushes = PendingFlushes()
    var clientFlushes: [ClientFlush] = []
    /// True if the planted bug that serves items below their arc's minimum version is active.
    var ignoresBounds = false
    /// The hashes of the run's keys, by key index.
    private let hashes: [KeyHash]
    private let cells = UnsafeMutableRawPointer.allocate(
        byteCount: owners * LeaseCells.cellBytes, alignment: 64)

    init(_ shards: [ClusterShard], hashes: [KeyHash], bootID: UInt64, at now: Instant) {
        self.shards = shards
        self.hashes = hashes
        sessions = ReadSessions(
            bootID: bootID,
            at: Instant(nanoseconds: now.nanoseconds - 2 * ReadSessions.longestLease))
        leases = ReadLeaseTable(
            LeaseCells(at: UInt(bitPattern: cells), count: Self.owners), limit: Self.owners)
    }

    deinit { cells.deallocate() }

    func useFetches<Result: Sendable>(_ body: (inout NearFetches) -> Result) -> Result {
        guard var taken = fetches.take() else { preconditionFailure("the fetches are locked") }
        defer { fetches = taken }
        return body(&taken)
    }

    func forEachRegion(_ body: (any MirroredRegion) -> Void) {
        for region in regions { body(region) }
    }

    /// Returns a key's shard, or the first shard for a key that is not part of the run.
    func shard(of hash: KeyHash) -> Int { (hashes.firstIndex(of: hash) ?? 0) % shards.count }

    /// Returns a key's lowest valid version, as a planted bug may make the shards see it.
    func bound(_ notBefore: Version) -> Version { ignoresBounds ? .lowest : notBefore }

    /// Returns the expiry of the read lease from an owner.
    func endOfLease(from owner: NodeID) -> Instant {
        leases.entries.first { $0.owner == owner }?.lease.end ?? Instant(nanoseconds: .min)
    }
}

/// The observer's record of an incoming hand-off at a process.
struct ClusterArrival {
    /// The hand-off, as described by the process's newest table.
    var handOff: HandOff
    /// True once the target has received everything or has given up.
    var isOver = false
    /// True from when the target gives up until it installs a table without the hand-off.
    var isAbandoned = false
    /// True once the target has agreed to a quick return.
    var keepsAll = false
    /// The oldest epoch in which the target minted versions for items sent under a newer table.
    var laggingEpoch = UInt64.max
    /// The outdated items that the target had when the hand-off began, by key.
    var outdated: [Int: StoredValue] = [:]
    /// The keys evicted during the hand-off.
    var evicted: Set<Int> = []
    /// The items that had arrived by the source's final message, by key.
    var received: [Int: StoredValue] = [:]

    /// Returns true if items arrived before the shards reached the epoch of the `flush_all` that
    /// set `bound`, in which case that flush removes them even if they were written after it.
    func mayHaveComeBefore(_ bound: Version) -> Bool {
        laggingEpoch < bound.value >> Version.counterBits
    }
}
