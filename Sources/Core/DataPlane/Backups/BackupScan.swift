// Finds the items that a backup node lacks, a few buckets at a time.
import Placement
import Primitives
import Storage

/// A shard's scans for one backup node, one at a time.
struct BackupScan {
    /// The items that a scan looks for.
    enum Purpose {
        /// The items of the arcs whose role is not complete.
        case copy
        /// The items that have been read, which the backup node may have evicted.
        case refresh
        /// All items, because a count after a restart has found that the backup node lacks some.
        case repair
        /// All items, of which only the keys are sent.
        case count
    }

    /// The place from which a scan continues.
    struct Position {
        var cursor = ShardCursor(bucketsPerStep: 96)
        let purpose: Purpose
    }

    /// The size above which an item is sent after its bucket, so that messages stay small.
    private static let largeBytes = 8 << 10

    /// The next position; nil if no scan is under way.
    private var position: Position?
    /// The large items that are still to be sent, and the position at which they were found.
    private var large: (keys: [[UInt8]], foundAt: Position)?
    /// The scan that has begun, until all its messages are confirmed.
    private(set) var purpose: Purpose?
    private var wantsRefresh = false

    /// The position to return to if the next message is lost; nil if there is nothing to send.
    var start: Position? { large?.foundAt ?? position }

    mutating func begin(_ purpose: Purpose) {
        self.purpose = purpose
        rewind(to: Position(purpose: purpose))
    }

    mutating func rewind(to start: Position) {
        position = start
        large = nil
    }

    /// Asks for another scan of the items that are read, after the one that is under way.
    mutating func refresh() {
        wantsRefresh = purpose != nil
        if purpose == nil { begin(.refresh) }
    }

    /// Ends the scan; call this once it has nothing left to send and its messages are confirmed.
    mutating func finish() { purpose = nil }

    /// Begins the refresh that had to wait, if no other scan is under way.
    mutating func resumeRefresh() { if wantsRefresh { refresh() } }

    /// The keys that ``takeLarge()`` returns, in that order.
    var largeKeys: some Sequence<[UInt8]> { (large?.keys ?? []).reversed() }

    /// Returns the next large item's key.
    mutating func takeLarge() -> [UInt8]? {
        defer { if large?.keys.isEmpty == true { large = nil } }
        return large?.keys.popLast()
    }

    /// Returns the small items of the next buckets that must be sent, about `room` bytes of them.
    mutating func step(
        _ store: inout Store, _ plan: BackupPlan, for node: NodeID, room: Int, at now: Instant
    ) -> [(item: Item, hash: KeyHash)] {
        guard let from = position else { return [] }
        var next = from
        var room = room
        var keys: [[UInt8]] = []
        var found: [(item: Item, hash: KeyHash)] = []
        let sendsValues = from.purpose != .count
        store.visit(&next.cursor, frequency: from.purpose == .refresh ? 1 : 0, at: now) { item in
            let key = item.keyBytes
            guard plan.table.isBackedUp(key.bytes), case let hash = KeyHash(of: key.bytes),
                let role = plan.place(ofOwn: key.bytes, hash)?.role(of: node),
                from.purpose != .copy || role.state != .complete,
                item.attributes.version >= plan.table.minVersion(of: key.bytes, hash)
            else { return true }
            if sendsValues, item.isOnFlash || item.valueBytes.count > Self.largeBytes {
                keys.append(Array(key))
                return true
            }
            found.append((item, hash))
            // The backup node's clients wait while it stores a message, so count each item too.
            room -= key.count + 400 + (sendsValues ? item.valueBytes.count : 0)
            return room > 0
        }
        large = keys.isEmpty ? nil : (keys, from)
        position = next.cursor.isFinished ? nil : next
        return found
    }
}
