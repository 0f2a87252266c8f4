// Fill leases: when many clients miss the same key, one of them (the winner) gets a time-limited
// right to fetch the value from the origin. memcached only marks the item as won. This file adds
// expiry, so that a winner that crashes or hangs cannot block others from filling the key. Plain
// reads take their leases in `MissLeases`, and both kinds report their events here.
public import Coherence
import Handover
public import Primitives
import Storage

/// The fill leases of one shard.
///
/// A lease is tied to the CAS of its stub (or of the stale or recached item), which serves as its
/// fencing token. The lease ends when the item is written, deleted or marked stale, when it times
/// out, or when the winner's connection closes. The next reader then gets a new lease with a new
/// token, so a late fill is rejected. These are the leases of Nishtala et al., "Scaling Memcache at
/// Facebook", NSDI 2013, section 3.2.1, with expiry added.
///
/// Keys are identified only by their 64-bit hash. If two keys collide, the later lease replaces the
/// earlier one.
public struct FillLeases: Sendable {
    /// The maximum number of leases tracked; when full, the lease that expires first is dropped.
    public static let limit = 4_096
    /// The default duration of a key's first lease.
    public static let firstLength = Interval.seconds(2)
    /// The lease durations that a client may request, in milliseconds.
    ///
    /// A shorter lease would expire before a fill could start.
    public static let lengthRange: ClosedRange<UInt32> = 10...3_600_000
    /// The longest time a fetch counts as load on the origin, even after its lease has expired.
    static let longestFetch = Interval.seconds(10)
    /// The time for which concurrent fills are limited after this node acquires an arc.
    ///
    /// All keys of the arc miss at once, which could otherwise overload the origin.
    static let shieldLength = Interval.seconds(30)
    /// The maximum number of entries in `epochs`.
    private static let epochLimit = 64

    /// Identifies the client that holds a lease by its connection and, if the command was
    /// forwarded, its request number.
    public struct Holder: Equatable, Sendable {
        /// The connection number, or 0 if the lease is not tied to a connection.
        public var connection: UInt64
        /// The request number, if the connection is a link from another node.
        public var request: UInt64

        /// Creates a holder.
        public init(connection: UInt64, request: UInt64 = 0) {
            self.connection = connection
            self.request = request
        }
    }

    /// A lease that was just granted.
    public struct Grant: Equatable, Sendable {
        /// The key's hash.
        public var hash: KeyHash
        /// The fencing token.
        public var token: UInt64
    }

    /// A notification that a lease with waiters has ended.
    public struct Ending: Equatable, Sendable {
        /// The key's hash.
        public var hash: KeyHash
        /// A bit mask of the event loops that are waiting.
        public var loops: UInt64
    }

    private struct Lease {
        var token: UInt64
        var end: Instant
        var holder = Holder(connection: 0)
        var loops: UInt64 = 0
        /// The number of times that a lease on this key has timed out.
        var timeouts = 0
    }

    /// The maximum number of concurrent fills in newly acquired arcs, or nil for no limit.
    public var shieldLimit: Int?

    /// The leases that plain reads take.
    public var misses = MissLeases()
    private var refreshes = EarlyRefreshes()
    /// The time from which reads must call ``ShardInstance/takeRefresh(_:_:by:at:)``.
    public private(set) var refreshDue = Instant.distantFuture

    private var leases: [UInt64: Lease] = [:]
    /// The origin fetches in flight for keys of newly acquired arcs, each with its timeout.
    private var shielded: [(hash: UInt64, until: Instant)] = []
    /// The key that `mayBegin` has just approved for a fill, or nil once its lease is granted.
    private var beginning: KeyHash?
    /// The recent epochs in which this node acquired arcs, each with its start time.
    private var epochs: [(epoch: UInt64, since: Instant)] = []
    /// Arcs acquired in this epoch or earlier no longer count as newly acquired.
    private var settledEpoch: UInt64 = 0
    private var granted: KeyHash?
    private var advice: FillAdvice?
    private var endings: [Ending] = []

    /// The number of leases tracked.
    var count: Int { leases.count }

    /// True if any lease exists, so that writes can skip the lease lookup when there are none.
    public private(set) var isActive = false
    /// True if a grant, an advice, a pattern or an ending has not been taken yet.
    public private(set) var hasPendingEvents = false

    private var counts = Statistics()

