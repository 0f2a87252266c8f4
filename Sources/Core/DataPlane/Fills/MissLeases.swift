// Fill leases for clients that know nothing about them: they read, compute on a miss, and store.
//
// 1. A key's first miss takes its lease. If the key's pattern is filled, later readers are advised
//    to wait.
// 2. A delete or flush overtakes every connection that has missed the key and not yet stored it,
//    unless its own process has written the key meanwhile. An overtaken fill is not kept.
// 3. Any other store ends the lease. It teaches the pattern if its process has missed the key.
//
// These are the two uses of leases in Nishtala et al., "Scaling Memcache at Facebook", NSDI 2013,
// section 3.2.1, with the connection in place of the token. A forgotten record only loses the
// protection, so both tables have a fixed size.
internal import Coherence
public import Primitives

/// The keys of one shard that plain reads have missed, and the connections that may fill them.
public struct MissLeases: Sendable {
    /// The number of keys that a node remembers, and of further connections that have missed them.
    public static let nodeCapacity = 8_192
    /// The time for which a lease of a filled pattern, and one with several readers or after a
    /// delete, are wanted.
    private static let leaseMemory = Interval.seconds(10), keyMemory = Interval.seconds(30)
    /// The age from which a key's last lease says nothing about its next one.
    private static let historyLength = Interval.seconds(600)

    /// The node's patterns.
    public let patterns: FillPatterns
    var keys: RecentTable<4, MissedKey>
    /// The misses that hold no lease, keyed by their key and connection, and the last write of a
    /// missed key by each process.
    ///
    /// The sets are large, because all readers of one key are here at the same time.
    private var misses: RecentTable<16, Miss>
    private(set) var flushes = RecentFlushes()
    var awaited = AwaitedLeases()
    /// The number of flushes, and of deletes and stores of missed keys.
    var step: UInt32 = 0
    /// The last lease with waiters that has ended, until the caller takes it.
    var ending: FillLeases.Ending?
    /// The last pattern that other owners should learn, until the caller takes it.
    var news: CoherenceMessage.FilledPattern?
    /// The leases of filled patterns, and their fates.
    var statistics = FillLeases.Statistics()

    /// Creates the empty tables of one of a node's `shards` shards.
    public init(_ patterns: FillPatterns = FillPatterns(), shards: Int = 16) {
        let capacity = max(
            256, Self.nodeCapacity >> (Int.bitWidth - (shards - 1).leadingZeroBitCount))
        self.patterns = patterns
        keys = RecentTable(capacity: capacity)
        misses = RecentTable(capacity: capacity)
    }

    /// Returns true if a key has a record, so that its changes matter.
    public func contains(_ hash: KeyHash) -> Bool { keys.place(of: hash.value) != nil }

    // MARK: Misses

    /// Records a miss, and returns the advice for its reader if there is any.
    @inline(__always)
    mutating func noteMiss(_ key: RawSpan, _ hash: KeyHash, by caller: Caller, at now: Moment)
        -> FillAdvice?
    {
        let miss = Miss(
            caller: caller, time: now.instant, step: step,
            boundEpoch: UInt32(truncatingIfNeeded: now.notBefore.epoch))
        let pattern = patterns.filled(key)
        let place = keys.place(of: hash.value)
        guard place == nil, pattern == nil, !caller.isRuled else {
            return noteMiss(miss, key, hash, pattern, place)
        }
        keys.insert(MissedKey(miss), for: hash.value, until: now.instant)
        return nil
    }

