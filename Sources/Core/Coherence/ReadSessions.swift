// The owner's half of read leases: which nodes may serve copies, and until when.
//
// One session per pair of nodes covers all copies that the holder has from this owner, so a lease
// costs the same for one hot key as for a thousand. The design follows Gray and Cheriton, "Leases"
// (SOSP 1989), section 2, with sessions replacing their per-file leases in the manner of volume
// leases (Yin et al., ICDCS 1998).
public import Primitives

/// The sessions between an owner and the nodes that hold copies of its keys.
///
/// All event loops of a node share one instance behind one lock, because extending a session must
/// not race with closing it.
public struct ReadSessions: Sendable {
    /// The longest read lease, in nanoseconds.
    public static let longestLease: Int64 = 500_000_000
    /// The interval at which a holder renews its lease, in nanoseconds.
    public static let renewalInterval: Int64 = 167_000_000
    /// The nanoseconds after which a near node asks again for a lease that was not extended.
    static let retryInterval: Int64 = 20_000_000
    /// The assumed maximum clock drift, in percent.
    ///
    /// The owner lengthens each lease by this much, and the holder shortens it.
    static let driftPercent: Int64 = 1
    /// The shortest and longest time for which a holder is banned from getting copies, in
    /// nanoseconds.
    ///
    /// A holder is banned if it leaves an invalidation unacknowledged for a long time. Each further
    /// ban lasts twice as long.
    public static let usualBans: ClosedRange<Int64> = 10_000_000_000...160_000_000_000
    /// The time that a guest has to answer a recall before its session's expiry bans it.
    private static let recallGrace = Interval.milliseconds(250)
    /// The number of holders from which further guests get no session.
    static let holderLimit = 4_096
    /// The maximum number of unexpired sessions with one holder; further sessions are refused.
    static let sessionLimit = 8

    /// A read lease that an owner grants to a holder.
    public struct Grant: Equatable, Sendable {
        /// The session that the holder's copies belong to from now on.
        public var session: UInt64
        /// The duration of the lease in nanoseconds, counted from the holder's request.
        public var nanoseconds: Int64

        /// The answer that gives no lease.
        public static let none = Grant(session: 0, nanoseconds: 0)
    }

    /// A request that a holder drop copies.
    public struct Recall: Equatable, Sendable {
        /// The node to tell.
        public let holder: NodeID
        /// The session of the copies.
        public let session: UInt64
        /// The prefixes of the copies' keys; nil if the session ends with all its copies.
        let prefixes: [[UInt8]]?

        /// The message to send.
        public var message: CoherenceMessage.Body {
            prefixes.map { .prefixRecall(.init(session: session, prefixes: $0)) }
                ?? .recall(session: session)
        }
    }

    private struct Session {
        var number: UInt64
        /// The time by which the holder has certainly stopped serving this session, on the owner's
        /// clock.
        var end: Instant
        /// True if the session must not be extended.
        var isClosed = false
        /// True if the session was closed for a missed acknowledgement, but its holder is not yet
        /// banned.
        var isLate = false
        /// True if the holder is a near node, which would lose many copies with its session.
        var isNear = false
        /// The times of the invalidations that a near node has not acknowledged in time.
        ///
        /// The session reaches at most one lease past the oldest.
        var overdue: [Instant] = []
        /// The only link on which a guest is told of this session, and may answer for it.
        var link: LeaseLink?
        /// The time of the recall that closed the session.
        var recalledAt: Instant?
        /// True if the holder can drop the copies of a prefix and keep the session.
        var dropsPrefixes = false
        /// The time of an unconfirmed recall of prefixes, which is also in ``overdue``.
        var prefixesRecalledAt: Instant?

        /// True if the holder may still serve copies that were recalled.
        var isAwaited: Bool { isClosed || prefixesRecalledAt != nil }
        /// True if the session's expiry shows that a near node has made others wait for it.
        ///
        /// A dormant guest lets each session expire, perhaps before a recall can reach it.
        var isOwing: Bool {
            let latest = end - ReadSessions.recallGrace
            if let recalledAt { return link != nil && recalledAt <= latest }
            return !isClosed && overdue.contains { $0 != prefixesRecalledAt || $0 <= latest }
        }
    }

