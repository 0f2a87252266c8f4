internal import DataPlane
internal import Primitives

/// Tracks the end of the fill leases that one event loop's clients and peers are waiting for.
struct FillEndings: Sendable {
    /// The maximum number of keys that other nodes can wait for.
    private static let listenerLimit = 4_096

    private let loop, loops: Int
    /// The links of the nodes waiting for a lease to end, keyed by the key's hash.
    private var listeners: [UInt64: [ConnectionNumber]] = [:]
    /// True if other nodes are waiting.
    var hasListeners: Bool { !listeners.isEmpty }
    /// The ended leases collected from shards and not yet dispatched to event loops.
    private var endings: [FillLeases.Ending] = []
    /// True if there are ended leases to dispatch to event loops.
    var hasUndispatched: Bool { !endings.isEmpty }
    /// The ended leases whose waiters this event loop must wake.
    private var over: [KeyHash] = []
    /// True if this event loop has waiters to wake.
    var hasEnded: Bool { !over.isEmpty }
    /// The shards with leases that have waiters on this event loop.
    private var shards: [Int] = []

    /// Creates the state for one event loop.
    init(loop: Int, of loops: Int) {
        self.loop = loop
        self.loops = loops
    }

    /// Collects the ended leases from a shard.
    mutating func collect(from shard: inout ShardInstance) {
        endings += shard.fills.takeEndings()
    }

    /// Returns the ended leases to report to other event loops, and queues those for this loop.
    mutating func dispatch() -> [(loop: Int, hash: KeyHash)] {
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

    /// Records the end of a lease reported by another event loop or by the key's owner.
    mutating func note(_ hash: KeyHash) { over.append(hash) }

    /// Removes and returns the ended leases, each with the nodes to notify.
    mutating func takeEnded() -> [(hash: KeyHash, listeners: [ConnectionNumber])] {
        defer { over.removeAll(keepingCapacity: true) }
        return over.map { ($0, listeners.removeValue(forKey: $0.value) ?? []) }
    }

    // MARK: Subscriptions

    /// Subscribes this event loop to the end of a key's lease, or returns false if there is no
    /// lease.
    mutating func listen(
        _ hash: KeyHash, in shards: borrowing some ShardSet, at now: Instant
    ) -> Bool {
        let (number, loop) = (shards.shard(of: hash), loop)
        let isHeld = shards.use(number) { $0.fills.listen(hash, loop: loop, at: now) }
        if isHeld && !self.shards.contains(number) { self.shards.append(number) }
        return isHeld
    }

    /// Subscribes another node to the end of a key's lease, or returns false if there is no lease
    /// or too many subscriptions.
    mutating func listen(
        _ hash: KeyHash, for node: ConnectionNumber, in shards: borrowing some ShardSet,
        at now: Instant
    ) -> Bool {
        guard listeners.count < Self.listenerLimit, listen(hash, in: shards, at: now) else {
            return false
        }
        let known = listeners[hash.value] ?? []
        if !known.contains(node) { listeners[hash.value] = known + [node] }
        return true
    }

    /// Collects the leases that have timed out.
    mutating func step(in shards: borrowing some ShardSet, at now: Instant) {
        for number in self.shards {
            endings += shards.use(number) { shard in
                shard.fills.step(at: now)
                return shard.fills.takeEndings()
            }
        }
    }

    /// Stops monitoring all shards, because there are no more waiters.
    mutating func rest() { shards.removeAll() }
}
