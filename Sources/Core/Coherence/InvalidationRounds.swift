// The owner's half of coherence, as part of one shard: the keys that have copies on other nodes,
// and the rounds that invalidate all copies of a key before it changes.
public import Primitives

/// A command that waits until all copies of its key are invalidated.
///
/// This module does not interpret the command's bytes.
public struct QueuedCommand: Equatable, Sendable {
    /// The caller's identifier for the command.
    public var ticket: UInt64
    /// The command as it was received.
    public var bytes: [UInt8]
    /// The command's decoded key.
    public var key: [UInt8]
    /// The time after which the command must not be executed, on the owner's clock.
    public var deadline: Instant
    /// The epoch before which values are hidden from the command.
    public var writtenSince: UInt64
    /// The ID of the receipt to keep, for a forwarded write of a backed-up key.
    public var receipt: UInt64?
    /// The client that has sent the command.
    public var caller = Caller.nobody

    /// Creates a waiting command.
    public init(
        ticket: UInt64, bytes: [UInt8], key: [UInt8], deadline: Instant, writtenSince: UInt64 = 0
    ) {
        self.writtenSince = writtenSince
        self.ticket = ticket
        self.bytes = bytes
        self.key = key
        self.deadline = deadline
    }
}

/// The keys of one shard that have copies on other nodes.
///
/// A command that would change such a key is queued, and all holders are told to invalidate their
/// copies (``Effect/invalidate(holder:session:id:hash:)``). The queued commands run once every
/// holder has acknowledged or its session has expired. Until then the owner keeps serving the old
/// value, so once any read returns the new value, no later read returns the old one.
///
/// Keys are identified only by their 64-bit hash. Two keys with the same hash are tracked and
/// invalidated together.
///
/// Near nodes hold too many keys for an entry each, so ``near`` lists them until a round begins.
public struct InvalidationRounds: Sendable {
    /// Nanoseconds that holders have to acknowledge an invalidation before their sessions are
    /// closed.
    public static let acknowledgementTimeout: Int64 = 20_000_000
    /// The maximum number of copied keys in one shard; further keys are not copied.
    public static let keyLimit = 4_096
    /// The nanoseconds to wait for acknowledgements before banning unresponsive holders and giving
    /// temporary copies to other nodes.
    ///
    /// The delay gives a slow holder time to acknowledge. If the holder is only slow, giving out
    /// temporary copies would make the invalidation take longer.
    static let loanDelay: Int64 = 100_000_000
    /// The minimum lifetime of a temporary copy in nanoseconds, because a shorter-lived copy would
    /// expire before it is useful.
    public static let shortestLoan: Int64 = 100_000_000

    /// An action that the caller has to carry out.
    public enum Effect: Equatable, Sendable {
        /// Tell the holder to invalidate its copy and to acknowledge that.
        case invalidate(holder: NodeID, session: UInt64, id: UInt64, hash: KeyHash)
    }

    struct Holder: Equatable, Sendable {
        var id: NodeID
        var session: UInt64
    }

    struct Round: Sendable {
        var id: UInt64
        /// The holders that have not acknowledged yet.
        var waiting: [Holder]
        var began: Instant
        /// The time by which the sessions of all unresponsive holders will have expired.
        ///
        /// It is nil until the acknowledgement timeout passes. Temporary copies must expire by this
        /// time.
        var suspendedUntil: Instant?
        /// True once a temporary copy of the old value has been given out.
        var hasLent = false
        /// True once the invalidations have certainly been sent, so that the timeout may apply.
        ///
        /// They are sent at the end of an event loop iteration, so `step` sets this in a later
        /// iteration. Otherwise holders would be blamed if this node's event loop stalled before
        /// sending.
        var isAwaited = false
        /// The number of near copies that the round ends, and the reads that they have answered.
        var nearCopies = 0
        var nearReads = 0
        /// The number of acknowledgements so far, and the time of the last one in the faster half.
        var answers = 0
        var fasterHalfAt: Instant?

        func isOver(at now: Instant) -> Bool {
            guard waiting.isEmpty else { return false }
            guard hasLent, let suspendedUntil else { return true }
            return now >= suspendedUntil
        }
    }

    struct Key: Sendable {
        /// The holders that may have a copy.
        var holders: [Holder] = []
        var round: Round?
        var queue: [QueuedCommand] = []
        /// The number of values being received into storage.
        var uploads = 0
    }