    private struct Holder {
        var id: NodeID
        var bootID: UInt64
        /// The link of a guest's latest renewal.
        var link: LeaseLink?
        /// The holder's sessions, of which only the last is current.
        var sessions: [Session] = []
        var delays = HolderDelays()
    }

    private var holders: [Holder] = []
    /// Each holder's index in `holders`.
    private var places: [NodeID: Int] = [:]
    private var nextSweep = Instant(nanoseconds: .min)
    /// The latest clock reading against which any session was checked.
    ///
    /// Each event loop reads the clock once per iteration, and an iteration can be long. Once one
    /// loop has seen a session expire, another loop with an older reading must not extend it.
    private var latest = Instant(nanoseconds: .min)
    private var nextNumber: UInt64
    /// The time by which all read leases granted by this node's previous processes have expired.
    private let previousLeasesEnd: Instant
    private var bans: HolderBans
    /// The sessions that this node has recalled and that may still be in use.
    private var recalled: [Recall] = []
    /// The time that writes have waited for each holder.
    public private(set) var waits: [HolderWaits] = []
    /// False once the node has begun to restart in place.
    private var isLending = true

    /// Creates an owner without sessions.
    ///
    /// - Parameters:
    ///   - bootID: This process's boot ID, which keeps session numbers increasing across restarts.
    ///   - now: A time at or after the exit of the node's previous process. It may be far in the
    ///     past if something else guarantees that no lease from that process remains.
    ///   - bans: The shortest and the longest ban.
    public init(bootID: UInt64, at now: Instant, bans: ClosedRange<Int64> = Self.usualBans) {
        self.bans = HolderBans(bans)
        nextNumber = Self.firstNumber(forBootID: bootID)
        let longest = Self.longestLease + Self.longestLease * 2 * Self.driftPercent / 100
        previousLeasesEnd = Instant(nanoseconds: now.nanoseconds + longest)
    }

    /// The number of low bits that count the sessions of one process.
    ///
    /// Boot IDs are start times in milliseconds, so a process would have to open a million sessions
    /// per millisecond to reach the next process's numbers.
    private static let bootIDShift: UInt64 = 20

    /// Returns the number of a process's first session, which is above all numbers of earlier
    /// processes.
    public static func firstNumber(forBootID bootID: UInt64) -> UInt64 {
        bootID &<< bootIDShift | 1
    }

