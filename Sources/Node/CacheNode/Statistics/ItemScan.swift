// An incremental scan of all items on a node, used by key dumps and `stats sizes`.
internal import DataPlane
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Storage

/// A cursor for scanning all shards.
///
/// An item that exists throughout the scan is visited at least once, and may be visited twice if
/// its shard's index grows.
struct ItemScan {
    /// The most items, and buckets, scanned per shard lock acquisition; about 50 microseconds.
    private static let stepLimit = 256
    /// The number of lock acquisitions before the scan yields to other connections.
    private static let holdLimit = 32

    private var shard = 0
    private var cursor = ShardCursor(bucketsPerStep: Self.stepLimit)
    /// A reusable buffer for the items of one step.
    private var found: [Item] = []

    /// Calls `body` for each item until the scan ends, `isFull` returns true or the scan must
    /// yield.
    ///
    /// - Returns: True if items may remain.
    mutating func advance(
        _ shared: NodeShared, at now: ClockReading, until isFull: () -> Bool,
        _ body: (inout ShardInstance, Item) -> Void
    ) -> Bool {
        var holds = 0
        while shard < shared.shards.access.count && holds < Self.holdLimit && !isFull() {
            holds += 1
            step(shared.shards.access, at: now, body)
        }
        return shard < shared.shards.access.count
    }

    private mutating func step(
        _ shards: ShardAccess, at now: ClockReading, _ body: (inout ShardInstance, Item) -> Void
    ) {
        shards.withShard(shard) { instance in
            found.removeAll(keepingCapacity: true)
            instance.store.visit(&cursor, at: now.instant) { item in
                found.append(item)
                return found.count < Self.stepLimit
            }
            for item in found { body(&instance, item) }
        }
        guard cursor.isFinished else { return }
        cursor = ShardCursor(bucketsPerStep: Self.stepLimit)
        shard += 1
    }
}

/// `lru_crawler metadump`, `lru_crawler mgdump` and `stats cachedump`.
struct DumpStream: ReplyStream {
    let ticket: DumpTicket
    let listing: ItemListing
    /// The keys that are listed.
    let keys: KeyScope
    /// The number of lines left before the limit.
    var left: Int
    /// The number of bytes left before the limit.
    var bytesLeft: Int
    private var scan = ItemScan()
    /// The number of shards that are known to have loaded the previous process's items.
    private var loadedShards = 0

    init(
        _ listing: ItemListing, _ ticket: DumpTicket, of keys: KeyScope = KeyScope(),
        limit: Int = .max, bytes: Int = .max
    ) {
        self.listing = listing
        self.ticket = ticket
        self.keys = keys
        left = limit
        bytesLeft = bytes
    }

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        // Items that are still loading would be missing from the dump, and be served after it.
        let shards = shared.shards.access
        while loadedShards < shards.count {
            if shards.withShard(loadedShards, { $0.store.isReopening }) { return .waiting }
            loadedShards += 1
        }
        let start = reply.count
        let room = min(StreamStep.pieceBytes, bytesLeft)
        var left = left
        let before = left
        let origin = shared.clock.originSeconds
        let goesOn = scan.advance(
            shared, at: now, until: { reply.count - start >= room || left == 0 }
        ) { shard, item in
            guard left > 0, shard.store.isItem(item, under: keys.prefix),
                !keys.excluded.contains(where: { shard.store.isItem(item, under: $0) })
            else { return }
            left -= 1
            shard.describe(item, as: listing, at: now.instant, origin: origin, to: &reply)
        }
        ticket.noteChecked(before - left)
        self.left = left
        bytesLeft -= min(bytesLeft, reply.count - start)
        if goesOn && left > 0 && bytesLeft > 0 { return .more }
        reply.append(listing == .mgdump ? "EN\r\n" : "END\r\n")
        return .ended
    }
}

/// Streams `stats sizes`, a histogram of item sizes with memcached's buckets.
struct SizesStream: ReplyStream {
    /// Buckets are 32 bytes wide up to this size, and ``coarseStep`` wide above it.
    private static let fineLimit = 1 << 20
    private static let fineStep = 32
    private static let coarseStep = 64 << 10

    let ticket: DumpTicket
    private var scan = ItemScan()
    private var counts: [UInt64]
    private var next = 0

    init(_ ticket: DumpTicket, itemSizeLimit: Int) {
        self.ticket = ticket
        let fine = Self.fineLimit / Self.fineStep
        let coarse = max(0, itemSizeLimit - Self.fineLimit) / Self.coarseStep
        // The extra buckets cover the key and header added to the largest value.
        counts = Array(repeating: 0, count: fine + coarse + 3)
    }

    /// Returns the first bucket whose upper bound is at least `bytes`.
    static func step(of bytes: Int) -> Int {
        if bytes <= fineLimit { return (bytes + fineStep - 1) / fineStep }
        return fineLimit / fineStep + (bytes - fineLimit + coarseStep - 1) / coarseStep
    }

    /// Returns the upper bound of a bucket in bytes.
    static func size(ofStep step: Int) -> Int {
        let fine = fineLimit / fineStep
        return step <= fine ? step * fineStep : fineLimit + (step - fine) * coarseStep
    }

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        var checked = 0
        let goesOn = scan.advance(shared, at: now, until: { false }) { shard, item in
            checked += 1
            let step = min(Self.step(of: shard.store.bytes(of: item)), counts.count - 1)
            counts[step] += 1
        }
        ticket.noteChecked(checked)
        if goesOn { return .more }
        let start = reply.count
        while next < counts.count && reply.count - start < StreamStep.pieceBytes {
            if counts[next] > 0 {
                reply.append(text: "STAT \(Self.size(ofStep: next)) \(counts[next])\r\n")
            }
            next += 1
        }
        guard next == counts.count else { return .more }
        reply.append("END\r\n")
        return .ended
    }
}