    private var keys: [UInt64: Key] = [:]
    /// The hashes of the keys whose copies are being invalidated, oldest invalidation first.
    private var rounds: [UInt64] = []
    private var nextID: UInt64 = 1
    /// The number of entries in `keys` for each value of a hash's low bits; empty until needed.
    ///
    /// It spares most commands the slower lookup in `keys`.
    private var keyCounts: [UInt32] = []
    private static let keyCountMask: UInt64 = 511
    /// The keys that near nodes hold, and the accounts of their copies.
    public private(set) var near: NearHolders

    /// Creates a table with no copied keys.
    public init(near: NearHolders = NearHolders()) { self.near = near }

    /// True if any key has copies, is being invalidated, or has a value still being received.
    ///
    /// While this is false, commands can skip all coherence checks.
    public private(set) var isActive = false

    /// True while the copies of any key are being invalidated.
    public var hasRounds: Bool { !rounds.isEmpty }

    /// The number of invalidation rounds started.
    public private(set) var roundCount: UInt64 = 0
    /// The number of invalidations that had to wait for a lease to expire, because a holder did not
    /// acknowledge in time.
    public private(set) var suspensions: UInt64 = 0
    /// The number of temporary copies given out by ``lend(_:at:)``.
    public private(set) var loans: UInt64 = 0

    /// The number of keys tracked.
    public var count: Int { keys.count }

    /// The most keys of near nodes that ``contains(_:where:)`` examines, in about 40 µs.
    static let searchLimit = 512

    /// Returns true if another node may have a copy of a key with one of some prefixes.
    ///
    /// `isMeant` returns true for every such key. Temporary copies count too. Their nodes are not
    /// listed as holders, but the key's invalidation stays in progress until they expire. A
    /// directory that is too large to search matches if it may have one of the prefixes.
    public func contains(_ prefixes: [[UInt8]], where isMeant: (KeyHash) -> Bool) -> Bool {
        let isListed = keys.contains { value, key in
            (!key.holders.isEmpty || key.round != nil) && isMeant(KeyHash(value: value))
        }
        guard !isListed, prefixes.contains(where: near.prefixes.mayContain) else { return isListed }
        return near.directory.table.count > Self.searchLimit
            || near.directory.table.contains(where: isMeant)
    }

    /// Returns true if a key's copies are being invalidated, and no holder is overdue yet.
    public func isAboutToChange(_ hash: KeyHash, at now: Instant) -> Bool {
        guard let began = keys[hash.value]?.round?.began else { return false }
        return now.nanoseconds - began.nanoseconds < Self.acknowledgementTimeout
    }

    /// Returns false if a key certainly has no copies and no invalidation in progress.
    ///
    /// Every write asks this, so it takes no lock and few instructions. It is `mutating` because a
    /// borrowed `self` would be copied.
    public mutating func mayBeKept(_ hash: KeyHash) -> Bool {
        if !keys.isEmpty, keyCounts[Int(hash.value & Self.keyCountMask)] > 0 { return true }
        return near.directory.table.mayContain(hash.value) && isInDirectory(hash)
    }

    @inline(never)
    private mutating func isInDirectory(_ hash: KeyHash) -> Bool {
        near.directory.table.contains(hash.value)
    }

    // MARK: Copies

    /// Registers a holder for a key, or returns false if the holder must not keep a copy.
    ///
    /// - Precondition: ``ReadSessions/mayKeep(_:session:at:)`` returned true, and the caller has
    ///   held the lock since then.
    public mutating func keep(_ hash: KeyHash, by id: NodeID, session: UInt64) -> Bool {
        var key = keys[hash.value] ?? Key()
        guard key.round == nil, key.uploads == 0 else { return false }
        let holder = Holder(id: id, session: session)
        if key.holders.contains(holder) { return true }
        guard keys[hash.value] != nil || keys.count < Self.keyLimit else { return false }
        key.holders.append(holder)
        set(key, hash)
        return true
    }

    /// Lists a near node as a holder of a key, or returns the reason why it must not keep a copy.
    ///
    /// - Precondition: ``ReadSessions/mayKeep(_:session:at:)`` returned true, and the caller has
    ///   held the shard's lock since then.
    public mutating func keep(
        _ fetch: NearFetch, _ hash: KeyHash, by id: NodeID, isLarge: Bool = false, at now: Instant,
        effects: inout [Effect]
    ) -> NearRefusal? {
        if let key = keys[hash.value], key.round != nil || key.uploads > 0 { return .changing }
        guard isLarge || near.accounts.admits(hash, isHot: fetch.isHot) else {
            near.unprofitableCount &+= 1
            return .unprofitable
        }
        let holder = Holder(id: id, session: fetch.session)
        guard near.directory.add(holder, for: hash, fetch: fetch.number) else {
            near.fullCount &+= 1
            if fetch.isHot || isLarge
                || near.fullCount.isMultiple(of: NearHolders.refusalsPerEviction),
                let other = near.directory.table.key(after: hash.value)
            {
                var key = keys[other] ?? Key()
                begin(&key, KeyHash(value: other), at: now, &effects)
                set(key, KeyHash(value: other))
            }
            return .directoryFull
        }
        near.prefixes.insert(fetch.key, at: now)
        isActive = true
        return nil
    }