    @inline(never)
    private mutating func noteMiss(
        _ miss: Miss, _ key: RawSpan, _ hash: KeyHash, _ pattern: FillPatterns.Record?,
        _ place: Int?
    ) -> FillAdvice? {
        let (caller, now) = (miss.caller, miss.time)
        let isFilled = pattern != nil || caller.isRuled
        awaited.chargeOverdue(to: patterns, at: now)
        guard let place else {
            keys.insert(MissedKey(miss), for: hash.value, until: now + Self.leaseMemory)
            statistics.granted &+= 1
            return Self.advice(MissedKey(miss), hash, pattern, to: miss)
        }
        var record = keys[place]
        if now - record.began > Self.historyLength {
            record = MissedKey(miss)
            record.state = .ended
        }
        if record.state == .running, now >= record.end(pattern, for: caller) {
            if isFilled { statistics.timedOut &+= 1 }
            abandon(&record, hash, isTimeout: true, for: caller)
        }
        if record.state == .ranOut, !record.isUnfilled {
            record.isUnfilled = true
            patterns.noteUnfilled(FillPatterns.Names(of: key), wasAwaited: false)
        }
        var mayWait = false
        if record.state == .ended {
            (record.miss, record.began, record.link) = (miss, now, 0)
            (record.state, record.events) = (.running, MissedKey.Events())
            _ = takeMiss(of: hash, by: caller)
            if isFilled { statistics.granted &+= 1 }
        } else if record.isHeld(by: caller) {
            (record.miss, record.events.isRepeated) = (miss, true)
        } else if isFilled || record.state == .running {
            mayWait = contend(&record, miss, hash, pattern)
        }
        let isAdvised = isFilled && (mayWait || record.isHeld(by: caller))
        let advice = isAdvised ? Self.advice(record, hash, pattern, to: miss) : nil
        if let advice, !advice.isHolder, !record.events.isAwaited {
            record.events.isAwaited = true
            if !caller.isRuled { awaited.add(key, hash, overdue: now + advice.overdue) }
        }
        keys[place] = record
        let isPopular =
            record.state == .running && (record.events.isContended || record.deletion != nil)
        keys.keep(place, until: now + (isPopular ? Self.keyMemory : Self.leaseMemory))
        return advice
    }

    /// Records a miss during another connection's lease, and returns true if its reader may wait.
    private mutating func contend(
        _ record: inout MissedKey, _ miss: Miss, _ hash: KeyHash, _ pattern: FillPatterns.Record?
    ) -> Bool {
        remember(miss, of: hash)
        record.events.isContended = true
        guard miss.caller.process == record.miss.caller.process else { return true }
        record.events.siblings = min(record.events.siblings + 1, 2)
        // This read may be the holder's own, through another connection of its pool.
        return record.events.siblings > 1 || pattern?.isReread != true
    }

    private static func advice(
        _ record: MissedKey, _ hash: KeyHash, _ pattern: FillPatterns.Record?, to miss: Miss
    ) -> FillAdvice? {
        let expected = record.began + .milliseconds(Int64(pattern?.usual ?? 0)) - miss.time
        let overdue = record.overdue(pattern, for: miss.caller) - miss.time
        let isHolder = record.isHeld(by: miss.caller)
        guard record.state == .running, record.isWorthWaiting, overdue > .zero,
            isHolder || miss.caller.isRuled || expected <= FillAdvice.usualWait
        else { return nil }
        return FillAdvice(
            hash, isHolder: isHolder, expected: max(.zero, expected), overdue: overdue)
    }

    /// Marks a key that is refreshed early as contended, because its other readers still hit.
    mutating func noteRefresh(of hash: KeyHash) {
        if let place = keys.place(of: hash.value) { keys[place].events.isContended = true }
    }

    /// Returns true if no reader would be advised to wait for an absent key.
    mutating func isUnfilled(_ key: RawSpan, _ hash: KeyHash, for caller: Caller) -> Bool {
        guard caller.takesPart, caller.isRuled || patterns.filled(key) != nil else { return true }
        return keys.place(of: hash.value).map { keys[$0].state == .ranOut } ?? false
    }

    private static func name(of hash: KeyHash, _ caller: Caller) -> UInt64 {
        hash.mixed(with: caller.connection)
    }

    private mutating func remember(_ miss: Miss, of hash: KeyHash) {
        _ = takeMiss(of: hash, by: miss.caller)
        misses.insert(miss, for: Self.name(of: hash, miss.caller), until: miss.time)
    }

    /// Forgets a miss that its client has not seen, because its read has waited.
    public mutating func forgetMiss(of hash: KeyHash, by caller: Caller) {
        _ = takeMiss(of: hash, by: caller)
    }

    mutating func takeMiss(of hash: KeyHash, by caller: Caller) -> Miss? {
        misses.place(of: Self.name(of: hash, caller)).map { misses.remove(at: $0) }
    }

    /// Records a delete, or a store that follows no miss of its connection, at the current step.
    mutating func noteWrite(of hash: KeyHash, by caller: Caller, at now: Instant) {
        let write = Miss(caller: caller.wholeProcess, time: now, step: step, boundEpoch: 0)
        remember(write, of: hash)
    }

