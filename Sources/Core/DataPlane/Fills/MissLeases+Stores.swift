// Decides whether a store of a missed key is kept, and what it teaches about the key's pattern.
internal import Primitives

extension MissLeases {
    /// The kind of a store, as far as it matters for fills.
    enum Store: Equatable {
        case set
        /// An `add`; a small value may be a lock or a marker, which must never vanish.
        case add(isSmall: Bool)
        /// A write that depends on the item or on a token.
        case other
    }

    /// The consequence of a store.
    enum Verdict: Equatable {
        case kept
        /// The item must be removed.
        case overtaken
        /// The item is a fill that took this long, and too long for its other readers to wait.
        case slow(Interval)
    }

    /// The size of the largest value that counts as a lock or a marker.
    static let markerBytes = 64

    /// Records that a connection's `add` has found an item, which ends its own fill.
    mutating func noteRefusedAdd(
        _ key: RawSpan, _ hash: KeyHash, by caller: Caller, at now: Instant
    ) {
        guard let place = keys.place(of: hash.value), case var record = keys[place] else { return }
        guard record.isHeld(by: caller) else {
            // A reader that has waited in vain knows the time of a fill that has become slower.
            guard let miss = takeMiss(of: hash, by: caller), record.events.isAwaited else { return }
            return _ = learn(key, from: miss, record, patterns.filled(key), at: now)
        }
        end(&record, hash, keepsMiss: false)
        keys[place] = record
    }

    /// Records a store that has succeeded; `isPresent` is false if it has left no item.
    mutating func noteStore(
        _ store: Store, _ key: RawSpan, _ hash: KeyHash, by caller: Caller, isPresent: Bool,
        at now: Moment
    ) -> Verdict {
        guard let place = keys.place(of: hash.value), case var record = keys[place] else {
            return .kept
        }
        defer { keys[place] = record }
        let (isHolder, pattern) = (record.isHeld(by: caller), patterns.filled(key))
        awaited.chargeOverdue(to: patterns, at: now.instant)
        let own = isHolder ? record.miss : takeMiss(of: hash, by: caller)
        let mayFill = store != .other && caller.takesPart && isPresent
        if mayFill, let own, isOvertaken(own, store, key, hash, record, pattern, at: now) {
            learn(key, now.instant - own.time)
            if isHolder { end(&record, hash, keepsMiss: false) }
            statistics.overtaken &+= 1
            return .overtaken
        }
        guard isPresent else {
            if record.state == .running { abandon(&record, hash, isTimeout: false, for: caller) }
            return .kept
        }
        step &+= 1
        if own == nil { noteWrite(of: hash, by: caller, at: now.instant) }
        // A pool may store through another connection than the one that has missed.
        let isPooled = record.state == .running && record.miss.caller.process == caller.process
        let miss = mayFill ? own ?? (isPooled ? record.miss : nil) : nil
        let time = miss.flatMap { learn(key, from: $0, record, pattern, at: now.instant) }
        end(&record, hash, keepsMiss: !isHolder)
        (record.overtaken, record.abandoned, record.isUnfilled) = (0, 0, false)
        record.storeStep = step
        if case .add = store { record.adder = caller.process }
        guard record.events.isContended else {
            if record.deletion == nil { keys.keep(place, until: now.instant) }
            return .kept
        }
        guard let time, store == .set, time > FillAdvice.usualWait else { return .kept }
        return .slow(max(time, .milliseconds(Int64(pattern?.usual ?? 0))))
    }

    private func isOvertaken(
        _ miss: Miss, _ store: Store, _ key: RawSpan, _ hash: KeyHash, _ record: MissedKey,
        _ pattern: FillPatterns.Record?, at now: Moment
    ) -> Bool {
        guard pattern != nil || miss.caller.isRuled, store != .add(isSmall: true),
            now.instant - miss.time < MissedKey.window(pattern), !flushes.excuse(miss),
            !hasWritten(hash, since: miss)
        else { return false }
        // A key that was stored and is absent again may be a lock, whatever the value's size.
        if store != .set, record.storeStep.map(miss.precedes) == true { return false }
        guard let deletion = record.deletion, miss.precedes(deletion.step) else {
            return now.notBefore.epoch > miss.boundEpoch || flushes.cover(key, after: miss)
        }
        // A lock's former holder may release it late.
        let isRelease = store != .set && deletion.process == record.adder
        // A delete that names no process may be the filler's own.
        return deletion.process != 0 && deletion.process != miss.caller.process && !isRelease
    }

    // MARK: Learning

    /// Teaches a key's pattern by a fill that is kept, and returns the fill's time.
    private mutating func learn(
        _ key: RawSpan, from miss: Miss, _ record: MissedKey, _ pattern: FillPatterns.Record?,
        at now: Instant
    ) -> Interval? {
        guard case var time = now - miss.time, time <= FillPatterns.longestFill else { return nil }
        guard let pattern, record.events.isAwaited, !miss.caller.isRuled else {
            learn(key, time)
            return time
        }
        let overdue = record.overdue(pattern, for: miss.caller)
        let isQuick = .milliseconds(Int64(pattern.usual)) < FillAdvice.usualWait
        if record.state == .running, record.events.siblings == 1, !pattern.isReread, isQuick,
            now >= min(overdue, record.began + FillAdvice.usualWait)
        {
            patterns.noteReread(key)
            return time
        }
        // A wait must not count as the time of a fill, or the next wait would be longer. A late
        // holder may have waited for another key, through its connection to another node.
        if now >= overdue, isQuick {
            guard miss.caller.connection != record.miss.caller.connection else { return time }
            time = now - max(miss.time, min(overdue, miss.time + FillAdvice.usualWait))
        }
        learn(key, time)
        return time
    }

    private mutating func learn(_ key: RawSpan, _ time: Interval) {
        news = patterns.noteFill(of: key, after: max(.zero, time))
    }
}
