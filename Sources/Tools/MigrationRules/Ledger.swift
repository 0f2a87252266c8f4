// The rules of a move between a memcached pool and Kiln.
//
// Clients leave the source and arrive at the target. Logs report most changes quickly, but can
// lose any of them, so the ledger relies on a log only as far as the counters confirm it. An item
// on the target survives the last pass only if it equals an unchanged item on the source, or if no
// later write to the source can have been meant for its key. All times are seconds on the caller's
// monotonic clock.
import Primitives

/// One of the two caches of a move.
public enum Side: Sendable {
    case memcached, kiln

    /// The opposite side.
    public var other: Side { self == .kiln ? .memcached : .kiln }
}

/// A key to delete.
public struct Deletion: Equatable, Sendable {
    /// The key.
    public var key: [UInt8]
    /// The CAS that the item must still have; nil to delete any item.
    public var cas: UInt64?

    /// Creates a deletion.
    public init(key: [UInt8], cas: UInt64? = nil) {
        self.key = key
        self.cas = cas
    }
}

/// The effect of a client's write, as a log reports it.
public enum Change: Equatable, Sendable {
    /// A whole new value was stored, no earlier than the given time.
    case replaced(at: Double)
    /// Bytes were added to the previous value.
    case extended
    /// The item was deleted, or the write failed.
    case removed
}

/// The reason why an item was not copied.
public enum Omission: Int, CaseIterable, Sendable {
    /// Several memcached servers have different values for the key, or its own server has none.
    case conflicting
    /// The item exceeds Kiln's item size limit.
    case tooLarge
    /// Kiln's memory is full.
    case noRoom
    /// The key is binary and too long for base64, so the text protocol cannot name it.
    case longBinaryKey
    /// The item disappeared, is about to expire, or is marked stale.
    case gone
    /// A client wrote or deleted the key in Kiln.
    case changedInKiln
    /// Copying has stopped, so a client may have deleted the key in Kiln unnoticed.
    case copyingStopped
}

/// The state of every key of a move, from which it decides what to copy and what to delete.
///
/// The caller carries out ``takeDeletions(on:)`` before it takes a batch or begins a pass.
public struct Ledger: Sendable {
    /// Totals since the ledger was created.
    public struct Counts: Equatable, Sendable {
        /// Items that were copied because a pass listed them.
        public var copied = 0
        /// Items that were copied because a client wrote them during the move.
        public var refreshed = 0
        /// Items that were already equal on both sides.
        public var matched = 0
        /// Items that were left out, indexed by ``Omission``.
        public var omitted = [Int](repeating: 0, count: Omission.allCases.count)

        /// Creates totals of zero.
        public init() {}
    }

    /// The record of one key.
    struct Entry {
        enum State: UInt8 {
            /// Nothing is known about the key's value.
            case idle
            /// The key waits to be copied or compared.
            case queued
            /// Both sides had the same value, and the fields identify those two items.
            case paired
            /// A client of the target wrote the item.
            case written
            /// The item is not copied again until it changes.
            case omitted
        }

        static let noServer = UInt16.max
        static let severalServers = UInt16.max - 1

        /// The sum of the fingerprints of the key's items on all memcached servers.
        var fingerprint: UInt64 = 0
        /// The same sum, as the current pass has listed it.
        var listedFingerprint: UInt64 = 0
        /// The CAS of the latest paired item in Kiln; 0 if there has been none.
        var kilnCAS: UInt64 = 0
        /// The second since the start at which Kiln's item expires; 0 if it never does.
        var kilnExpiry: UInt32 = 0
        /// The tick of the write in state `written` (0 if unknown), and otherwise the seconds since
        /// the item was last used.
        var time: UInt32 = 0
        var size: UInt32 = 0
        /// The memcached server that has held the key.
        var server = noServer
        var state = State.idle
        var isOnMemcached = false
        var isOnKiln = false
        var differsOnKiln = false
        /// True if the entry changed after the current pass began, so its listing may be outdated.
        var isRecent = false
        /// True if a client of the target may have written the key, so it must never be copied.
        var isBlocked = false
        var needsComparison = false
        /// False only if memcached's item is known to have no TTL.
        var mayExpire = true
        /// True if the source may have held the key at some time.
        var wasOnSource = false