    /// Returns true if a miss's process has written the key since, so that it is not just filling.
    func hasWritten(_ hash: KeyHash, since miss: Miss) -> Bool {
        let place = misses.place(of: Self.name(of: hash, miss.caller.wholeProcess))
        return place.map { miss.precedes(misses[$0].step) } ?? false
    }

    // MARK: Ending leases

    /// Ends a lease, and keeps its holder's miss unless the holder has stored.
    mutating func end(_ record: inout MissedKey, _ hash: KeyHash, keepsMiss: Bool = true) {
        awaited.remove(hash)
        if keepsMiss, record.state != .ended { remember(record.miss, of: hash) }
        record.state = .ended
        wake(&record, hash)
    }

    private mutating func wake(_ record: inout MissedKey, _ hash: KeyHash) {
        guard record.loops != 0 else { return }
        ending = FillLeases.Ending(hash: hash, loops: exchange(&record.loops, with: 0))
    }

    /// Ends a lease whose holder has not stored.
    mutating func abandon(
        _ record: inout MissedKey, _ hash: KeyHash, isTimeout: Bool, for caller: Caller
    ) {
        record.abandoned = min(record.abandoned + 1, 7)
        guard record.givesUp(isTimeout: isTimeout, for: caller) else { return end(&record, hash) }
        record.state = .ranOut
        wake(&record, hash)
    }

    /// Ends the lease of a client that has disconnected.
    mutating func release(_ hash: KeyHash, by caller: Caller) {
        guard let place = keys.place(of: hash.value), case var record = keys[place],
            record.state == .running, record.isHeld(by: caller)
        else { return }
        statistics.released &+= 1
        abandon(&record, hash, isTimeout: false, for: caller)
        keys[place] = record
    }

    /// Returns the running leases whose holders have asked over a link.
    func leases(over link: UInt64) -> [(hash: KeyHash, holder: Caller)] {
        keys.places.compactMap { place in
            guard keys[place].link == link, keys[place].state == .running else { return nil }
            return keys.hash(at: place).map { (KeyHash(value: $0), keys[place].miss.caller) }
        }
    }

    /// Records the link over which a lease's holder has asked.
    public mutating func bind(_ hash: KeyHash, to link: UInt64) {
        if let place = keys.place(of: hash.value) { keys[place].link = link }
    }

    /// Registers an event loop to be notified when a key's lease ends.
    public mutating func listen(_ hash: KeyHash, loop: Int) {
        if let place = keys.place(of: hash.value) { keys[place].loops |= 1 &<< UInt64(loop) }
    }

    // MARK: Deletes and flushes

    /// Records a delete, which ends the lease whoever has sent it.
    ///
    /// A later reader must not wait for a value that was computed before the delete.
    mutating func noteDelete(_ hash: KeyHash, by caller: Caller, at now: Instant) {
        guard let place = keys.place(of: hash.value), case var record = keys[place] else { return }
        awaited.chargeOverdue(to: patterns, at: now)
        step &+= 1
        record.deletion = (step, caller.process)
        noteWrite(of: hash, by: caller, at: now)
        if record.state == .running { record.overtaken = min(record.overtaken + 1, 7) }
        if record.state != .ended { keys.keep(place, until: now + Self.keyMemory) }
        end(&record, hash)
        keys[place] = record
    }

    /// Remembers a key whose item was deleted, so that absent keys do not displace its next lease.
    mutating func expectMiss(_ key: RawSpan, _ hash: KeyHash, at now: Instant) {
        guard patterns.filled(key) != nil else { return }
        var record = MissedKey(Miss(caller: .nobody, time: now, step: step, boundEpoch: 0))
        record.state = .ended
        keys.insert(record, for: hash.value, until: now + Self.leaseMemory)
    }

    /// Records a flush of the keys with a prefix.
    mutating func noteFlush(_ prefix: [UInt8]) { note(.flush(prefix)) }

    /// Records that a process has sent a flush, so that its earlier misses are not overtaken.
    public mutating func noteFlush(by process: UInt32) { note(.request(process: process)) }

    private mutating func note(_ event: RecentFlushes.Event) {
        guard !keys.isUnused else { return }
        step &+= 1
        flushes.append(event, step: step)
    }
}