    /// Grants or extends a holder's lease.
    ///
    /// - Parameters:
    ///   - id: The holder.
    ///   - bootID: The holder's boot ID.
    ///   - session: The session of the holder's copies, or 0 if there is none.
    ///   - now: The owner's clock when the request was received, or later. The owner measures the
    ///     lease from this time, and the holder from when it sent the request.
    ///   - serveUntil: The end of the owner's own serve lease, which no read lease outlives.
    ///   - isNear: True if the holder is a near node.
    ///   - link: The link on which a guest asks.
    /// - Returns: The grant, or nil if the request is denied.
    public mutating func renew(
        _ id: NodeID, bootID: UInt64, session: UInt64, at now: Instant, serveUntil: Instant,
        isNear: Bool = false, over link: LeaseLink? = nil
    ) -> Grant? {
        observe(now)
        let now = latest
        if now >= nextSweep { removeEnded(at: now) }
        var nanoseconds = min(Self.longestLease, serveUntil.nanoseconds - now.nanoseconds)
        guard nanoseconds > 0, isLending else { return nil }
        guard link == nil || holders.count < Self.holderLimit || places[id] != nil else {
            return nil
        }
        let place = place(of: id, bootID: bootID)
        removeEnded(of: place, at: now)
        // The holder has restarted. Close its old sessions but keep tracking them, because the
        // previous process may still be serving copies.
        if holders[place].bootID != bootID { replaceBootID(place, bootID) }
        // Another link may lead to a clone, which would acknowledge for its twin.
        if holders[place].link != link { replaceBootID(place, bootID) }
        holders[place].link = link
        if needsSession(place, at: now) {
            guard holders[place].sessions.count < Self.sessionLimit else { return nil }
            closeSessions(of: place)
            holders[place].sessions.append(
                Session(number: nextNumber, end: now, isNear: isNear, link: link))
            nextNumber &+= 1
        }
        let last = holders[place].sessions.count - 1
        assert(last < Self.sessionLimit, "a holder has too many sessions: \(last + 1)")
        assert(!holders[place].sessions[last].isClosed, "cannot extend a closed session")
        assert(
            holders[place].sessions[..<last].allSatisfy {
                $0.isClosed && $0.number < holders[place].sessions[last].number
            }, "only a holder's newest session may be open")
        if let oldest = holders[place].sessions[last].overdue.min() {
            nanoseconds = min(nanoseconds, oldest.nanoseconds + Self.longestLease - now.nanoseconds)
        }
        guard nanoseconds > 0 else {
            return Grant(session: holders[place].sessions[last].number, nanoseconds: 0)
        }
        let counted = nanoseconds + nanoseconds * Self.driftPercent / 100 + 1
        let end = Instant(nanoseconds: now.nanoseconds + counted)
        holders[place].sessions[last].end = max(holders[place].sessions[last].end, end)
        return Grant(session: holders[place].sessions[last].number, nanoseconds: nanoseconds)
    }

    /// Answers a holder's request for a lease, with the grant that it gets, if any.
    public mutating func answer(
        _ renewal: CoherenceMessage.Renewal, of holder: NodeID, at now: Instant,
        serveUntil: Instant, over link: LeaseLink? = nil
    ) -> CoherenceMessage.Body? {
        guard
            let grant = renew(
                holder, bootID: renewal.bootID, session: renewal.session, at: now,
                serveUntil: serveUntil, isNear: renewal.isNear, over: link)
        else { return nil }
        if renewal.dropsPrefixes, let (place, index) = find(grant.session, holder) {
            holders[place].sessions[index].dropsPrefixes = true
        }
        return .lease(.init(grant: grant, echo: renewal.clock))
    }

    private func needsSession(_ place: Int, at now: Instant) -> Bool {
        guard let current = holders[place].sessions.last else { return true }
        return current.isClosed || now >= current.end
    }

    private mutating func replaceBootID(_ place: Int, _ bootID: UInt64) {
        holders[place].bootID = bootID
        closeSessions(of: place)
    }

    private mutating func closeSessions(of place: Int) {
        for index in holders[place].sessions.indices {
            holders[place].sessions[index].isClosed = true
        }
    }

    /// Records `now` as the latest known time, unless a later time is already known.
    ///
    /// Call this before checking sessions, without releasing the lock in between.
    public mutating func observe(_ now: Instant) { latest = max(latest, now) }

    /// Returns true if the holder may receive new copies in `session`.
    public func mayKeep(_ id: NodeID, session: UInt64, at now: Instant) -> Bool {
        let now = max(now, latest)
        guard let place = places[id], !bans.contains(id, at: now),
            let current = holders[place].sessions.last
        else { return false }
        return current.number == session && !current.isClosed && now < current.end
    }

    /// Returns the nodes that are temporarily denied copies because they did not acknowledge an
    /// invalidation in time.
    public func banned(at now: Instant) -> [NodeID] { bans.all(at: max(now, latest)) }

    /// Returns the time at which a session expires, or nil if it has already ended.
    public func end(of session: UInt64, _ id: NodeID, at now: Instant) -> Instant? {
        guard let (place, index) = find(session, id) else { return nil }
        let end = holders[place].sessions[index].end
        return max(now, latest) < end ? end : nil
    }

