// The holder's half of coherence, as part of one shard: the copies of other nodes' keys, and the
// fetches in flight. The copies themselves are items of the shard's storage.
internal import CIntrinsics
public import Primitives

/// The copies of other nodes' keys in one shard.
///
/// A copy is stored only if its fetch is still registered when the reply arrives. An invalidation
/// of the key or a new session cancels both the copy and the fetch.
public struct RemoteCopies: Sendable {
    /// A copy of another node's key, either stored or still being fetched.
    public struct Copy: Sendable {
        /// The key.
        public let key: [UInt8]
        /// The slot in the lease table of the read lease under which the copy is served.
        public let owner: Int32
        /// The session in which the copy was fetched.
        public let session: UInt64
        /// The size of the copy in storage.
        var byteCount = 0
        /// The version that the copy was stored with.
        var version = Version(value: 0)
        /// The number of the fetch in flight; 0 once the copy is stored.
        var fetch: UInt64 = 0
        /// The time at which the copy was requested, or at which the owner refused the request.
        var since: Instant
        /// The nanoseconds to wait after `since` before fetching the key again if no copy arrives.
        var wait = RemoteCopies.fetchNanoseconds
    }

    /// A copy that is to be removed from storage.
    public struct Stored: Equatable, Sendable {
        /// The key's hash.
        public let hash: KeyHash
        /// The key.
        public let key: [UInt8]
        /// The copy's version, used to check that a newer item has not replaced the copy.
        public let version: Version
    }

    /// A memory budget shared by the copies of several shards.
    public struct Budget: Sendable {
        private let change: @Sendable (Int) -> Int

        /// Creates a budget.
        ///
        /// `change` adds to the bytes used and returns the new total.
        public init(change: @escaping @Sendable (Int) -> Int) { self.change = change }

        fileprivate var used: Int { change(0) }
        fileprivate func add(_ bytes: Int) { _ = change(bytes) }
    }

    /// The timeout for an unanswered fetch, after which its connection is assumed to have closed.
    ///
    /// The timeout is long because large values take time to transfer. If the key changes, the
    /// fetch is cancelled without waiting for the timeout.
    public static let fetchNanoseconds: Int64 = 1_000_000_000
    /// The delay before refetching a key whose owner refused a copy.
    public static let refusalNanoseconds: Int64 = 2_000_000
    /// The delay before refetching a key whose copy did not fit in memory.
    public static let roomNanoseconds: Int64 = 5_000_000_000
    /// The age at which a copy is fetched again.
    ///
    /// This bounds the error in a copy's expiry, which is measured on this node's drifting clock.
    public static let ageNanoseconds: Int64 = 60_000_000_000
    /// The maximum number of copies and fetches in one shard.
    public static let copyLimit = 1_024

    private var copies: [Slot: Copy] = [:]
    private var nextFetch: UInt64 = 1
    /// The total size of all copies.
    public private(set) var byteCount = 0
    /// The maximum total size of all copies; further ones are not stored.
    public var byteLimit: Int
    /// An optional memory budget shared with other shards.
    ///
    /// If it is set, ``byteLimit`` applies to the total of all those shards.
    public var budget: Budget?

    /// Creates a table without copies.
    public init(byteLimit: Int = .max) {
        self.byteLimit = byteLimit
    }

    /// The number of copies and fetches.
    public var count: Int { copies.count }

    private var usedBytes: Int { budget?.used ?? byteCount }

    private mutating func charge(_ bytes: Int) {
        byteCount += bytes
        assert(byteCount >= 0, "more bytes were released than charged: \(byteCount)")
        budget?.add(bytes)
    }

    /// Returns the session and the owner of a key's copy; nil if no copy is stored.
    public func find(_ key: RawSpan, _ hash: KeyHash) -> (session: UInt64, owner: Int32)? {
        guard let copy = copies[Slot(hash)], copy.fetch == 0, copy.isOf(key) else { return nil }
        return (copy.session, copy.owner)
    }

    /// Registers a fetch.
    ///
    /// - Parameters:
    ///   - key: The key to fetch.
    ///   - hash: The key's hash.
    ///   - owner: The slot of the owner's read lease, which will cover the copy.
    ///   - session: The session of that lease.
    ///   - isOfArc: True if the key is fetched because its arc has replicas, not because it is hot
    ///     itself. Such keys may use only half of the capacity, which leaves space for hot keys.
    ///   - now: The time of the current event loop iteration.
    /// - Returns: The fetch number, or nil if another fetch is in flight, one was refused recently,
    ///   or there is no space.
    public mutating func register(
        _ key: RawSpan, _ hash: KeyHash, owner: Int32, session: UInt64, isOfArc: Bool = false,
        at now: Instant
    ) -> UInt64? {
        var freed = 0
        if let known = copies[Slot(hash)] {
            let isSame = known.session == session && known.isOf(key)
            if isSame, known.fetch != 0, now.nanoseconds - known.since.nanoseconds < known.wait {
                return nil
            }
            freed = known.fetch == 0 ? known.byteCount : 0
        } else if copies.count >= (isOfArc ? Self.copyLimit / 2 : Self.copyLimit) {
            return nil
        }
        guard usedBytes - freed < (isOfArc ? byteLimit / 2 : byteLimit) else { return nil }
        charge(-freed)
        let fetch = nextFetch
        nextFetch &+= 1
        copies[Slot(hash)] = Copy(
            key: key.bytes, owner: owner, session: session, fetch: fetch, since: now)
        return fetch
    }