        func isListed(on side: Side) -> Bool { side == .kiln ? isOnKiln : isOnMemcached }

        mutating func addServer(_ index: Int) {
            let isOnly = server == Self.noServer || server == UInt16(index)
            server = isOnly ? UInt16(index) : Self.severalServers
        }
    }

    /// The maximum number of memcached servers.
    public static let serverLimit = 1_000
    /// The seconds before a changed item is copied again.
    ///
    /// The delay merges repeated writes, and lets the counters report updates of the previous copy.
    public static let refreshDelay = 1.0
    /// The resolution of write times; 32 bits of it last 497 days.
    static let ticksPerSecond = 100.0

    /// The side that clients are leaving.
    public let source: Side
    /// True if the target may hold values that are newer than the source's.
    public var targetMayBeNewer = true
    /// True once a client has used `incr`, `decr` or `touch` in Kiln, which no log reports.
    public var kilnHasUpdates = false
    /// True if a crossing may have given unchanged items a new CAS since the last complete pass.
    public var kilnMayHaveRestamped = false
    /// True while items may be copied.
    public internal(set) var isCopying: Bool
    /// True if an item that a client writes on the source is copied again.
    public var refreshesChanges = true
    /// The times at which items with a TTL may be copied, which the caller keeps up to date.
    public var windows = CopyWindows()
    /// The totals.
    public var counts = Counts()
    /// The progress of the current or latest pass.
    public internal(set) var pass = PassProgress()

    let start: Double
    let changesSource: Bool
    var keys: KeyTable
    var entries: [Entry] = []
    var queue = CopyQueue()
    var races = RacingWrites()
    /// The copies of this check interval and of the previous one.
    var unconfirmed: (new: [UInt32], old: [UInt32]) = ([], [])
    /// True for each of those intervals in which a key that a pass had listed was copied.
    var copiedListedKey = (new: false, old: false)
    private(set) var sourceDeletions: [Deletion] = []
    private var targetDeletions: [Deletion] = []

    /// Creates an empty ledger.
    ///
    /// - Parameters:
    ///   - source: The side that clients are leaving. Only items of memcached are ever copied.
    ///   - changesSource: False if the source must only be read.
    ///   - start: A time before the target's log was opened.
    ///   - capacity: The number of keys to reserve address space for.
    ///   - secret: A random number for the hash table.
    public init(source: Side, changesSource: Bool, start: Double, capacity: Int, secret: UInt64) {
        self.source = source
        self.changesSource = changesSource
        self.start = start
        isCopying = source == .memcached
        keys = KeyTable(secret: secret, capacity: capacity)
        entries.reserveCapacity(capacity)
    }

    /// The number of keys that the ledger holds.
    public var keyCount: Int { keys.count }

    /// The number of deletions that the caller has not taken yet.
    public var deletionCount: Int { sourceDeletions.count + targetDeletions.count }

    /// Returns the key of a job.
    public func key(of job: Job) -> ArraySlice<UInt8> { keys.key(job.number) }

    /// Returns up to `limit` evenly spaced keys that only one memcached server has held.
    public func sample(limit: Int) -> [(key: [UInt8], server: Int)] {
        stride(from: 0, to: entries.count, by: entries.count / limit + 1)
            .filter { entries[$0].server < Entry.severalServers }
            .map { (Array(keys.key($0)), Int(entries[$0].server)) }
    }

    /// Removes and returns the keys that must be deleted on `side`.
    public mutating func takeDeletions(on side: Side) -> [Deletion] {
        defer { if side == source { sourceDeletions = [] } else { targetDeletions = [] } }
        return side == source ? sourceDeletions : targetDeletions
    }

    /// Records a client's write, which invalidates the key on the other side.
    ///
    /// `server` is the index of the server whose log reported the write.
    public mutating func record(
        _ change: Change, of key: ArraySlice<UInt8>, on side: Side, server: Int, size: Int,
        at now: Double
    ) {
        let number = insert(key)
        if side == .memcached && change != .removed { entries[number].addServer(server) }
        entries[number].isRecent = true
        delete(number, on: side.other)
        guard side == source else { return recordOnTarget(change, number) }
        entries[number].wasOnSource = true
        entries[number].size = UInt32(clamping: size)
        entries[number].needsComparison = false
        entries[number].mayExpire = true
        guard entries[number].state != .queued else { return }
        entries[number].state = .idle
        guard change != .removed, isCopying, refreshesChanges, !entries[number].isBlocked else {
            return
        }
        entries[number].fingerprint = 0
        enqueueRefresh(number, at: now)
    }