    /// Stops listing a near node for one key of its release; returns false if it remains listed.
    public mutating func release(_ hash: KeyHash, by id: NodeID, _ release: NearRelease) -> Bool {
        let holder = Holder(id: id, session: release.session)
        if release.reads > 0, near.directory.holders(of: hash).contains(holder) {
            near.accounts.credit(hash, reads: release.reads)
        }
        return near.directory.remove(holder, for: hash, release: release.number)
    }

    /// Returns the holders of a key among the near nodes, and its account.
    public func nearFacts(_ hash: KeyHash, isHot: Bool = false) -> NearKeyFacts {
        near.facts(of: hash, isHot: isHot)
    }

    /// Allows a temporary copy of the old value while an invalidation waits for unresponsive
    /// holders.
    ///
    /// Temporary copies keep the reads of a very hot key spread across nodes. They do not delay the
    /// write, because they expire before the unresponsive holders' sessions do, even with clock
    /// drift.
    ///
    /// - Parameters:
    ///   - hash: The key's hash.
    ///   - now: The owner's clock when the fetch was received, or later. The holder measures the
    ///     copy's lifetime from when it sent the fetch.
    /// - Returns: The copy's lifetime in nanoseconds, or nil if no temporary copy is allowed.
    public mutating func lend(_ hash: KeyHash, at now: Instant) -> Int64? {
        guard let key = keys[hash.value], let round = key.round, let end = round.suspendedUntil,
            now.nanoseconds - round.began.nanoseconds >= Self.loanDelay, key.uploads == 0
        else { return nil }
        let left = end.nanoseconds - now.nanoseconds
        let counted = left * (100 - ReadSessions.driftPercent) / 100
        guard counted >= Self.shortestLoan else { return nil }
        keys[hash.value]?.round?.hasLent = true
        loans &+= 1
        return counted
    }

    /// Returns true if a command that may change the key has to be queued.
    ///
    /// Drops holders whose sessions have expired.
    public mutating func mustWait(
        _ hash: KeyHash, _ sessions: borrowing ReadSessions, at now: Instant
    ) -> Bool {
        let isNear = near.directory.isHeld(hash, sessions, at: now)
        guard var key = keys[hash.value] else { return isNear }
        if key.round != nil { return true }
        key.holders.removeAll { sessions.end(of: $0.session, $0.id, at: now) == nil }
        set(key, hash)
        return isNear || !key.holders.isEmpty
    }

    /// Returns true if other nodes may have copies of the key, or its copies are being invalidated.
    public func isKept(_ hash: KeyHash) -> Bool {
        if near.directory.table.contains(hash.value) { return true }
        guard let key = keys[hash.value] else { return false }
        return !key.holders.isEmpty || key.round != nil
    }

    /// Returns true if commands are waiting for the key's copies to be invalidated.
    public func isQueued(_ hash: KeyHash) -> Bool {
        !(keys[hash.value]?.queue.isEmpty ?? true)
    }

    /// Returns the number of sessions that may have copies of the key.
    public func holderCount(_ hash: KeyHash) -> Int { keys[hash.value]?.holders.count ?? 0 }

    // MARK: Rounds

    /// Queues a command until its key's copies are invalidated; the caller limits their number.
    ///
    /// This starts the invalidation if it is not already in progress.
    public mutating func enqueue(
        _ command: QueuedCommand, _ hash: KeyHash, at now: Instant, effects: inout [Effect]
    ) {
        if keys[hash.value]?.round == nil {
            var key = keys[hash.value] ?? Key()
            begin(&key, hash, at: now, &effects)
            set(key, hash)
        }
        keys[hash.value]?.queue.append(command)
    }

    /// Queues a deletion that no client waits for, unless the same one is the last in the queue.
    public mutating func enqueueDeletion(
        _ command: QueuedCommand, _ hash: KeyHash, at now: Instant, effects: inout [Effect]
    ) {
        guard keys[hash.value]?.queue.last != command else { return }
        enqueue(command, hash, at: now, effects: &effects)
    }

