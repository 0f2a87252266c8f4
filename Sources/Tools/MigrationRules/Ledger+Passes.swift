// A pass lists every key on both sides, and then finds the changes that no log has reported.

/// The progress of one pass.
public struct PassProgress: Equatable, Sendable {
    /// The number of items that the source has listed.
    public var sourceItems = 0
    /// The number of items that the target has listed.
    public var targetItems = 0
    /// The number of keys that the pass has deleted on the target.
    public var deleted = 0
    /// The number of keys that the pass has deleted on the source.
    public var deletedOnSource = 0
    /// The number of entries that have been checked.
    var checked = 0
    /// The number of checked entries whose keys exist on neither side.
    var obsolete = 0

    /// Creates the progress of a pass that has not begun.
    public init() {}
}

extension Ledger {
    /// The seconds by which a listed expiry may differ from the recorded one, because both are
    /// rounded.
    static let expiryTolerance = 3

    /// Forgets the previous listing; the caller starts the dumps afterwards.
    public mutating func beginPass() {
        pass = PassProgress()
        races.beginPass()
        for number in entries.indices {
            entries[number].listedFingerprint = 0
            entries[number].isOnMemcached = false
            entries[number].isOnKiln = false
            entries[number].differsOnKiln = false
            entries[number].isRecent = false
        }
    }

    /// Records one line of a memcached server's dump; `expiry` is as the server prints it.
    public mutating func listOnMemcached(
        _ key: ArraySlice<UInt8>, server: Int, cas: UInt64, expiry: Int64, idleSeconds: Int,
        size: Int
    ) {
        let number = list(key, on: .memcached, size: size)
        var entry = entries[number]
        if entry.state != .written {
            let idle = UInt32(clamping: idleSeconds)
            entry.time = entry.isOnMemcached ? min(entry.time, idle) : idle
        }
        entry.listedFingerprint &+= Self.fingerprint(server: server, cas: cas, expiry: expiry)
        entry.isOnMemcached = true
        entry.mayExpire = expiry >= 0
        entry.addServer(server)
        entries[number] = entry
    }

    /// Records one line of a Kiln node's dump, which can list a key more than once.
    public mutating func listOnKiln(
        _ key: ArraySlice<UInt8>, cas: UInt64, deadline: Double?, size: Int
    ) {
        let number = list(key, on: .kiln, size: size)
        entries[number].isOnKiln = true
        guard entries[number].state == .paired else { return }
        let (listed, recorded) = (Int(expiry(deadline)), Int(entries[number].kilnExpiry))
        let isTouched =
            (listed == 0) != (recorded == 0) || abs(listed - recorded) > Self.expiryTolerance
        if cas != entries[number].kilnCAS || isTouched && kilnHasUpdates {
            entries[number].differsOnKiln = true
        }
    }

    private mutating func list(_ key: ArraySlice<UInt8>, on side: Side, size: Int) -> Int {
        let number = insert(key)
        if side == source {
            pass.sourceItems += 1
            entries[number].wasOnSource = true
            entries[number].size = UInt32(clamping: size)
        } else {
            pass.targetItems += 1
        }
        return number
    }

    /// Checks more keys after all dumps have ended, and returns true once all are checked.
    ///
    /// It stops after `keyLimit` keys, or when `deletionLimit` deletions are waiting.
    public mutating func check(
        _ rules: PassRules, at now: Double, keyLimit: Int, deletionLimit: Int
    ) -> Bool {
        let end = min(entries.count, pass.checked + keyLimit)
        let cutoff = rules.cutoff.map { ticks(at: $0, .up) }
        let before = sourceDeletions.count
        while pass.checked < end && deletionCount < deletionLimit {
            if keys.contains(pass.checked) { check(pass.checked, rules, cutoff, now) }
            pass.checked += 1
        }
        pass.deletedOnSource += sourceDeletions.count - before
        guard pass.checked == entries.count else { return false }
        races.endPass()
        queue.sortListed()
        // Removing keys rewrites the table, so wait until it frees a third of it.
        if pass.obsolete * 3 > keys.count { removeObsolete() }
        return true
    }

