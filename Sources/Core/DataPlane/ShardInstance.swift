// One shard: its storage plus the semantics of every keyed command. The semantics follow memcached
// 1.6, and this module uses "hit", "miss" and "win" as memcached's doc/protocol.txt does.
public import Coherence
package import Handover
public import MemcacheProtocol
public import Placement
public import Primitives
public import Storage

/// A shard as a pure state machine that takes commands and clock readings and produces replies.
///
/// The caller must hold the shard's lock. Three rules apply to all commands:
/// - Every client-visible change to a value or its staleness gets a new version from the shard's
///   counter. Changing the time to live or granting a win does not, because that must not
///   invalidate a client's CAS.
/// - A stub (an item created by `mg N` and not yet filled) is an item to meta commands and a miss
///   to classic commands. Every write, delete and `md` removes it.
/// - An item that cannot be updated for lack of memory is removed. A cache may lose an item, but
///   must not serve it after it expires or as fresh when it is stale.
///
/// Methods are `mutating` or static, because a method that only borrows `self` would be passed a
/// copy of all its fields.
public struct ShardInstance: ~Copyable {
    /// The shard's command counters.
    ///
    /// Every command writes them. They are the first field so that they share a cache line transfer
    /// with the shard's lock, which precedes them in memory.
    public var counters = ShardCounters()

    /// The shard's index in the node.
    public let index: Int

    /// The shard's storage.
    ///
    /// Commands must go through the shard's methods. The event loop uses the store directly only
    /// for maintenance and statistics.
    public var store: Store

    /// The kinds of events that `watch` clients have subscribed to.
    ///
    /// An empty mask adds no overhead.
    public var watching: WatchMask = [] {
        didSet { if watching.contains(.fetchers) { store.endSnapshots() } }
    }

    /// The events recorded for watchers since the event loop last drained the log.
    public var events = WatchLog()

    /// The keys that other nodes hold copies of.
    public var rounds = InvalidationRounds()

    /// Copies of other nodes' keys.
    public var remoteCopies = RemoteCopies()

    /// The leases of clients that are filling missing keys.
    public var fills = FillLeases()

    /// The highest fencing token seen for each key.
    var fences = FenceMemory()

    /// Keys that were written with an expiry time in the past.
    var expiredWrites = ExpiredWrites()

    /// True while the shard sends arcs to another node or reloads its items after a restart.
    ///
    /// In both cases it must record which keys change.
    public internal(set) var isHandingOff = false

    /// The outgoing hand-offs.
    var handOffs: [HandOffSource] = []

    /// The keys that have changed since this node took over from a lost node.
    ///
    /// If the lost node returns, it can keep its items for all other keys.
    public var changes = ChangeMemory()

    /// The number of old items that were still valid and were kept when this node regained their
    /// arcs.
    public internal(set) var keptItems: UInt64 = 0

    /// The epoch of the latest restamping for a crossing that has scanned the whole shard.
    public var restampedEpoch: UInt64 = 0

    /// The incoming hand-off, if any.
    var sink: HandOffSink?
    /// The ID of the last incoming hand-off that ended; later hand-offs have higher IDs.
    var lastReceived: UInt64 = 0

    /// The cluster's prefix flushes that this shard has applied.
    var flushes: LearntFlushes

    /// Pending purges of arcs that this node does not own.
    var cleanings: [Purge] = []

    /// The backups of this node's backed-up keys, and those that it keeps for other owners.
    public var backups = ShardBackups()
    /// True if writes with an outdated fencing token are rejected; only tests turn this off.
    public var checksFences: Bool {
        get { fences.isChecked }
        set { fences.isChecked = newValue }
    }

    /// The versions that the shard issues.
    var versions: IssuedVersions

    /// The current ownership epoch, which forms the high bits of each new item version.
    public var epoch: UInt64 { versions.epoch }

    /// The counter part of the last version issued.
    public var counter: UInt64 { versions.counter }

    /// A buffer for formatting the results of the arithmetic commands.
    var scratch = ByteWriter(capacity: 64)

    /// Creates a shard over an empty store.
    ///
    /// - Parameters:
    ///   - store: The shard's storage.
    ///   - epoch: The ownership epoch in which to mint versions.
    ///   - index: The shard's index in the node.
    ///   - counter: The initial version counter, which is nonzero only in tests.
    public init(store: consuming Store, epoch: UInt64, index: Int = 0, counter: UInt64 = 0) {
        isHandingOff = store.isReopening
        flushes = LearntFlushes(upTo: store.lastingFlush)
        self.store = store
        self.index = index
        versions = IssuedVersions(epoch: epoch, counter: counter)
    }