    mutating func enqueueRefresh(_ number: Int, at now: Double, needsComparison: Bool = false) {
        entries[number].state = .queued
        entries[number].needsComparison = needsComparison
        queue.addRefresh(number, due: now + Self.refreshDelay)
    }

    private mutating func recordOnTarget(_ change: Change, _ number: Int) {
        let previous = entries[number].state
        if previous == .queued { counts.omitted[Omission.changedInKiln.rawValue] += 1 }
        // The write may have come before the copy, and have been deleted or evicted in between.
        if previous == .paired && isCopying {
            delete(number, on: .kiln, cas: entries[number].kilnCAS)
        }
        entries[number].isBlocked = true
        entries[number].state = change == .removed ? .idle : .written
        if !races.knowsSourceKeys { entries[number].wasOnSource = true }
        if case .replaced(let time) = change {
            let isInDoubt = entries[number].wasOnSource && races.add(number, writtenAt: time)
            entries[number].time = isInDoubt ? 0 : max(1, ticks(at: time, .down))
        } else if previous != .written {
            entries[number].time = 0
        }
    }

    /// Records the commands of the source's clients since the previous check.
    ///
    /// The caller carries out the deletions between any two calls.
    public mutating func recordOnSource(_ clients: Traffic, logIsIncomplete: Bool, at now: Double) {
        for number in races.check(clients, logIsIncomplete: logIsIncomplete, at: now)
        where entries[Int(number)].state == .written {
            entries[Int(number)].time = 0
        }
    }

    /// Records a lookup that missed in Kiln and may have been a delete, `incr` or `touch`.
    ///
    /// The key is never copied afterwards. A copy that crossed the lookup is deleted.
    public mutating func recordMissedWrite(of key: ArraySlice<UInt8>) {
        let number = insert(key)
        entries[number].isBlocked = true
        entries[number].isRecent = true
        if entries[number].state == .paired { withdraw(number, because: .changedInKiln) }
    }

    mutating func insert(_ key: ArraySlice<UInt8>) -> Int {
        let number = keys.insert(key)
        if number == entries.count { entries.append(Entry()) }
        return number
    }

    mutating func delete(_ number: Int, on side: Side, cas: UInt64? = nil) {
        guard side != source || changesSource else { return }
        let deletion = Deletion(key: Array(keys.key(number)), cas: cas)
        if side == source {
            sourceDeletions.append(deletion)
        } else {
            targetDeletions.append(deletion)
        }
    }

    /// Deletes a copy, unless a client has replaced it.
    mutating func withdraw(_ number: Int, because reason: Omission) {
        delete(number, on: .kiln, cas: entries[number].kilnCAS)
        entries[number].isBlocked = true
        entries[number].isRecent = true
        omit(number, reason)
    }

    mutating func omit(_ number: Int, _ reason: Omission) {
        entries[number].state = .omitted
        counts.omitted[reason.rawValue] += 1
    }

    func ticks(at time: Double, _ rule: FloatingPointRoundingRule) -> UInt32 {
        UInt32(min(max(0, (time - start) * Self.ticksPerSecond), 4e9).rounded(rule))
    }

    /// Converts a deadline to the form of ``Entry/kilnExpiry``.
    func expiry(_ deadline: Double?) -> UInt32 {
        deadline.map { UInt32(min(max(1, $0 - start), 4e9)) } ?? 0
    }

    /// Returns a number that changes with an item's CAS, which any write changes, and with its
    /// expiry, which is all that `touch` changes.
    static func fingerprint(server: Int, cas: UInt64, expiry: Int64) -> UInt64 {
        var generator = SeededGenerator(seed: cas)
        generator = SeededGenerator(seed: generator.next() ^ UInt64(truncatingIfNeeded: expiry))
        generator = SeededGenerator(seed: generator.next() ^ UInt64(server))
        return generator.next()
    }
}
