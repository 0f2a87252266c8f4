internal import DataPlane
internal import Primitives

/// Tracks the fill leases that an event loop's clients and peers wait for, and reports when they
/// end.
struct FillEndings: Sendable {
    /// The maximum number of keys for which other nodes can await the end of a fill lease.
    private static let listenerLimit = 4_096

    private let loop, loops: Int
    /// The links to the nodes that wait for a fill lease to end, keyed by the key's hash.
    ///
    /// No node waits any more from the time that goes with them.
    private var listeners: [UInt64: (links: [ConnectionNumber], until: Instant)] = [:]
    /// True if another node is waiting for a fill lease to end.
    var hasListeners: Bool { !listeners.isEmpty }
    /// The fill leases that have ended but have not been reported to the event loops yet.
    private var endings: [FillLeases.Ending] = []
    /// True if some fill leases have ended and the event loops must be notified.
    var hasUndistributed: Bool { !endings.isEmpty }
    /// The keys whose fill leases have ended, so that reads waiting for them can be retried.
    private var over: [KeyHash] = []
    /// True if a fill lease has ended and the reads waiting for it have not been woken yet.
    var hasEnded: Bool { !over.isEmpty }
    /// The shards that have fill leases for which this event loop is waiting.
    private var shards: [Int] = []

    /// Creates the state for one event loop.
    init(loop: Int, of loops: Int) {
        self.loop = loop
        self.loops = loops
    }

    /// Collects a shard's notifications of fill leases that have ended.
    mutating func collect(from shard: inout ShardInstance) {
        endings += shard.fills.takeEndings()
    }

    /// Distributes the ended fill leases to the event loops that wait for them.
    ///
    /// This loop's notifications are queued. Those for other loops are returned for the caller to
    /// send.
    mutating func distribute() -> [(loop: Int, hash: KeyHash)] {
        let ended = endings
        endings.removeAll(keepingCapacity: true)
        var news: [(loop: Int, hash: KeyHash)] = []
        for ending in ended {
            for other in 0..<loops where ending.loops & 1 &<< UInt64(other) != 0 {
                if other == loop {
                    over.append(ending.hash)
                } else {
                    news.append((other, ending.hash))
                }
            }
        }
        return news
    }

    /// Records that another event loop or the key's owner has reported the end of a fill lease.
    mutating func note(_ hash: KeyHash) { over.append(hash) }

    /// Removes and returns the keys whose fill leases have ended, each with the nodes to notify.
    mutating func takeEnded() -> [(hash: KeyHash, listeners: [ConnectionNumber])] {
        defer { over.removeAll(keepingCapacity: true) }
        return over.map { ($0, listeners.removeValue(forKey: $0.value)?.links ?? []) }
    }

    // MARK: Subscriptions

    /// Asks a shard to notify this event loop when a key's fill lease ends.
    ///
    /// Returns false if the key has no fill lease.
    mutating func listen(
        _ hash: KeyHash, in shards: borrowing some ShardSet, at now: Instant
    ) -> Bool {
        let number = shards.shard(of: hash)
        let loop = loop
        let isHeld = shards.use(number) { $0.fills.listen(hash, loop: loop, at: now) }
        if isHeld && !self.shards.contains(number) { self.shards.append(number) }
        return isHeld
    }

    /// Registers another node to be notified when a key's fill lease ends.
    ///
    /// Returns false if the key has no lease or too many nodes are registered.
    mutating func listen(
        _ hash: KeyHash, for node: ConnectionNumber, in shards: borrowing some ShardSet,
        at now: Instant
    ) -> Bool {
        listen(hash, in: shards, at: now) && add(node, for: hash, until: .distantFuture)
    }

    /// Asks a locked shard to notify this event loop when a key's lease of either kind ends.
    mutating func listen(_ hash: KeyHash, in shard: inout ShardInstance, at now: Instant) {
        shard.fills.misses.listen(hash, loop: loop)
        guard shard.fills.isActive, shard.fills.listen(hash, loop: loop, at: now) else { return }
        if !shards.contains(shard.index) { shards.append(shard.index) }
    }

    /// Passes this loop's next notification about a key on to another node.
    ///
    /// Returns false if other nodes wait for too many keys.
    mutating func add(_ node: ConnectionNumber, for hash: KeyHash, until: Instant) -> Bool {
        guard listeners.count < Self.listenerLimit else { return false }
        var known = listeners.removeValue(forKey: hash.value) ?? ([], until)
        if !known.links.contains(node) { known.links.append(node) }
        listeners[hash.value] = (known.links, max(known.until, until))
        return true
    }

    /// Expires the fill leases that have timed out, and queues notifications for them.
    mutating func step(in shards: borrowing some ShardSet, at now: Instant) {
        listeners = listeners.filter { now < $0.value.until }
        for number in self.shards {
            endings += shards.use(number) { shard in
                shard.fills.step(at: now)
                return shard.fills.takeEndings()
            }
        }
    }

    /// Stops checking shards for expired fill leases; call this when nothing waits for one.
    mutating func rest() { shards.removeAll() }
}