    /// True once the version counter is nearly exhausted, so that ``adopt(epoch:)`` must be called.
    public var needsEpoch: Bool { counter >= Version.counterLimit }

    /// Issues versions in `epoch` from now on.
    ///
    /// - Parameters:
    ///   - epoch: The new epoch.
    ///   - counter: The initial version counter, which is nonzero only in tests.
    /// - Precondition: `epoch` is higher than the current epoch.
    public mutating func adopt(epoch: UInt64, counter: UInt64 = 0) {
        precondition(epoch > self.epoch, "new epoch \(epoch) must be higher than \(self.epoch)")
        // Lower counters are those of restamped values.
        versions.epoch = epoch
        versions.counter = max(counter, epoch)
    }

    /// Returns a new version that is higher than all previous ones.
    @inline(__always)
    mutating func mint() -> Version {
        versions.counter &+= 1
        return versions.latest
    }

    /// Executes a command on one key and appends its reply, if any.
    ///
    /// - Parameters:
    ///   - command: Any single-key command. For multi-key reads, call ``retrieve`` for each key.
    ///   - line: The bytes that the command's ranges refer to.
    ///   - key: The key, already decoded if it was sent in base64.
    ///   - hash: The hash of `key`.
    ///   - value: The data block without its line ending, or an empty span if there is none.
    ///   - now: The time at the start of the event loop iteration, and the key's lowest valid
    ///     version.
    ///   - reply: Receives the reply.
    /// - Returns: The outcome, so that the caller does not have to parse the reply.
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
        default: preconditionFailure("\(command.verb) is not a single-key command")
        }
        didRun(command, result, key, hash, now)
        return result
    }

    /// Rejects fenced writes with these tokens from now on.
    public mutating func reject(_ tokens: EndedTokens) {
        if tokens.index > fences.ended.index { fences.ended = tokens }
    }

    /// Invalidates every item stored so far.
    public mutating func flush(at now: ClockReading) {
        store.minVersion = mint()
        fills.misses.noteFlush([])
    }

    /// Unpins a value that was to be sent directly from storage, once it is sent or discarded.
    public mutating func unpin(_ token: PinToken) {
        store.unpin(token)
    }
}

// Lookups and updates that several commands share.
extension ShardInstance {
    /// Returns the live item for `key`, which may be an empty placeholder (stub).
    @inline(__always)
    mutating func find(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) -> Item? {
        let item = store.find(key, hash, now)
        if item == nil || watching.contains(.fetchers) { noteFetch(of: item, key, hash, now) }
        return item
    }

    /// Removes an item that is invalid under the newest routing table, or hidden from the command.
    ///
    /// Otherwise an event loop that still uses the previous table, or a client of another address,
    /// could find the item after a client was told that it does not exist.
    mutating func removeOutdated(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        guard now.notBefore > store.minVersion || now.writtenSince > 0,
            let item = store.find(key, hash: hash, at: now.instant, notBefore: .lowest),
            case let version = item.attributes.version,
            version < now.notBefore || version.writtenEpoch < now.writtenSince
        else { return }
        store.remove(item)
    }

