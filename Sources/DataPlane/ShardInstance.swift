// One shard: storage plus the rules of every keyed command. The rules follow memcached 1.6; where
// each file speaks of a hit, a miss or a win, it means what memcached's doc/protocol.txt means.
public import Coherence
public import MemcacheProtocol
public import Primitives
public import Storage

/// Everything one shard does, as a pure value: commands and clock readings go in, replies come out.
///
/// Whoever calls it holds the shard's lock. Three rules hold for all commands:
/// - Every change of what a client can see in a value, or of its staleness, gets a new version from
///   the shard's counter. A new time to live or a granted win does not: it must not void a client's
///   CAS.
/// - A stub (an item that `mg N` created and nobody filled) is an item to meta commands and a miss
///   to classic ones; every write, delete and `md` voids it.
/// - What can't be changed for want of memory is removed: a cache may lose an item, but must not
///   serve it past its end or as fresh when it is stale.
///
/// Methods are `mutating` or static: one that only borrows `self` would be handed a copy of all its
/// fields.
public struct ShardInstance: ~Copyable {
    /// Counters of the shard's work.
    ///
    /// It comes first: written by every command, it lies beside the caller's lock, so that both
    /// come from another processor's cache in one go.
    public var counters = ShardCounters()

    /// The shard's index in the node; ``Splice/shard`` carries it.
    public let index: Int

    /// The shard's memory.
    ///
    /// Commands go through this value's methods; the loop calls maintenance and reads statistics
    /// here.
    public var store: Store

    /// The kinds of events that clients watch; empty costs nothing.
    public var watching: WatchMask = []

    /// Events since the loop last emptied it, while somebody watches.
    public var events = WatchLog()

    /// The keys that other nodes hold copies of.
    public var rounds = InvalidationRounds()

    /// Copies of other nodes' keys.
    public var remoteCopies = RemoteCopies()

    /// The clients that fill missing keys.
    public var fills = FillLeases()

    /// The fencing tokens that its keys have seen.
    var fences = FenceMemory()

    /// Keys that were written with an expiry time in the past.
    var expiredWrites = ExpiredWrites()

    /// True while arcs go to other nodes, or items of a former process are still being found:
    /// changes of keys are noted then.
    public internal(set) var isHandingOff = false

    /// Arcs on their way to other nodes.
    var handOffs: [HandOffSource] = []

    /// Keys that were changed since the node took over the arcs of one that may come back.
    public var changes = ChangeMemory()

    /// True if changes of keys have to be noted.
    var notesChanges: Bool {
        @inline(__always) mutating get { isHandingOff || changes.isActive }
    }

    /// Items of arcs that came back to this node which it had kept.
    public internal(set) var keptItems: UInt64 = 0

    /// Arcs on their way to this node.
    var sink: HandOffSink?
    /// The last hand-off that has ended here; later ones have higher numbers.
    var lastReceived: UInt64 = 0

    /// Flushes of prefixes that it knows of, as a part of a cluster.
    var flushes: LearntFlushes

    /// Arcs whose items are being let go.
    var cleanings: [Purge] = []

    /// Refuses a write with a lower token than its key has seen; false only in tests that have to
    /// see what happens otherwise.
    public var checksFences = true

    /// The ownership epoch of minted versions.
    public private(set) var epoch: UInt64

    /// The counter part of the last minted version.
    public internal(set) var counter: UInt64

    /// Composes the numbers that `incr` and its kind write back.
    var scratch = ByteWriter(capacity: 64)

    /// Creates a shard over an empty store.
    ///
    /// - Parameters:
    ///   - store: The shard's memory.
    ///   - epoch: The ownership epoch its versions carry.
    ///   - index: The shard's index in the node.
    ///   - counter: The first value of its counter; other than 0 in tests only.
    public init(store: consuming Store, epoch: UInt64, index: Int = 0, counter: UInt64 = 0) {
        isHandingOff = store.isReopening
        flushes = LearntFlushes(upTo: store.lastingFlush)
        self.store = store
        self.epoch = epoch
        self.index = index
        self.counter = counter
    }

    /// True once so much of the counter is used up that the shard should be given a new epoch
    /// (``adopt(epoch:)``).
    public var needsEpoch: Bool { counter >= Version.counterLimit }

    /// Mints versions in `epoch` from now on.
    ///
    /// - Parameters:
    ///   - epoch: The new one.
    ///   - counter: The first value of the counter; other than 0 in tests only.
    /// - Precondition: `epoch` is higher than the one before.
    public mutating func adopt(epoch: UInt64, counter: UInt64 = 0) {
        precondition(epoch > self.epoch, "epoch \(epoch) does not follow \(self.epoch)")
        self.epoch = epoch
        self.counter = counter
    }

    /// The next version: higher than all before it.
    @inline(__always)
    mutating func mint() -> Version {
        counter &+= 1
        return Version(epoch: epoch, counter: counter)
    }

