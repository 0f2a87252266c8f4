// The near node's half of the directory protocol: which keys it asks for, the fetches in flight,
// and the copies that it has dropped. The copies themselves exist only in shared memory.
public import Primitives

/// A near node's fetches and releases.
///
/// All event loops share one instance behind one lock, and hold it while they add a copy to a
/// region or release one. That gives fetches and releases one order, which their numbers state.
public struct NearFetches: Sendable {
    /// A fetch in flight.
    public struct Pending: Equatable, Sendable {
        /// The request that was sent.
        public fileprivate(set) var fetch: NearFetch
        /// The slot of the owner's read lease.
        public let cell: Int32
        /// The number of the region that gets the copy.
        public let region: Int
        /// The time before the request was sent.
        public let since: Instant

        /// Describes a fetch that is about to be sent.
        public init(_ fetch: NearFetch, cell: Int32, region: Int, since: Instant) {
            (self.fetch, self.cell, self.region, self.since) = (fetch, cell, region, since)
        }

        /// Returns the time at which a granted copy expires, early enough for any clock drift.
        public func expiry(of grant: NearGrant) -> Instant {
            let age = grant.kind == .miss ? missNanoseconds : ageNanoseconds
            let left = min(max(0, grant.nanosecondsLeft ?? age), age)
            let counted = left - left * ReadSessions.driftPercent / 100
            return Instant(nanoseconds: since.nanoseconds + counted)
        }
    }

    /// The numbers of events since the node started.
    public struct Statistics: Equatable, Sendable {
        /// Reads that asked for a copy.
        public var fetches: UInt64 = 0
        /// Fetches that the owner refused.
        public var refusals: UInt64 = 0
        /// Invalidations that were acknowledged.
        public var invalidations: UInt64 = 0
        /// Copies that were given up without an invalidation.
        public var releases: UInt64 = 0
    }

    /// The lifetime of a copy, after which an unread one stops keeping its item in the owner's
    /// memory.
    public static let ageNanoseconds: Int64 = 3_600_000_000_000
    /// The lifetime of a known miss, which is short because most absent keys are never read again.
    public static let missNanoseconds: Int64 = 60_000_000_000
    /// The maximum number of fetches in flight; further reads ask for no copy.
    public static let pendingLimit = 8_192
    /// The maximum number of keys that wait to be released; further ones stay in their directories.
    public static let droppedLimit = 1 << 16
    /// The credit that an invalidation costs and that a read from a copy earns; any other operation
    /// earns 1.
    ///
    /// The node asks only for hot keys while its credit is negative. Copies therefore add at most
    /// 1/32 to its messages, even if each key is too rarely used to have an account at its owner.
    static let price = 32
    /// The limits of the credit: a burst of invalidations is absorbed, and a debt is soon repaid.
    static let credits = -256 * price...8_192 * price

    private var pending: [UInt64: Pending] = [:]
    /// The longest prefix of all keys that were ever fetched; nil before the first.
    private var commonPrefix: [UInt8]?
    private var lastNumber: UInt64 = 0
    private var history: ReadHistory
    private var credit = -Self.credits.lowerBound
    /// The keys whose owners may still list this node, with the slots of those owners' leases.
    private var dropped: [(hash: UInt64, cell: Int32)] = []
    /// The numbers of events since the node started.
    public private(set) var statistics = Statistics()

    /// Creates the state of a node that remembers the reads of about `window` distinct keys.
    public init(window: Int, secret: UInt64) {
        history = ReadHistory(window: window, secret: secret)
    }

    private mutating func earn(_ amount: Int) {
        credit = min(max(credit + amount, Self.credits.lowerBound), Self.credits.upperBound)
    }

    /// True while the existing copies keep costing much more than they save.
    ///
    /// The node then gives up its rarely read copies, because a release of thousands takes one
    /// message and each invalidation takes two.
    public var isShedding: Bool { credit <= Self.credits.lowerBound / 2 }

    /// Records reads that copies have answered.
    public mutating func noteHits(_ count: UInt64) {
        earn(Int(min(count, UInt64(Self.credits.count))) * Self.price)
    }

    // MARK: Fetches

    /// Counts a read that no copy answered, and returns the number of earlier reads of its key.
    public mutating func noteMiss(_ hash: KeyHash) -> Int {
        earn(1)
        return history.count(hash)
    }

    /// Makes the next read of a key ask for a copy, because its previous copy was in use.
    public mutating func remember(_ hash: KeyHash) { history.remember(hash) }