    /// The counters of both kinds of lease.
    public var statistics: Statistics {
        var sum = misses.statistics
        sum.granted &+= counts.granted
        sum.timedOut &+= counts.timedOut
        sum.released &+= counts.released
        sum.shielded = counts.shielded
        return sum
    }

    /// Counters of fill leases.
    public struct Statistics: Equatable, Sendable {
        /// Leases granted.
        public var granted: UInt64 = 0
        /// Leases granted after the key's previous lease had timed out.
        public var timedOut: UInt64 = 0
        /// Leases that ended because the winner's connection closed.
        public var released: UInt64 = 0
        /// Misses that got no lease because too many fills were in flight.
        public var shielded: UInt64 = 0
        /// Fills that were not kept, because a delete or flush had overtaken them.
        public var overtaken: UInt64 = 0
        /// Reads that got a miss before their item expired.
        public var refreshes: UInt64 = 0

        /// Creates zeroed counters.
        public init() {}
    }

    /// Creates an empty lease table.
    public init() {}

    // MARK: Granting leases

    /// Returns true if the item's lease has timed out or the client holding it has disconnected.
    ///
    /// An untracked lease also counts as over, because the item could otherwise never be filled.
    func isOver(_ hash: KeyHash, token: UInt64, at now: Instant) -> Bool {
        guard let lease = leases[hash.value], lease.token == token else { return true }
        return now >= lease.end
    }

    /// Grants a lease to a new winner.
    ///
    /// - Parameters:
    ///   - hash: The key's hash.
    ///   - token: The item's CAS from now on.
    ///   - milliseconds: The requested duration, or 0 for the default.
    ///   - expiry: The item's expiry, which caps the lease.
    ///   - now: The current time.
    mutating func grant(
        _ hash: KeyHash, token: UInt64, milliseconds: UInt32, until expiry: Expiry,
        at now: Instant
    ) {
        var timeouts = 0
        var loops: UInt64 = 0
        if let before = leases[hash.value] {
            timeouts = before.timeouts
            loops = before.loops
            if before.end <= now, before.holder != Self.gone {
                timeouts += 1
                counts.timedOut &+= 1
            }
        } else if leases.count >= Self.limit {
            makeRoom(at: now)
        }
        let asked = min(max(milliseconds, Self.lengthRange.lowerBound), Self.lengthRange.upperBound)
        let first = milliseconds == 0 ? Self.firstLength : .milliseconds(Int64(asked))
        // Double the duration after each timeout, so that a key is eventually filled even if the
        // origin takes longer than one lease.
        var length = first * (1 << min(timeouts, 10))
        if let left = expiry.nanosecondsLeft(at: now) {
            length = min(length, Interval(nanoseconds: max(0, left)))
        }
        var lease = Lease(token: token, end: now + length)
        lease.loops = loops
        lease.timeouts = timeouts
        leases[hash.value] = lease
        counts.granted &+= 1
        if beginning == hash {
            let end = now + Self.longestFetch
            shielded.append((hash.value, until: end))
        }
        beginning = nil
        granted = hash
        isActive = true
        hasPendingEvents = true
    }

    /// A placeholder for a winner that has disconnected.
    private static let gone = Holder(connection: .max)

    /// Removes all expired leases or, if there are none, the lease that expires first.
    ///
    /// This scans the whole table, so it frees as many entries as it can in one call.
    private mutating func makeRoom(at now: Instant) {
        let over = leases.filter { $0.value.end <= now }.keys.sorted()
        guard over.isEmpty else {
            for value in over { end(KeyHash(value: value)) }
            return
        }
        let oldest = leases.min { ($0.value.end, $0.key) < ($1.value.end, $1.key) }
        guard let oldest else { return }
        end(KeyHash(value: oldest.key))
    }

    /// Returns the most recently granted lease, or nil if an earlier call already returned it.
    public mutating func takeGrant() -> Grant? {
        defer {
            granted = nil
            collectEvents()
        }
        return granted.flatMap { hash in
            leases[hash.value].map { Grant(hash: hash, token: $0.token) }
        }
    }

    /// Records which client holds a lease, or returns false if the lease has already ended.
    @discardableResult
    public mutating func assign(_ grant: Grant, to holder: Holder) -> Bool {
        guard leases[grant.hash.value]?.token == grant.token else { return false }
        leases[grant.hash.value]?.holder = holder
        return true
    }

    // MARK: Ending leases

