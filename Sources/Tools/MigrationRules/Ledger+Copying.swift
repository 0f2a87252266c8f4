// Decides what to copy, and which items already match.

/// An item as one server returned it.
public struct Reading: Equatable, Sendable {
    /// The index of the memcached server; 0 for Kiln.
    public var server: Int
    /// The item's CAS unique.
    public var cas: UInt64
    /// The client's flags.
    public var flags: UInt32 = 0
    /// The value.
    public var value: [UInt8]
    /// The expiry as the server's dump prints it, which is -1 if the item never expires.
    public var expiry: Int64 = -1
    /// The earliest time at which the item may expire; nil if it never does.
    public var deadline: Double?
    /// True if the item is marked stale or is being filled, which a copy could not show.
    public var isLeased = false

    /// Creates a reading of an item that has no flags and never expires.
    public init(server: Int, cas: UInt64, value: [UInt8]) {
        self.server = server
        self.cas = cas
        self.value = value
    }
}

/// A key that the caller must read and then pass to ``Ledger/decide(_:memcached:kiln:)``.
public struct Job: Equatable, Sendable {
    let number: Int
    let isRefresh: Bool
    /// The memcached server to read from; nil for all of them.
    public let server: Int?
    /// True if the key must be read from Kiln too.
    public let isComparison: Bool
}

extension Ledger {
    /// The seconds by which a memcached item may outlive its match in Kiln: copies expire about
    /// 2 s early, and both servers round.
    static let matchingExpiry = -1.0...4.0
    /// The maximum bytes of keys in a batch, which keeps its log lines within a watcher's buffer.
    public static let batchKeyBytes = 32 << 10
    /// The maximum number of queued keys that one call inspects.
    static let inspectionLimit = 50_000

    /// The number of listed keys that wait to be copied or compared.
    public var backlog: Int { queue.listedCount + windows.listedCount }

    /// True if no key waits and all copies are confirmed.
    public var isAtRest: Bool {
        backlog + queue.refreshCount + windows.refreshCount == 0 && !hasUnconfirmedCopies
    }

    /// True if ``confirmCopies()`` has not been called twice since the latest copy.
    public var hasUnconfirmedCopies: Bool { !unconfirmed.new.isEmpty || !unconfirmed.old.isEmpty }

    /// True if no listed key waits, and ``stopCopying(withdraws:)`` would delete none of them.
    public var hasCopiedListedKeys: Bool {
        backlog == 0 && !copiedListedKey.new && !copiedListedKey.old
    }

    /// Returns true if ``takeBatch(at:limit:bytes:hasRoom:)`` has keys to inspect.
    public func hasWork(at now: Double) -> Bool {
        windows.hasDue || !windows.isFull && queue.hasDue(at: now)
    }

    /// Takes up to `limit` keys, and stops once their items reach `bytes`.
    ///
    /// The caller finishes every job before it records anything else.
    public mutating func takeBatch(at now: Double, limit: Int, bytes: Int, hasRoom: Bool) -> [Job] {
        var jobs: [Job] = []
        var (itemBytes, keyBytes) = (0, 0)
        var hasSpace: Bool {
            jobs.count < limit && itemBytes < bytes && keyBytes < Self.batchKeyBytes
        }
        func add(_ job: Job?, of ledger: Ledger) {
            guard let job else { return }
            jobs.append(job)
            itemBytes += ledger.size(of: job)
            keyBytes += ledger.key(of: job).count
        }
        // These keys had room when their turn came, and keep it.
        while hasSpace, let key = windows.pop() {
            let job = start(Int(key.number), isRefresh: key.isRefresh, hasRoom: true)
            add(job, of: self)
        }
        for turn in 0..<Self.inspectionLimit {
            guard hasSpace, !windows.isFull else { break }
            // Alternate, so that neither a long listing nor many writes can starve the other.
            let listed = turn % 2 == 0 ? queue.popListed() : nil
            let refresh = listed == nil ? queue.popRefresh(at: now) : nil
            guard let number = listed ?? refresh ?? queue.popListed() else { break }
            let job = start(number, isRefresh: refresh != nil, hasRoom: hasRoom)
            add(job, of: self)
        }
        return jobs
    }

    private mutating func start(_ number: Int, isRefresh: Bool, hasRoom: Bool) -> Job? {
        let entry = entries[number]
        guard entry.state == .queued else { return nil }
        if !entry.needsComparison, let reason = obstacle(number, hasRoom: hasRoom) {
            omit(number, reason)
            return nil
        }
        let job = Job(
            number: number, isRefresh: isRefresh,
            server: entry.server < Entry.severalServers ? Int(entry.server) : nil,
            isComparison: entry.needsComparison)
        if entry.mayExpire, !job.isComparison, let server = job.server, !windows.isOpen(server) {
            postpone(job, untilWindowOf: server)
            return nil
        }
        entries[number].state = .idle
        entries[number].isRecent = true
        return job
    }

    /// Repeats a job when the window of its server is open.
    public mutating func postpone(_ job: Job, untilWindowOf server: Int) {
        entries[job.number].state = .queued
        let size = entries[job.number].size
        let key = CopyWindows.Key(number: UInt32(job.number), size: size, isRefresh: job.isRefresh)
        windows.add(key, server: server)
    }

    private func wasCopiedToKiln(_ number: Int) -> Bool {
        source == .memcached && entries[number].kilnCAS != 0
    }