    /// Runs a command on one key and appends its reply, if it has one.
    ///
    /// - Parameters:
    ///   - command: Any command with one key; retrieval goes through ``retrieve`` key by key.
    ///   - line: The bytes that the command's ranges are offsets into.
    ///   - key: The key, decoded where it was sent in base64.
    ///   - hash: The hash of `key`.
    ///   - value: The data block without its line end; empty where the command has none.
    ///   - now: The clocks at the beginning of the turn, and the lowest version that counts.
    ///   - reply: Receives the reply.
    /// - Returns: The outcome, so that nobody has to read the reply.
    @discardableResult
    public mutating func execute(
        _ command: Command, line: RawSpan, key: RawSpan, hash: KeyHash, value: RawSpan,
        at now: Moment, reply: inout ReplyBuffer
    ) -> CommandResult {
        let result: CommandResult
        switch command.verb {
        case .set, .add, .replace, .append, .prepend, .cas:
            result = storeClassic(command, key, hash, value, now, &reply)
        case .incr, .decr:
            result = count(command, key, hash, now, &reply)
        case .touch:
            result = touch(command, key, hash, now, &reply)
        case .delete:
            result = delete(command, key, hash, now, &reply)
        case .metaGet:
            result = metaGet(command, line, key, hash, now, &reply)
        case .metaSet:
            result = metaSet(command, line, key, hash, value, now, &reply)
        case .metaDelete:
            result = metaDelete(command, line, key, hash, now, &reply)
        case .metaArithmetic:
            result = metaArithmetic(command, line, key, hash, now, &reply)
        case .metaDebug:
            result = metaDebug(command, key, hash, now, &reply)
        case .get, .gets, .gat, .gats:
            result = retrieve(
                command.verb, key: key, hash: hash, exptime: command.exptime, at: now, reply: &reply
            )
        default: preconditionFailure("\(command.verb) has no key")
        }
        if fills.isActive && command.verb != .metaGet { reviewFill(key, hash, now) }
        if notesChanges { noteChange(by: command, key, hash, now) }
        return result
    }

    /// Ends every item stored so far: from now on they are misses.
    public mutating func flush(at now: ClockReading) {
        store.minVersion = mint()
    }

    /// Takes back the pin of a spliced value that has been sent, or never will be.
    public mutating func unpin(_ token: PinToken) {
        store.unpin(token)
    }
}

// Look-ups and changes that several commands share.
extension ShardInstance {
    /// The live item of `key`, stubs included.
    @inline(__always)
    mutating func find(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) -> Item? {
        let item = store.find(key, hash: hash, at: now.instant, notBefore: now.notBefore)
        if item == nil || watching.contains(.fetchers) { noteFetch(of: item, key, hash, now) }
        return item
    }

    /// Removes an item that the newest table makes a miss.
    ///
    /// A loop that still uses the table before would find it, though a client has been told that
    /// there is none.
    mutating func removeOutdated(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        guard now.notBefore > store.minVersion else { return }
        if let item = store.find(key, hash: hash, at: now.instant, notBefore: .lowest) {
            store.remove(item)
        }
    }

    /// Gives an item other attributes.
    mutating func update(
        _ item: Item, _ key: RawSpan, _ hash: KeyHash, to attributes: ItemAttributes,
        _ now: Moment
    ) {
        if attributes.expiry.hasPassed(at: now.instant) {
            expiredWrites.insert(hash)
            return store.remove(item)
        }
        do {
            try store.setAttributes(item, key, hash: hash, to: attributes, at: now.instant)
        } catch {
            drop(key, hash, now)
        }
    }

    /// Removes the item of `key`, if there is one.
    mutating func drop(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        if let item = store.find(key, hash: hash, at: now.instant, notBefore: now.notBefore) {
            store.remove(item)
        }
    }

    /// Tells watchers of a deletion that is about to happen.
    mutating func noteDeletion(of item: Item, _ key: RawSpan, by command: StaticString) {
        guard watching.contains(.deletions) else { return }
        events.note(.deleted(command: command), key: key, size: store.valueCount(of: item))
    }

    /// Counts a miss by its reason and tells watchers of a look-up.
    @inline(never)
    mutating func noteFetch(
        of item: Item?, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) {
        var status: StaticString = "found"
        var size = 0
        if let item {
            size = store.valueCount(of: item)
        } else {
            switch store.absence(of: key, hash: hash, at: now.instant, notBefore: now.notBefore) {
            case .unknown where !expiredWrites.remove(hash):
                status = "not_found"
            case .unknown, .expired:
                counters.getExpired &+= 1
                status = "expired"
            case .flushed:
                counters.getFlushed &+= 1
                status = "flushed"
            }
        }
        guard watching.contains(.fetchers) else { return }
        events.note(
            .fetched(status: status), key: key, size: size, slabClass: item == nil ? 0 : 1)
    }
}