    /// Returns the time by which a session ends unless it acknowledges an invalidation of `began`.
    func lastEnd(of session: UInt64, _ id: NodeID, owingSince began: Instant) -> Instant? {
        guard let (place, index) = find(session, id) else { return nil }
        let found = holders[place].sessions[index]
        let counted = Self.longestLease * (100 + Self.driftPercent) / 100 + 1
        return found.isClosed ? found.end : max(found.end, began + Interval(nanoseconds: counted))
    }

    /// Returns the link of a guest's session; nil for a member's, or one that has been removed.
    public func link(of session: UInt64, _ id: NodeID) -> LeaseLink? {
        find(session, id).flatMap { holders[$0.place].sessions[$0.index].link }
    }

    /// Closes a session whose holder did not acknowledge in time, and briefly stops giving the
    /// holder copies.
    ///
    /// A near node's session stays open, but ends one lease after the invalidation `began`, unless
    /// the acknowledgement arrives.
    public mutating func close(
        _ session: UInt64, _ id: NodeID, owingSince began: Instant? = nil, at now: Instant
    ) {
        guard let (place, index) = find(session, id), !holders[place].sessions[index].isClosed
        else { return }
        guard !holders[place].sessions[index].isNear else {
            return holders[place].sessions[index].overdue.append(began ?? now)
        }
        holders[place].sessions[index].isClosed = true
        holders[place].sessions[index].isLate = true
        bans.pause(id, at: now)
    }

    /// Temporarily bans a holder that still has not acknowledged long after its session was closed.
    public mutating func ban(_ session: UInt64, _ id: NodeID, at now: Instant) {
        guard let (place, index) = find(session, id), holders[place].sessions[index].isLate else {
            return
        }
        assert(holders[place].sessions[index].isClosed, "a timed-out session is still open")
        holders[place].sessions[index].isLate = false
        bans.ban(id, at: now)
    }

    /// Records that a holder has acknowledged an invalidation after its timeout.
    mutating func excuse(
        _ session: UInt64, _ id: NodeID, owingSince began: Instant, at now: Instant
    ) {
        guard let (place, index) = find(session, id),
            let position = holders[place].sessions[index].overdue.firstIndex(of: began)
        else { return }
        holders[place].sessions[index].overdue.remove(at: position)
        guard holders[place].link != nil else { return }
        bans.noteAcknowledgement(of: id, sentAt: began, at: now)
    }

    /// Records the time that a guest took to acknowledge, and bans it if it keeps delaying writes.
    ///
    /// `overdueSince` is nil unless a write has waited for this acknowledgement beyond its timeout.
    mutating func noteAcknowledgement(
        by id: NodeID, sentAt sent: Instant, overdueSince: Instant?, at now: Instant
    ) {
        guard let place = places[id], holders[place].link != nil else { return }
        holders[place].delays.recordRoundTrip(sentAt: sent, at: now)
        guard let overdueSince else { return }
        if !bans.contains(id, at: now) {
            guard
                holders[place].delays.recordWait(
                    sentAt: sent, othersAnswered: overdueSince, at: now)
            else { return }
            bans.ban(id, at: now)
        }
        // Otherwise each copy that it already has would delay one more write.
        closeSessions(of: place)
    }

    /// Records that a write has waited for a holder.
    mutating func noteWait(_ nanoseconds: Int64, for id: NodeID) {
        HolderWaits.record(nanoseconds, for: id, in: &waits)
    }

    /// Returns true if any session is unexpired.
    public func hasOpen(at now: Instant) -> Bool {
        holders.contains { $0.sessions.contains { now < $0.end } }
    }

    // MARK: Recall

    /// Denies all further leases, because this process is about to stop.
    public mutating func stopLending() { isLending = false }

    /// Closes all sessions and returns them, so that the caller can notify their holders.
    public mutating func recallAll(at now: Instant) -> [Recall] { recall([[]], at: now) }