    private func obstacle(_ number: Int, hasRoom: Bool) -> Omission? {
        // A client may have updated the previous copy just before it was deleted.
        let mayBeOutdated = kilnHasUpdates && wasCopiedToKiln(number)
        if entries[number].isBlocked || mayBeOutdated { return .changedInKiln }
        if !isCopying { return .copyingStopped }
        return hasRoom ? nil : .noRoom
    }

    /// Returns the listed size of a job's item.
    public func size(of job: Job) -> Int { Int(entries[job.number].size) }

    /// Returns the item that the caller must add to Kiln, or nil if the job is finished.
    ///
    /// - Parameters:
    ///   - job: A job of the current batch.
    ///   - memcached: The key's items on the servers that the job names.
    ///   - kiln: The key's item in Kiln, if the job is a comparison.
    ///   - isMisplaced: True if clients ask for the key at none of the servers that have it.
    /// - Returns: An item whose outcome the caller must record.
    public mutating func decide(
        _ job: Job, memcached: [Reading], kiln: Reading?, isMisplaced: Bool = false
    ) -> Reading? {
        let number = job.number
        // If only one of several items is left, clients may have deleted the one that they use.
        let isLeftover = entries[number].server == Entry.severalServers && memcached.count < 2
        let agreed = isLeftover || isMisplaced ? nil : Self.agreement(of: memcached)
        if !memcached.isEmpty {
            entries[number].fingerprint = memcached.reduce(0) {
                $0 &+ Self.fingerprint(server: $1.server, cas: $1.cas, expiry: $1.expiry)
            }
        }
        guard job.isComparison else {
            let isGone = memcached.isEmpty || memcached.contains(where: \.isLeased)
            if agreed == nil { omit(number, isGone ? .gone : .conflicting) }
            return agreed
        }
        if let agreed, let kiln, Self.matches(agreed, kiln), !entries[number].isBlocked {
            pair(number, cas: kiln.cas, deadline: kiln.deadline)
            counts.matched += 1
            return nil
        }
        // A miss in Kiln proves nothing while the key has no owner, but a delete does.
        delete(number, on: source.other)
        // A client may have changed an earlier copy before it vanished.
        let mayBeOutdated = kiln != nil || wasCopiedToKiln(number)
        if !memcached.isEmpty && mayBeOutdated && targetMayBeNewer {
            delete(number, on: source)
            entries[number].isBlocked = true
            omit(number, .changedInKiln)
        } else if source == .memcached {
            retry(job)
        }
        return nil
    }

    /// Returns the item that all servers agree on, with the earliest of their deadlines.
    private static func agreement(of items: [Reading]) -> Reading? {
        guard var agreed = items.first, !agreed.isLeased else { return nil }
        for item in items.dropFirst() {
            guard item.value == agreed.value, item.flags == agreed.flags, !item.isLeased else {
                return nil
            }
            if (item.deadline ?? .infinity) < (agreed.deadline ?? .infinity) { agreed = item }
        }
        return agreed
    }

    private static func matches(_ memcached: Reading, _ kiln: Reading) -> Bool {
        guard memcached.value == kiln.value, memcached.flags == kiln.flags, !kiln.isLeased else {
            return false
        }
        guard let first = memcached.deadline, let second = kiln.deadline else {
            return memcached.deadline == kiln.deadline
        }
        return matchingExpiry.contains(first - second)
    }

    private mutating func pair(_ number: Int, cas: UInt64, deadline: Double?) {
        entries[number].state = .paired
        entries[number].kilnCAS = cas
        entries[number].kilnExpiry = expiry(deadline)
    }

    private mutating func retry(_ job: Job) {
        entries[job.number].state = .queued
        entries[job.number].needsComparison = false
        queue.addAgain(job.number)
    }

    /// Records that Kiln has stored a job's item.
    public mutating func recordCopy(_ job: Job, cas: UInt64, deadline: Double?) {
        pair(job.number, cas: cas, deadline: deadline)
        unconfirmed.new.append(UInt32(job.number))
        if !job.isRefresh { copiedListedKey.new = true }
        if job.isRefresh { counts.refreshed += 1 } else { counts.copied += 1 }
    }

    /// Records a copy that took so long that it could outlive its original; it is made again.
    public mutating func recordLateCopy(_ job: Job, cas: UInt64) {
        delete(job.number, on: .kiln, cas: cas)
        retry(job)
    }

    /// Records that Kiln did not store a job's item, because the key exists or has no owner.
    ///
    /// The key is compared after a delay, in which the log can report the client that wrote it.
    public mutating func recordRefusal(_ job: Job, at now: Double) {
        enqueueRefresh(job.number, at: now, needsComparison: true)
    }

    /// Records that a job's item cannot be copied or compared.
    public mutating func recordOmission(_ job: Job, _ reason: Omission) {
        if job.isComparison { delete(job.number, on: source.other) }
        omit(job.number, reason)
    }

    /// Accepts the copies of the previous check interval as safe.
    public mutating func confirmCopies() {
        unconfirmed = ([], unconfirmed.new)
        copiedListedKey = (false, copiedListedKey.new)
    }

    /// Stops copying for good.
    ///
    /// If `withdraws` is true, the unconfirmed copies are deleted, because they may have revived
    /// keys that clients deleted.
    public mutating func stopCopying(withdraws: Bool) {
        isCopying = false
        guard withdraws else { return }
        for number in unconfirmed.old + unconfirmed.new where entries[Int(number)].state == .paired
        {
            withdraw(Int(number), because: .copyingStopped)
        }
        unconfirmed = ([], [])
    }
}