    /// Returns the time at which a key's fetch began, if its answer is awaited.
    public func requestTime(of hash: KeyHash) -> Instant? {
        guard let copy = copies[Slot(hash)], copy.fetch != 0, copy.wait == Self.fetchNanoseconds
        else { return nil }
        return copy.since
    }

    /// Completes a fetch and returns its start time, or nil if the copy must not be kept.
    public mutating func complete(
        _ hash: KeyHash, fetch: UInt64, session: UInt64, version: Version = Version(value: 0),
        byteCount count: Int, at now: Instant
    ) -> Instant? {
        guard let copy = copies[Slot(hash)], copy.fetch == fetch, copy.session == session else {
            return nil
        }
        guard usedBytes + count <= byteLimit else {
            // Back off: repeatedly fetching a value that does not fit only wastes bandwidth.
            copies[Slot(hash)]?.wait = Self.roomNanoseconds
            return nil
        }
        copies[Slot(hash)]?.fetch = 0
        copies[Slot(hash)]?.byteCount = count
        copies[Slot(hash)]?.version = version
        charge(count)
        return copy.since
    }

    /// Records that the owner refused a copy, and delays the next fetch.
    public mutating func refuse(_ hash: KeyHash, fetch: UInt64, at now: Instant) {
        guard copies[Slot(hash)]?.fetch == fetch else { return }
        copies[Slot(hash)]?.wait = Self.refusalNanoseconds
        copies[Slot(hash)]?.since = now
    }

    /// Drops a copy that storage had no room for, and delays the next fetch.
    public mutating func giveUp(_ hash: KeyHash, at now: Instant) {
        guard let copy = copies[Slot(hash)], copy.fetch == 0 else { return }
        charge(-copy.byteCount)
        copies[Slot(hash)] = Copy(
            key: copy.key, owner: copy.owner, session: copy.session, fetch: nextFetch, since: now,
            wait: Self.roomNanoseconds)
        nextFetch &+= 1
    }

    /// Stops tracking a key, and returns the copy that the caller must remove from storage, if any.
    @discardableResult
    public mutating func remove(_ hash: KeyHash) -> Stored? {
        guard let copy = copies.removeValue(forKey: Slot(hash)) else { return nil }
        guard copy.fetch == 0 else { return nil }
        charge(-copy.byteCount)
        return Stored(hash: hash, key: copy.key, version: copy.version)
    }

    /// Removes the entries of matching keys, but leaves their items in storage.
    public mutating func removeAll(where isMeant: (RawSpan, KeyHash) -> Bool) {
        for hash in sortedHashes {
            guard let copy = copies[Slot(hash)], isMeant(copy.key.span.bytes, hash) else {
                continue
            }
            remove(hash)
        }
    }

    /// Returns the hashes of one owner's copies and fetches that a recall covers.
    public func hashes(of owner: Int32, in recall: CoherenceMessage.PrefixRecall) -> [KeyHash] {
        sortedHashes.filter { hash in
            copies[Slot(hash)].map { $0.owner == owner && recall.covers($0.key) } ?? false
        }
    }

    /// Removes old copies, copies of ended sessions and timed-out fetches, to free their slots.
    ///
    /// - Parameters:
    ///   - now: The time of the current event loop iteration.
    ///   - isOver: Returns true if the given session of an owner has ended.
    /// - Returns: The copies to remove from storage.
    public mutating func sweep(
        at now: Instant, _ isOver: (Int32, UInt64) -> Bool
    ) -> [Stored] {
        assert(copies.count <= Self.copyLimit, "too many copies and fetches: \(copies.count)")
        assert(
            byteCount == copies.values.reduce(0) { $0 + ($1.fetch == 0 ? $1.byteCount : 0) },
            "the byte count \(byteCount) does not match the total size of the stored copies")
        guard !copies.isEmpty else { return [] }
        var gone: [Stored] = []
        for hash in sortedHashes {
            guard let copy = copies[Slot(hash)] else { continue }
            let longest =
                copy.fetch == 0 ? Self.ageNanoseconds : max(copy.wait, Self.fetchNanoseconds)
            let isVoid = now.nanoseconds - copy.since.nanoseconds >= longest
            guard isVoid || isOver(copy.owner, copy.session) else { continue }
            if let copy = remove(hash) { gone.append(copy) }
        }
        return gone
    }
}

extension RemoteCopies.Copy {
    fileprivate func isOf(_ other: RawSpan) -> Bool {
        let mine = key.span.bytes
        guard mine.byteCount == other.byteCount else { return false }
        return mine.withUnsafeBytes { mine in
            other.withUnsafeBytes {
                kiln_equal($0.baseAddress, mine.baseAddress, UInt($0.count)) != 0
            }
        }
    }
}

extension RemoteCopies {
    /// A key's hash as a dictionary key, which one multiplication mixes instead of SipHash.
    private struct Slot: Hashable {
        let key: KeyHash

        init(_ key: KeyHash) { self.key = key }

        // swift-format-ignore: NoLeadingUnderscores
        func _rawHashValue(seed: Int) -> Int {
            let seeded = key.value ^ UInt64(truncatingIfNeeded: seed)
            return Int(truncatingIfNeeded: (seeded &* 0x9E37_79B9_7F4A_7C15) >> 32)
        }
    }

    /// The hashes of all copies and fetches, in an order that is the same in every process.
    private var sortedHashes: [KeyHash] { copies.keys.map(\.key).sorted { $0.value < $1.value } }
}

extension RawSpan {
    /// The bytes as an array.
    fileprivate var bytes: [UInt8] { withUnsafeBytes { Array($0) } }
}