    /// Replaces an item's attributes, or removes the item if it has expired or memory is short.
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
        if let item = store.find(key, hash, now) {
            store.remove(item)
        } else {
            removeOutdated(key, hash, now)
        }
    }

    /// Notifies watchers that an item is about to be deleted.
    mutating func noteDeletion(of item: Item, _ key: RawSpan, by command: StaticString) {
        guard watching.contains(.deletions) else { return }
        events.record(.deleted(command: command), key: key, size: store.valueCount(of: item))
    }

    /// Returns the item for a plain read, or reports the lookup of a key that has none.
    @inline(__always)
    mutating func read(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) -> RetrievedItem? {
        switch store.retrieve(key, hash, now) {
        case .found(let found): return found
        case .missing: noteFetch(of: nil, key, hash, now, isMissing: true)
        case .invalid: noteFetch(of: nil, key, hash, now)
        }
        return nil
    }

    /// Reports a lookup to `watch` clients and, on a miss, counts whether the item had expired or
    /// been flushed.
    ///
    /// `isMissing` saves a second lookup if the key is known to have not even an invalid item.
    @inline(never)
    mutating func noteFetch(
        of item: Item?, _ key: RawSpan, _ hash: KeyHash, _ now: Moment, isMissing: Bool = false
    ) {
        var status: StaticString = "found"
        var size = 0
        if let item {
            size = store.valueCount(of: item)
        } else {
            let absence =
                isMissing
                ? store.absence(ofMissing: hash)
                : store.absence(of: key, hash: hash, at: now.instant, notBefore: now.notBefore)
            switch absence {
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
        events.record(
            .fetched(status: status), key: key, size: size, slabClass: item == nil ? 0 : 1)
    }
}

// MARK: Restarts in place

// Passes a shard's fences and fill leases to the next process in a restart in place.

extension ShardInstance {
    /// Returns the fences and fill leases, which are not stored with the items.
    package mutating func handOver(at now: Instant) -> HandedShard {
        var handed = HandedShard()
        handed.fences = fences.all
        handed.fenceFloor = fences.floor
        handed.fills = fills.all(at: now)
        return handed
    }

    /// Takes over the previous process's fences and fill leases of this shard's keys.
    package mutating func inherit(_ handed: HandedShard, at now: Instant) {
        fences.raiseFloor(to: handed.fenceFloor)
        for fence in handed.fences { fences.raise(fence.hash, to: fence.token) }
        for fill in handed.fills { fills.inherit(fill, at: now) }
    }
}

// MARK: Resuming

// Starts a shard on a store that may hold the items of a previous process.

extension ShardInstance {
    /// Creates a shard whose versions continue from those of the previous process, if any.
    ///
    /// Without one it starts in epoch 0. CAS uniques on a standalone node then start at 1, which
    /// suits clients that read only 32 bits.
    ///
    /// - Parameters:
    ///   - store: The shard's storage, empty or reopened.
    ///   - index: The shard's index in the node.
    ///   - leastCounter: The lowest initial version counter, which is nonzero only in tests.
    public init(resuming store: consuming Store, index: Int, leastCounter: UInt64 = 0) {
        let latest = store.latestVersion.value
        self.init(
            store: store, epoch: latest >> Version.counterBits, index: index,
            counter: max(leastCounter, latest & (1 << Version.counterBits - 1)))
    }
}

// MARK: Changes

// The one exit of every command that may have changed an item.
//
// A command counts even if it found no item. The key's previous owner may still have one, and must
// not keep it when it returns.

extension ShardInstance {
    /// True if changed keys must be recorded.
    private var recordsChanges: Bool {
        @inline(__always) mutating get {
            isHandingOff || changes.isActive || backups.source.isInUse
        }
    }

    /// Reports a possible change of a key to its fill lease, hand-offs, backup and returning nodes.
    @inline(__always)
    mutating func didChange(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        if fills.isActive { reviewFill(key, hash, now) }
        if recordsChanges { recordChange(key, hash) }
    }

    /// Reports a command that has run, unless it only read its item.
    @inline(__always)
    mutating func didRun(
        _ command: borrowing Command, _ result: CommandResult, _ key: RawSpan, _ hash: KeyHash,
        _ now: Moment
    ) {
        if result.outcome == .miss || result.outcome == .notStored, command.mayChangeItem {
            removeOutdated(key, hash, now)
        }
        guard command.verb == .metaGet else {
            if fills.isActive || recordsChanges, command.mayChangeItem { didChange(key, hash, now) }
            return
        }
        // A meta get grants and ends fill leases itself.
        if recordsChanges, mayHaveChanged(command.meta, key, hash, now) { recordChange(key, hash) }
    }

    @inline(never)
    private mutating func mayHaveChanged(
        _ metaGet: MetaArguments, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Bool {
        if metaGet.has("T") || metaGet.has("E") { return true }
        // Other meta gets change an existing item only if they acquire its fill lease.
        let item = store.find(key, hash, now)
        return item?.attributes.state.isLeased ?? (metaGet.has("N") || metaGet.has("R"))
    }

    @inline(never)
    private mutating func recordChange(_ key: RawSpan, _ hash: KeyHash) {
        changes.record(key, hash)
        store.noteChange(key, hash)
        backups.source.recordChange(key, hash, in: epoch)
        for place in handOffs.indices where handOffs[place].moved.contains(key, hash) {
            handOffs[place].recordChange(key)
        }
    }

    /// Ends the fill lease of a key whose item has changed.
    ///
    /// Either the key has been filled, or the value being fetched is now stale.
    @inline(never)
    private mutating func reviewFill(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        guard let token = fills.token(of: hash) else { return }
        if let item = store.find(key, hash, now),
            case let attributes = store.attributes(of: item), attributes.state.contains(.won)
        {
            if attributes.cas != token { fills.updateToken(hash, token: attributes.cas) }
            return
        }
        fills.end(hash)
    }
}
