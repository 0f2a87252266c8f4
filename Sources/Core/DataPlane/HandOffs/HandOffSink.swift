// The target side of a hand-off, for one shard.
import Placement
import Primitives
import Storage

/// The state of one shard while it receives arcs.
///
/// The shard first purges any items that it already has in these arcs. Otherwise items deleted at
/// the source would survive here, because the source sends only existing items. Items known to be
/// unchanged may be kept (``WarmReturn``). Until the hand-off ends, only the source may store items
/// of these arcs here.
struct HandOffSink {
    /// The hand-off ID.
    let id: UInt64
    let arcs: ArcSet
    /// Returns the lowest valid version of a key, according to the newest routing table.
    let minVersion: @Sendable (RawSpan, KeyHash) -> Version
    /// The epoch before which some address hides values, which must therefore keep their age.
    var newestBound: UInt64 = 0
    /// The scan that removes the shard's old items before new ones arrive.
    ///
    /// It is nil until the shard knows which items it may keep.
    var purge: Purge?
    /// True in a quick return, which needs no purge.
    var keepsAll = false
    /// The latest attempt number of each incoming stream, or 0 if the stream has not started.
    private var attempts: [UInt32] = []

    init(
        _ id: UInt64, _ arcs: ArcSet, minVersion: @escaping @Sendable (RawSpan, KeyHash) -> Version
    ) {
        self.id = id
        self.arcs = arcs
        self.minVersion = minVersion
    }

    /// Returns this sink with the bounds of a newer routing table.
    ///
    /// Assigning the closure in place would leak the old one and its table: optimised builds of
    /// Swift 6.3 omit the release.
    func with(minVersion: @escaping @Sendable (RawSpan, KeyHash) -> Version) -> HandOffSink {
        var next = HandOffSink(id, arcs, minVersion: minVersion)
        (next.purge, next.keepsAll) = (purge, keepsAll)
        next.attempts = attempts
        return next
    }

    /// True once the shard has removed all items of the arcs except those it may keep.
    var isPurged: Bool { purge?.isDone ?? keepsAll }

    /// Starts or restarts a stream, so that late messages from its earlier attempts are ignored.
    mutating func open(_ header: HandOffHeader) {
        if attempts.count < header.streamCount {
            attempts += Array(repeating: 0, count: header.streamCount - attempts.count)
        }
        attempts[header.stream] = max(attempts[header.stream], header.attempt)
    }

    /// Returns true if this message belongs to the newest attempt of its stream, and may be
    /// applied.
    func accepts(_ header: HandOffHeader) -> Bool {
        header.id == id && header.stream < attempts.count
            && attempts[header.stream] == header.attempt && isPurged
    }
}

/// The removal of a shard's items in a set of arcs.
struct Purge {
    let arcs: ArcSet
    /// If set, only items with a lower version are removed.
    private let bound: Version?
    /// The items that survive the purge, with their new versions.
    private let kept: KeptItems?
    private var sweep = Sweep()
    /// The number of items kept.
    private(set) var keptCount = 0

    init(_ arcs: ArcSet, below bound: Version? = nil, keeping kept: KeptItems? = nil) {
        self.arcs = arcs
        self.bound = bound
        self.kept = kept
    }

    var isDone: Bool { sweep.isDone }

    /// The highest epoch among the new versions of the items that survive the purge.
    var keptEpoch: UInt64 { kept?.latestEpoch ?? 0 }

    /// Purges the next items, and leaves those that are backups under `plan`.
    mutating func step(_ store: inout Store, sparing plan: BackupPlan? = nil, at now: Instant) {
        let count = sweep.step(&store, at: now) { [arcs, bound, kept] item in
            let key = item.keyBytes
            let hash = KeyHash(of: key.bytes)
            guard arcs.contains(key.bytes, hash) else { return .keep }
            if let bound, item.attributes.version >= bound { return .keep }
            if plan?.keeps(item.attributes.version, key.bytes, hash) == true { return .keep }
            guard let version = kept?.version(of: item, key.bytes, hash) else { return .remove }
            return .restamp(version, keepsCAS: false)
        }
        keptCount += count
    }
}