    /// Registers a fetch and returns it with its number, or returns nil if it must not be sent.
    public mutating func begin(_ new: Pending, _ hash: KeyHash, isLarge: Bool = false) -> NearFetch?
    {
        guard credit >= 0 || new.fetch.isHot || isLarge, pending.count < Self.pendingLimit else {
            return nil
        }
        if let known = pending[hash.value], known.cell == new.cell,
            known.fetch.session == new.fetch.session
        {
            return nil
        }
        noteKey(new.fetch.key)
        var new = new
        new.fetch.number = nextNumber()
        pending[hash.value] = new
        statistics.fetches &+= 1
        return new.fetch
    }

    /// Returns a key's fetch, if it is in flight.
    public func fetch(of hash: KeyHash) -> Pending? { pending[hash.value] }

    /// Gives up a fetch whose request has got no reply, so that the key can be fetched again.
    public mutating func abandon(_ hash: KeyHash, number: UInt64) {
        guard let fetch = pending[hash.value], fetch.fetch.number == number else { return }
        pending[hash.value] = nil
        drop(hash, cell: fetch.cell)
    }

    private mutating func noteKey(_ key: [UInt8]) {
        guard let known = commonPrefix else { return commonPrefix = key }
        if !key.starts(with: known) { commonPrefix = zip(known, key).prefix(while: ==).map(\.0) }
    }

    /// Returns false if no copy or fetch can have a recalled prefix, such as another application's.
    public func mayHaveFetched(_ recall: CoherenceMessage.PrefixRecall) -> Bool {
        guard let commonPrefix else { return false }
        return recall.prefixes.contains { zip($0, commonPrefix).allSatisfy(==) }
    }

    /// Cancels the fetches from one owner that a recall covers, as they may bring flushed values.
    public mutating func cancel(_ recall: CoherenceMessage.PrefixRecall, cell: Int32) {
        pending = pending.filter { $0.value.cell != cell || !recall.covers($0.value.fetch.key) }
    }

    /// Ends the fetch that a grant answers and returns it, or returns nil if it was cancelled.
    public mutating func complete(_ grant: NearGrant) -> Pending? {
        if grant.kind == .refused { statistics.refusals &+= 1 }
        guard pending[grant.hash.value]?.fetch.number == grant.number else { return nil }
        return pending.removeValue(forKey: grant.hash.value)
    }

    /// Cancels a key's fetch at its owner's request, because the reply may carry the old value.
    public mutating func invalidate(_ hash: KeyHash, wasRead: Bool) {
        pending[hash.value] = nil
        statistics.invalidations &+= 1
        earn(-Self.price)
        if wasRead { remember(hash) }
    }

    /// Cancels a key's fetch before a write of the key; returns true if there was one.
    public mutating func noteWrite(_ hash: KeyHash) -> Bool {
        earn(1)
        return !pending.isEmpty && pending.removeValue(forKey: hash.value) != nil
    }

    /// Gives up the fetches whose replies were lost or carried no grant.
    public mutating func expire(at now: Instant) {
        let late = pending.filter {
            now.nanoseconds - $0.value.since.nanoseconds >= RemoteCopies.fetchNanoseconds
        }
        for (hash, fetch) in late.sorted(by: { $0.key < $1.key }) {
            pending[hash] = nil
            drop(KeyHash(value: hash), cell: fetch.cell)
        }
    }

    // MARK: Releases

    private mutating func nextNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    /// Returns the release of keys that have no copy in any region and no fetch in flight.
    public mutating func release(_ hashes: [UInt64], session: UInt64) -> NearRelease {
        statistics.releases &+= UInt64(hashes.count)
        return NearRelease(number: nextNumber(), session: session, hashes: hashes)
    }

    /// Records that an owner may list this node for a key that it has no copy of.
    public mutating func drop(_ hash: KeyHash, cell: Int32) {
        if dropped.count < Self.droppedLimit { dropped.append((hash.value, cell)) }
    }

    /// Returns the dropped keys by the slot of their owner's lease, except those fetched again.
    ///
    /// `isHeld` returns true if any region has a copy of a key.
    public mutating func takeDropped(isHeld: (KeyHash) -> Bool) -> [Int32: [UInt64]] {
        var hashes: [Int32: [UInt64]] = [:]
        for (hash, cell) in dropped where pending[hash] == nil && !isHeld(KeyHash(value: hash)) {
            hashes[cell, default: []].append(hash)
        }
        dropped = []
        return hashes
    }
}