    /// Recalls the copies of the keys with some prefixes; the empty prefix recalls all.
    ///
    /// A node calls this when it loses arcs or its items are invalidated. Other nodes must not rely
    /// on that change until ``isRecallDone(at:)`` reports that the copies are gone.
    ///
    /// The owner knows only the hashes of copied keys, so every holder is told. A session continues
    /// if its holder can drop prefixes, but for at most one lease until the holder has confirmed.
    public mutating func recall(_ prefixes: [[UInt8]], at now: Instant) -> [Recall] {
        observe(now)
        removeEnded(at: now)
        let isPartial =
            prefixes.count <= CoherenceMessage.PrefixRecall.limit && !prefixes.contains([])
        recalled.removeAll()
        for place in holders.indices {
            for index in holders[place].sessions.indices {
                var session = holders[place].sessions[index]
                let continues = isPartial && session.dropsPrefixes && !session.isAwaited
                if continues {
                    session.prefixesRecalledAt = latest
                    session.overdue.append(latest)
                } else if !session.isClosed {
                    (session.recalledAt, session.isClosed) = (latest, true)
                }
                holders[place].sessions[index] = session
                recalled.append(
                    Recall(
                        holder: holders[place].id, session: session.number,
                        prefixes: continues ? prefixes : nil))
            }
        }
        return recalled
    }

    /// Records that a holder has dropped the copies of the recalled prefixes.
    ///
    /// The confirmation needs no number, because a session has at most one such recall at a time.
    public mutating func confirmPrefixes(_ session: UInt64, by id: NodeID) {
        guard let (place, index) = find(session, id),
            let since = holders[place].sessions[index].prefixesRecalledAt.take(),
            let position = holders[place].sessions[index].overdue.firstIndex(of: since)
        else { return }
        holders[place].sessions[index].overdue.remove(at: position)
    }

    /// Records that a holder has dropped all copies of a session, after a recall or unasked.
    public mutating func confirmRecall(_ session: UInt64, by id: NodeID) {
        guard let (place, index) = find(session, id) else { return }
        holders[place].sessions.remove(at: index)
    }

    /// Returns true once no recalled copy and no session of a previous process can be served.
    public mutating func isRecallDone(at now: Instant) -> Bool {
        observe(now)
        while let last = recalled.last, !isAwaited(last) { recalled.removeLast() }
        return recalled.isEmpty && now >= previousLeasesEnd
    }

    private func isAwaited(_ recall: Recall) -> Bool {
        guard let (place, index) = find(recall.session, recall.holder) else { return false }
        let session = holders[place].sessions[index]
        assert(session.isClosed || recall.prefixes != nil, "a recalled session still gets copies")
        return session.isAwaited && latest < session.end
    }

    // MARK: Bookkeeping

    private func find(_ session: UInt64, _ id: NodeID) -> (place: Int, index: Int)? {
        guard let place = places[id] else { return nil }
        return holders[place].sessions.firstIndex { $0.number == session }.map { (place, $0) }
    }

    private mutating func place(of id: NodeID, bootID: UInt64) -> Int {
        if let place = places[id] { return place }
        places[id] = holders.count
        holders.append(Holder(id: id, bootID: bootID))
        return holders.count - 1
    }

    /// Drops expired sessions, and then the holders that have no sessions left.
    private mutating func removeEnded(at now: Instant) {
        nextSweep = now + Interval(nanoseconds: Self.renewalInterval)
        for place in holders.indices { removeEnded(of: place, at: now) }
        bans.expire(at: now)
        holders.removeAll { $0.sessions.isEmpty }
        guard holders.count < places.count else { return }
        places = Dictionary(uniqueKeysWithValues: zip(holders.map(\.id), holders.indices))
    }

    private mutating func removeEnded(of place: Int, at now: Instant) {
        while let index = holders[place].sessions.firstIndex(where: { $0.end <= now }) {
            let ended = holders[place].sessions.remove(at: index)
            if ended.isOwing { bans.ban(holders[place].id, at: ended.end) }
        }
    }
}
