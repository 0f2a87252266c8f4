internal import DataPlane
internal import Primitives

/// The ends of fill leases that clients of one loop wait for, and other nodes behind it.
struct FillEndings: Sendable {
    /// The number of keys whose ends other nodes may ask for.
    private static let listenerLimit = 4_096

    private let loop, loops: Int
    /// The connections of other nodes that wait for the end of a lease, by the key's hash.
    private var listeners: [UInt64: [ConnectionNumber]] = [:]
    /// True if other nodes wait.
    var hasListeners: Bool { !listeners.isEmpty }
    /// Leases that have ended, whoever waits for that.
    private var endings: [FillLeases.Ending] = []
    /// True if loops are to be told of ends.
    var hasNews: Bool { !endings.isEmpty }
    /// Leases whose end this loop is to look after.
    private var over: [KeyHash] = []
    /// True if there are such leases.
    var hasEnded: Bool { !over.isEmpty }
    /// Shards with leases that somebody waits for through this loop.
    private var shards: [Int] = []

    /// Creates the part of a loop.
    init(loop: Int, of loops: Int) {
        self.loop = loop
        self.loops = loops
    }

    /// Takes the ends that a shard has to tell of.
    mutating func collect(from shard: inout ShardInstance) {
        endings += shard.fills.takeEndings()
    }

    /// Takes the ends that other loops are to be told of; those for this loop are noted.
    mutating func takeNews() -> [(loop: Int, hash: KeyHash)] {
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

    /// Notes the end of a lease that another loop, or the key's owner, has told of.
    mutating func note(_ hash: KeyHash) { over.append(hash) }

    /// Takes the leases that have ended, each with the nodes to be told.
    mutating func takeEnded() -> [(hash: KeyHash, listeners: [ConnectionNumber])] {
        defer { over.removeAll(keepingCapacity: true) }
        return over.map { ($0, listeners.removeValue(forKey: $0.value) ?? []) }
    }

    // MARK: Waiting for ends

    /// Has this loop told when a key's lease has ended; returns false if there is none.
    mutating func listen(
        _ hash: KeyHash, in shards: borrowing some ShardSet, at now: Instant
    ) -> Bool {
        let (number, loop) = (shards.shard(of: hash), loop)
        let isHeld = shards.use(number) { $0.fills.listen(hash, loop: loop, at: now) }
        if isHeld && !self.shards.contains(number) { self.shards.append(number) }
        return isHeld
    }

    /// Has another node told when a key's lease has ended; returns false if there is none.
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

    /// Ends leases whose time is up.
    mutating func step(in shards: borrowing some ShardSet, at now: Instant) {
        for number in self.shards {
            endings += shards.use(number) { shard in
                shard.fills.step(at: now)
                return shard.fills.takeEndings()
            }
        }
    }

    /// Forgets which shards have leases, as nobody waits for any.
    mutating func rest() { shards.removeAll() }
}