    /// Removes a key's lease because its item has changed.
    mutating func end(_ hash: KeyHash) {
        if !shielded.isEmpty { shielded.removeAll { $0.hash == hash.value } }
        guard let lease = leases.removeValue(forKey: hash.value) else { return }
        isActive = !leases.isEmpty
        notifyWaiters(hash, lease.loops)
    }

    /// Returns the token of a key's lease, or nil if the key has no lease.
    func token(of hash: KeyHash) -> UInt64? { leases[hash.value]?.token }

    /// Updates a lease's token after a write changed the item's CAS without ending the lease.
    mutating func updateToken(_ hash: KeyHash, token: UInt64) { leases[hash.value]?.token = token }

    /// Ends a lease whose client has disconnected, so that the next reader can get a new lease.
    public mutating func release(_ hash: KeyHash, by holder: Holder, at now: Instant) {
        guard var lease = leases[hash.value], lease.holder == holder, lease.end > now else {
            return
        }
        counts.released &+= 1
        if let fetch = shielded.lastIndex(where: { $0.hash == hash.value }) {
            shielded.remove(at: fetch)
        }
        lease.holder = Self.gone
        lease.end = now
        let loops = lease.loops
        lease.loops = 0
        leases[hash.value] = lease
        notifyWaiters(hash, loops)
    }

    /// Ends the leases of another node's clients because the link from that node closed.
    public mutating func releaseAll(of connection: UInt64, at now: Instant) {
        let held = leases.filter { $0.value.holder.connection == connection }
        for (value, lease) in held.sorted(by: { $0.key < $1.key }) {
            release(KeyHash(value: value), by: lease.holder, at: now)
        }
        for (hash, caller) in misses.leases(over: connection) { release(hash, by: caller) }
    }

    private mutating func notifyWaiters(_ hash: KeyHash, _ loops: UInt64) {
        guard loops != 0 else { return }
        endings.append(Ending(hash: hash, loops: loops))
        hasPendingEvents = true
    }

    /// Removes and returns the pending notifications for waiting event loops.
    public mutating func takeEndings() -> [Ending] {
        defer { collectEvents() }
        return exchange(&endings, with: [])
    }

    // MARK: Waiting for a lease to end

    /// Registers an event loop to be notified when a key's lease ends, and returns false if the key
    /// has no active lease.
    public mutating func listen(_ hash: KeyHash, loop: Int, at now: Instant) -> Bool {
        guard let lease = leases[hash.value], lease.end > now else { return false }
        leases[hash.value]?.loops |= 1 &<< UInt64(loop)
        return true
    }

    /// Notifies the waiters of expired leases and removes leases that expired long ago.
    public mutating func step(at now: Instant) {
        guard isActive else { return }
        let longAgo = now - Self.shieldLength
        let over = leases.filter { $0.value.end <= now }
        for (value, lease) in over.sorted(by: { $0.key < $1.key }) {
            if lease.loops != 0 {
                leases[value]?.loops = 0
                notifyWaiters(KeyHash(value: value), lease.loops)
            } else if lease.end <= longAgo {
                end(KeyHash(value: value))
            }
        }
    }

    // MARK: Hand-offs

    /// Returns the state of a fill lease for sending to the key's next owner.
    ///
    /// The result is nil if the lease is not tracked.
    func handOff(_ hash: KeyHash, token: UInt64, at now: Instant) -> HandOffElement.Lease? {
        guard let lease = leases[hash.value], lease.token == token else { return nil }
        let left = max(.zero, lease.end - now).wholeMilliseconds
        return HandOffElement.Lease(
            millisecondsLeft: UInt32(clamping: left), timeouts: lease.timeouts)
    }

    /// Adopts a lease from the key's previous owner.
    ///
    /// The lease cannot end early on a disconnect, because its client is connected to another node.
    mutating func receive(
        _ hash: KeyHash, _ token: UInt64, _ left: HandOffElement.Lease, at now: Instant
    ) {
        if leases[hash.value] == nil && leases.count >= Self.limit { makeRoom(at: now) }
        let end = now + .milliseconds(Int64(left.millisecondsLeft))
        var lease = Lease(token: token, end: end)
        lease.timeouts = left.timeouts
        leases[hash.value] = lease
        isActive = true
    }