    /// Invalidates all copies of a key that is no longer hot, unless that is already in progress.
    ///
    /// A key that only the directory lists keeps its copies, because they do not depend on heat.
    public mutating func recall(_ hash: KeyHash, at now: Instant, effects: inout [Effect]) {
        guard var key = keys[hash.value], key.round == nil, !key.holders.isEmpty else { return }
        begin(&key, hash, at: now, &effects)
        set(key, hash)
    }

    /// Records a holder's acknowledgement, and returns true if the key's invalidation is now
    /// complete.
    ///
    /// The caller should then call ``takeQueue(_:at:)``. An acknowledgement with the wrong ID or
    /// session is ignored.
    public mutating func acknowledge(
        _ hash: KeyHash, id: UInt64, by holder: NodeID, session: UInt64
    ) -> Bool {
        guard var key = keys[hash.value], var round = key.round, round.id == id else {
            return false
        }
        let holder = Holder(id: holder, session: session)
        guard round.waiting.contains(holder) else { return false }
        round.waiting.removeAll { $0 == holder }
        key.holders.removeAll { $0 == holder }
        key.round = round
        set(key, hash)
        return round.waiting.isEmpty && !round.hasLent
    }

    /// Records an acknowledgement as ``acknowledge(_:id:by:session:)`` does, and also the time that
    /// it took and the reads that it reports.
    public mutating func acknowledge(
        _ copy: CoherenceMessage.Invalidation, by holder: NodeID, _ sessions: inout ReadSessions,
        at now: Instant
    ) -> Bool {
        guard let key = keys[copy.hash.value], var round = key.round, round.id == copy.id,
            round.waiting.contains(Holder(id: holder, session: copy.session))
        else { return false }
        if round.suspendedUntil != nil {
            sessions.excuse(copy.session, holder, owingSince: round.began, at: now)
        }
        if !key.queue.isEmpty {
            sessions.noteWait(now.nanoseconds - round.began.nanoseconds, for: holder)
        }
        if round.answers < (round.answers + round.waiting.count) / 2 { round.fasterHalfAt = now }
        let isOverdue = round.suspendedUntil != nil && !key.queue.isEmpty
        sessions.noteAcknowledgement(
            by: holder, sentAt: round.began,
            overdueSince: isOverdue ? round.fasterHalfAt ?? round.began : nil, at: now)
        round.answers += 1
        round.nearReads += min(copy.reads, Int(UInt16.max))
        keys[copy.hash.value]?.round = round
        return acknowledge(copy.hash, id: copy.id, by: holder, session: copy.session)
    }

    /// Checks for timeouts, and returns the keys whose invalidation is complete.
    ///
    /// If a holder does not acknowledge in time, its session is closed, and the invalidation
    /// completes when that session expires.
    public mutating func step(_ sessions: inout ReadSessions, at now: Instant) -> [KeyHash] {
        var ended: [KeyHash] = []
        sessions.observe(now)
        for value in rounds {
            assert(keys[value]?.round != nil, "a key in `rounds` has no invalidation in progress")
            guard var key = keys[value], var round = key.round else { continue }
            let hash = KeyHash(value: value)
            let waited = key.queue.isEmpty ? nil : now.nanoseconds - round.began.nanoseconds
            round.waiting.removeAll { holder in
                guard sessions.end(of: holder.session, holder.id, at: now) == nil else {
                    return false
                }
                if let waited { sessions.noteWait(waited, for: holder.id) }
                return true
            }
            if round.suspendedUntil == nil, !round.waiting.isEmpty,
                round.isAwaited,
                now.nanoseconds - round.began.nanoseconds >= Self.acknowledgementTimeout
            {
                for silent in round.waiting {
                    sessions.close(silent.session, silent.id, owingSince: round.began, at: now)
                }
                round.suspendedUntil =
                    round.waiting.compactMap {
                        sessions.lastEnd(of: $0.session, $0.id, owingSince: round.began)
                    }.max()
                suspensions &+= 1
            }
            if round.isAwaited,
                now.nanoseconds - round.began.nanoseconds >= Self.loanDelay
            {
                for silent in round.waiting { sessions.ban(silent.session, silent.id, at: now) }
            }
            assert(
                round.waiting.allSatisfy {
                    guard let until = round.suspendedUntil else { return true }
                    return sessions.end(of: $0.session, $0.id, at: now) ?? until <= until
                }, "a session was extended after its holder timed out")
            if now > round.began { round.isAwaited = true }
            key.round = round
            if round.isOver(at: now) { ended.append(hash) }
            set(key, hash)
        }
        return ended
    }

    /// Drops the holders whose sessions have expired, for all keys.
    ///
    /// Otherwise a key that is never written would keep its holders forever.
    public mutating func sweep(_ sessions: borrowing ReadSessions, at now: Instant) {
        for value in Array(keys.keys) { prune(KeyHash(value: value), sessions, at: now) }
        near.directory.review(sessions, at: now)
    }

