// Finds the items that a backup node lacks, a few buckets at a time.
import Placement
import Primitives
import Storage

/// A shard's scan for its backup: first for all items, and later again for those that are read.
struct BackupScan {
    /// The place from which a scan continues.
    struct Position {
        var cursor = ShardCursor(bucketsPerStep: 96)
        /// True if the scan looks only for items that have been read.
        let isRefresh: Bool
    }

    /// The size above which an item is sent after its bucket, so that messages stay small.
    private static let largeBytes = 8 << 10

    /// The next position; nil if no scan is under way.
    private var position: Position?
    /// The large items that are still to be sent, and the position at which they were found.
    private var large: (keys: [[UInt8]], foundAt: Position)?
    /// True from a scan's first step until all its messages are confirmed.
    private var isUnconfirmed = false
    /// The plan under which all items have been confirmed, if the backup has continued since.
    private(set) var completed: BackupPlan?
    private var wantsRefresh = false

    /// The position to return to if the next message is lost; nil if there is nothing to send.
    var start: Position? { large?.foundAt ?? position }

    /// Starts a scan for the items that a new plan adds.
    mutating func begin() { rewind(to: Position(isRefresh: false)) }

    mutating func rewind(to start: Position) {
        position = start
        large = nil
    }

    /// Asks for another scan of the items that are read, after the one that is under way.
    mutating func refresh() {
        if !isUnconfirmed && start == nil {
            rewind(to: Position(isRefresh: true))
        } else {
            wantsRefresh = true
        }
    }

    /// Ends the scan if it has nothing left to send; call this once its messages are confirmed.
    mutating func finish(_ plan: BackupPlan) {
        guard start == nil, isUnconfirmed else { return }
        isUnconfirmed = false
        completed = plan
        if wantsRefresh { rewind(to: Position(isRefresh: true)) }
        wantsRefresh = false
    }

    /// The keys that ``takeLarge()`` returns, in that order.
    var largeKeys: some Sequence<[UInt8]> { (large?.keys ?? []).reversed() }

    /// Returns the next large item's key.
    mutating func takeLarge() -> [UInt8]? {
        defer { if large?.keys.isEmpty == true { large = nil } }
        return large?.keys.popLast()
    }

    /// Returns the small items of the next buckets that must be sent, about `room` bytes of them.
    mutating func step(_ store: inout Store, _ plan: BackupPlan, room: Int, at now: Instant)
        -> [(item: Item, hash: KeyHash, bound: Version)]
    {
        guard let from = position else { return [] }
        isUnconfirmed = true
        let known = from.isRefresh ? nil : completed
        var next = from
        var room = room
        var keys: [[UInt8]] = []
        var found: [(item: Item, hash: KeyHash, bound: Version)] = []
        store.visit(&next.cursor, frequency: from.isRefresh ? 1 : 0, at: now) { item in
            let key = item.keyBytes
            guard plan.table.isChosen(key.bytes), case let hash = KeyHash(of: key.bytes),
                let bound = plan.bound(ofOwn: key.bytes, hash),
                known?.bound(ofOwn: key.bytes, hash) != bound,
                item.attributes.version >= plan.table.minVersion(of: key.bytes, hash)
            else { return true }
            if item.isOnFlash || item.valueBytes.count > Self.largeBytes {
                keys.append(Array(key))
                return true
            }
            found.append((item, hash, bound))
            // The backup node's clients wait while it stores a message, so count each item too.
            room -= key.count + item.valueBytes.count + 400
            return room > 0
        }
        large = keys.isEmpty ? nil : (keys, from)
        position = next.cursor.isFinished ? nil : next
        return found
    }
}