    /// Returns the leases that have not ended, for the next process.
    func all(at now: Instant) -> [HandedShard.Fill] {
        leases.filter { $0.value.end > now }.sorted { $0.key < $1.key }.map { hash, lease in
            let left = (lease.end - now).wholeMilliseconds
            return HandedShard.Fill(
                hash: hash, token: lease.token, millisecondsLeft: UInt32(clamping: left),
                timeouts: UInt16(clamping: lease.timeouts))
        }
    }

    /// Adopts a lease from the previous process.
    mutating func inherit(_ fill: HandedShard.Fill, at now: Instant) {
        let left = HandOffElement.Lease(
            millisecondsLeft: fill.millisecondsLeft, timeouts: Int(fill.timeouts))
        receive(KeyHash(value: fill.hash), fill.token, left, at: now)
    }

    // MARK: Protecting the origin

    /// Records that this node acquired arcs in `epoch`.
    public mutating func noteEpoch(_ epoch: UInt64, at now: Instant) {
        pruneEpochs(at: now)
        if epochs.count >= Self.epochLimit { settledEpoch = epochs.removeFirst().epoch }
        epochs.append((epoch, now))
    }

    private mutating func pruneEpochs(at now: Instant) {
        while let first = epochs.first,
            now - first.since >= Self.shieldLength
        {
            settledEpoch = first.epoch
            epochs.removeFirst()
        }
    }

    /// Returns true if a fetch of this missing key from the origin may start now.
    ///
    /// A fetch counts against the limit until the key is written, the winner's connection closes,
    /// or ten seconds pass. It still counts after its lease times out, because the origin may still
    /// be working on it.
    ///
    /// - Parameters:
    ///   - hash: The key's hash.
    ///   - notBefore: The lowest valid version in the key's arc. Its epoch is the epoch in which
    ///     this node acquired the arc.
    ///   - now: The current time.
    /// - Returns: True if the fetch may start. It is counted once its lease is granted.
    mutating func mayBegin(_ hash: KeyHash, notBefore: Version, at now: Instant) -> Bool {
        beginning = nil
        guard let shieldLimit else { return true }
        pruneEpochs(at: now)
        guard notBefore.epoch > settledEpoch else { return true }
        if shielded.count >= shieldLimit { shielded.removeAll { $0.until <= now } }
        guard shielded.count < shieldLimit else {
            counts.shielded &+= 1
            return false
        }
        beginning = hash
        return true
    }
}

// MARK: Plain reads

extension FillLeases {
    /// Records a plain read's miss, and keeps the advice for its reader.
    @inline(__always)
    mutating func noteMiss(_ key: RawSpan, _ hash: KeyHash, by caller: Caller, at now: Moment) {
        if caller.isRuled, isActive, let lease = leases[hash.value], lease.end > now.instant {
            advice = FillAdvice(
                hash, isHolder: false, expected: .zero, overdue: lease.end - now.instant)
            hasPendingEvents = true
        } else if let advice = misses.noteMiss(key, hash, by: caller, at: now) {
            self.advice = advice
            collectEvents()
        } else if misses.ending != nil {
            collectEvents()
        }
    }

    /// Ends the lease that a plain read has taken, because its client has disconnected.
    public mutating func release(_ hash: KeyHash, by caller: Caller) {
        misses.release(hash, by: caller)
        collectEvents()
    }

    /// Removes and returns the advice for the read that has just missed.
    public mutating func takeAdvice() -> FillAdvice? {
        defer { collectEvents() }
        return advice.take()
    }

    /// Removes and returns the pattern that other owners should learn.
    public mutating func takeNews() -> CoherenceMessage.FilledPattern? {
        defer { collectEvents() }
        return misses.news.take()
    }

    /// Updates ``hasPendingEvents``.
    mutating func collectEvents() {
        if let ending = misses.ending.take() { endings.append(ending) }
        hasPendingEvents = granted != nil || advice != nil || misses.news != nil || !endings.isEmpty
    }

    mutating func scheduleRefresh(
        _ hash: KeyHash, _ item: ItemAttributes, fillTime: Interval, at now: Instant
    ) {
        refreshes.schedule(hash, item, fillTime: fillTime, at: now)
        refreshDue = refreshes.due
    }

    func refreshTime(of hash: KeyHash, _ item: ItemAttributes) -> Instant? {
        refreshes.time(of: hash, item)
    }

    mutating func takeRefresh(_ hash: KeyHash, at now: Instant) -> (Version, Expiry)? {
        defer { refreshDue = refreshes.due }
        return refreshes.takeDue(hash, at: now)
    }
}