    private mutating func check(_ number: Int, _ rules: PassRules, _ cutoff: UInt32?, _ now: Double)
    {
        let entry = entries[number]
        if entry.isObsolete { return pass.obsolete += 1 }
        switch entry.state {
        case .paired: if !entry.isRecent { checkPair(number, rules, at: now) }
        case .written: checkWritten(number, cutoff)
        case .queued: if entry.isListed(on: source.other) { entries[number].needsComparison = true }
        case .idle, .omitted: checkUnknown(number, isSweeping: cutoff != nil)
        }
        let checked = entries[number]
        let mayMatch =
            checked.state == .paired || checked.state == .queued && checked.needsComparison
        if rules.clearsSource && entry.isListed(on: source) && !mayMatch {
            delete(number, on: source)
        }
    }

    private mutating func checkPair(_ number: Int, _ rules: PassRules, at now: Double) {
        let entry = entries[number]
        let target = source.other
        func differs(on side: Side) -> Bool {
            guard side == .memcached else { return entry.differsOnKiln }
            return entry.isOnMemcached && entry.listedFingerprint != entry.fingerprint
        }
        let differsOnlyOnKiln =
            entry.differsOnKiln && entry.isOnMemcached && !differs(on: .memcached)
        if kilnMayHaveRestamped && differsOnlyOnKiln {
            // A new CAS does not prove a write, so compare the values.
            return enqueue(number, needsComparison: true)
        }
        let isInvalid = differs(on: source) || !entry.isListed(on: source)
        let hasVanished = !entry.isListed(on: target)
        guard isInvalid || hasVanished || differs(on: target) else { return }
        entries[number].state = .omitted
        if differs(on: target) || hasVanished && rules.distrustsTarget {
            delete(number, on: source)
            entries[number].isBlocked = true
        }
        if differs(on: target) {
            // The time of the change is unknown, so no sweep can keep the item.
            entries[number].state = .written
            entries[number].time = 0
        }
        if isInvalid || differs(on: target) && rules.cutoff != nil {
            if !hasVanished { sweep(number) }
            entries[number].state = .idle
            if isInvalid && entry.isListed(on: source) && isCopying {
                enqueueRefresh(number, at: now)
            }
        }
    }

    private mutating func checkWritten(_ number: Int, _ cutoff: UInt32?) {
        let entry = entries[number]
        // The write deleted the source's item, so the source has been written since.
        let isOnBoth = changesSource && entry.isOnKiln && entry.isOnMemcached && !entry.isRecent
        let isTooEarly = cutoff.map { entry.time <= $0 } ?? false
        if isOnBoth { delete(number, on: source) }
        guard isOnBoth || isTooEarly && (entry.isListed(on: source.other) || entry.isRecent) else {
            return
        }
        sweep(number)
        entries[number].state = .idle
    }

    private mutating func checkUnknown(_ number: Int, isSweeping: Bool) {
        let entry = entries[number]
        let isOnSource = entry.isListed(on: source) && !entry.isRecent
        guard entry.isListed(on: source.other) else {
            let isSame = entry.state == .omitted && entry.fingerprint == entry.listedFingerprint
            if isOnSource && !isSame { enqueueCopy(number) }
            return
        }
        if isOnSource && !entry.isBlocked {
            enqueue(number, needsComparison: true)
        } else if isOnSource || isSweeping {
            if isOnSource { delete(number, on: source) }
            sweep(number)
        }
    }

    private mutating func sweep(_ number: Int) {
        delete(number, on: source.other)
        pass.deleted += 1
    }

    private mutating func enqueueCopy(_ number: Int) {
        guard source == .memcached else { return }
        entries[number].fingerprint = entries[number].listedFingerprint
        if entries[number].isBlocked { return omit(number, .changedInKiln) }
        if isCopying {
            enqueue(number, needsComparison: false)
        } else {
            omit(number, .copyingStopped)
        }
    }

    private mutating func enqueue(_ number: Int, needsComparison: Bool) {
        entries[number].state = .queued
        entries[number].needsComparison = needsComparison
        entries[number].fingerprint = entries[number].listedFingerprint
        queue.addListed(number, idleSeconds: entries[number].time)
    }

    private mutating func removeObsolete() {
        var table = KeyTable(secret: 0)
        swap(&table, &keys)
        table.removeAll { number in
            guard entries[number].isObsolete else { return false }
            entries[number] = Entry()
            return true
        }
        keys = table
    }
}

extension Ledger.Entry {
    /// True if the key exists on neither side and nothing remains to be done for it.
    fileprivate var isObsolete: Bool {
        !isOnMemcached && !isOnKiln && !isRecent && state != .queued && state != .paired
    }
}