    /// Frees a part of the directory from the sessions that ``sweep(_:at:)`` found to have expired.
    ///
    /// Calls `visit` with the keys in that part that near nodes still hold. The faster
    /// `turnover` rises, which is the multiple of its memory that the shard has evicted, the larger
    /// the part.
    public mutating func sweepDirectory(turnover: Double, visit: (KeyHash) -> Void) {
        near.directory.sweep(turnover: turnover, visit: visit)
        isActive = !keys.isEmpty || near.directory.table.capacity > 0
    }

    /// Drops a key's holders whose sessions have expired.
    ///
    /// This does nothing while the key is being invalidated, because ``step(_:at:)`` drops them
    /// then.
    public mutating func prune(
        _ hash: KeyHash, _ sessions: borrowing ReadSessions, at now: Instant
    ) {
        guard var key = keys[hash.value], key.round == nil else { return }
        let count = key.holders.count
        key.holders.removeAll { sessions.end(of: $0.session, $0.id, at: now) == nil }
        if key.holders.count < count { set(key, hash) }
    }

    /// Ends a key's completed invalidation and returns its queued commands, in order.
    ///
    /// Completion is checked again, because the caller has released the shard's lock in between.
    /// Another thread may have started a new invalidation or given out a temporary copy. In that
    /// case this returns nothing, and ``step(_:at:)`` reports the key later.
    public mutating func takeQueue(_ hash: KeyHash, at now: Instant) -> [QueuedCommand] {
        guard let round = keys[hash.value]?.round, round.isOver(at: now) else { return [] }
        return endRound(hash)
    }

    /// Ends a key's invalidation, even if it is incomplete, and returns the queued commands.
    mutating func endRound(_ hash: KeyHash) -> [QueuedCommand] {
        guard var key = keys[hash.value] else { return [] }
        let queue = key.queue
        if let round = key.round, round.nearCopies > 0, !queue.isEmpty {
            near.accounts.record(hash, reads: round.nearReads, invalidations: round.nearCopies)
        }
        key.queue = []
        // All holders have acknowledged, or their sessions have expired.
        key.holders = []
        key.round = nil
        rounds.removeAll { $0 == hash.value }
        set(key, hash)
        return queue
    }

    // MARK: Uploads

    /// Records that a value for the key is being received; no copy is given out until it is
    /// complete.
    public mutating func beginUpload(_ hash: KeyHash) {
        var key = keys[hash.value] ?? Key()
        key.uploads += 1
        set(key, hash)
    }

    /// Records that a value for the key is no longer being received.
    public mutating func endUpload(_ hash: KeyHash) {
        guard var key = keys[hash.value] else { return }
        key.uploads = max(0, key.uploads - 1)
        set(key, hash)
    }

    // MARK: Bookkeeping

    private mutating func begin(
        _ key: inout Key, _ hash: KeyHash, at now: Instant, _ effects: inout [Effect]
    ) {
        assert(key.round == nil, "the key is already being invalidated")
        rounds.append(hash.value)
        roundCount &+= 1
        let listed = near.directory.take(hash).filter { !key.holders.contains($0) }
        key.holders += listed
        key.round = Round(id: nextID, waiting: key.holders, began: now)
        key.round?.nearCopies = listed.count
        for holder in key.holders {
            effects.append(
                .invalidate(
                    holder: holder.id, session: holder.session, id: nextID, hash: hash))
        }
        nextID &+= 1
    }

    private mutating func set(_ key: Key, _ hash: KeyHash) {
        assert(
            key.queue.isEmpty || key.round != nil,
            "queued commands have no invalidation to wait for")
        assert(
            key.round?.waiting.allSatisfy(key.holders.contains) ?? true,
            "an invalidation is waiting for a node that holds no copy")
        assert(
            key.round.map { !$0.hasLent || $0.suspendedUntil != nil } ?? true,
            "a temporary copy was given out before the invalidation timed out")
        let isNeeded =
            !key.holders.isEmpty || key.round != nil || !key.queue.isEmpty || key.uploads > 0
        let before = keys.count
        keys[hash.value] = isNeeded ? key : nil
        if keys.count != before {
            if keyCounts.isEmpty {
                keyCounts = Array(repeating: 0, count: Int(Self.keyCountMask) + 1)
            }
            keyCounts[Int(hash.value & Self.keyCountMask)] &+= isNeeded ? 1 : .max
        }
        isActive = !keys.isEmpty || near.directory.table.capacity > 0
    }
}
