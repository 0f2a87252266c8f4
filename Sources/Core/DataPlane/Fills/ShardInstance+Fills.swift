// Applies `MissLeases` and `EarlyRefreshes` to a shard's commands. The caller leaves out the
// commands on backed-up keys.
public import MemcacheProtocol
public import Primitives
import Storage

extension ShardInstance {
    // MARK: Reads

    /// Records that a plain read has missed; ``FillLeases/takeAdvice()`` has any advice.
    public mutating func noteMiss(
        _ key: RawSpan, _ hash: KeyHash, by caller: Caller, at now: Moment
    ) {
        guard caller.takesPart else { return }
        fills.noteMiss(key, hash, by: caller, at: now)
    }

    /// Returns true if a plain read must miss, so that its client refreshes the item early.
    ///
    /// The miss is counted and recorded. Call this only from ``FillLeases/refreshDue`` on.
    public mutating func takeRefresh(
        _ key: RawSpan, _ hash: KeyHash, by caller: Caller, at now: Moment
    ) -> Bool {
        // After a shared read's miss its clients ask for themselves, and one gets the refresh.
        if caller == .severalClients, let item = store.find(key, hash, now) {
            return fills.refreshTime(of: hash, store.attributes(of: item)) ?? .distantFuture
                <= now.instant
        }
        guard caller.takesPart, let (version, expiry) = fills.takeRefresh(hash, at: now.instant),
            let item = store.find(key, hash, now), case let found = store.attributes(of: item),
            found.version == version, found.expiry == expiry, !found.state.isLeased
        else { return false }
        countMiss(.get)
        fills.noteMiss(key, hash, by: caller, at: now)
        fills.misses.noteRefresh(of: hash)
        fills.misses.statistics.refreshes &+= 1
        return true
    }

    /// Returns the nanoseconds for which a copy of an item may answer reads, or nil for no limit.
    mutating func copyLifetime(of item: ItemAttributes, _ hash: KeyHash, at now: Instant) -> Int64?
    {
        guard fills.refreshDue < .distantFuture, let time = fills.refreshTime(of: hash, item) else {
            return item.expiry.nanosecondsLeft(at: now)
        }
        return (time - now).nanoseconds
    }

    // MARK: Other commands

    /// Records any command that has run, and removes its item if it is an overtaken fill.
    public mutating func reviewMisses(
        after command: Command, _ outcome: CommandResult.Outcome, _ key: RawSpan,
        _ hash: KeyHash, by caller: Caller, at now: Moment
    ) {
        guard command.mayChangeItem else {
            if outcome == .miss, command.mayBeginFill { noteMiss(key, hash, by: caller, at: now) }
            return
        }
        let isDelete = command.verb == .delete || command.verb == .metaDelete
        if !fills.misses.contains(hash) {
            guard isDelete, outcome == .hit, caller.takesPart else { return }
            fills.misses.expectMiss(key, hash, at: now.instant)
        }
        defer { fills.collectEvents() }
        if isDelete {
            if outcome != .exists { fills.misses.noteDelete(hash, by: caller, at: now.instant) }
        } else if outcome == .stored {
            reviewStore(MissLeases.Store(command), key, hash, by: caller, at: now)
        } else if outcome == .notStored, case .add = MissLeases.Store(command) {
            fills.misses.noteRefusedAdd(key, hash, by: caller, at: now.instant)
        }
    }

    private mutating func reviewStore(
        _ kind: MissLeases.Store, _ key: RawSpan, _ hash: KeyHash, by caller: Caller, at now: Moment
    ) {
        let item = store.find(key, hash, now)
        let verdict = fills.misses.noteStore(
            kind, key, hash, by: caller, isPresent: item != nil, at: now)
        guard let item else { return }
        switch verdict {
        case .kept: break
        // The client has its reply, as if the item were evicted at once.
        case .overtaken: store.remove(item)
        case .slow(let time):
            fills.scheduleRefresh(hash, store.attributes(of: item), fillTime: time, at: now.instant)
        }
    }
}

extension MissLeases.Store {
    fileprivate init(_ command: Command) {
        let isPlainMeta =
            command.verb == .metaSet && !command.meta.has("C") && !command.meta.has("G")
        let mode = command.meta.mode
        if command.verb == .add || isPlainMeta && mode == UInt8(ascii: "E") {
            self = .add(isSmall: command.valueCount <= MissLeases.markerBytes)
        } else if command.verb == .set || isPlainMeta && (mode == 0 || mode == UInt8(ascii: "S")) {
            self = .set
        } else {
            self = .other
        }
    }
}

extension Command {
    /// True for a plain read of a value, whose client may fill the key after a miss.
    public var mayBeginFill: Bool {
        verb == .get || verb == .gets || verb == .metaGet && meta.has("v") && !mayChangeItem
    }
}
