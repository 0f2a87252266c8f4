// The storage commands (set, add, replace, append, prepend, cas and ms), which share one code path.
import MemcacheProtocol
import Placement
import Primitives
import Storage

extension ShardInstance {
    mutating func storeClassic(
        _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ value: RawSpan, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        let rule = StoreRule(classic: command, at: now.clocks)
        let result = store(rule, key, hash, value, now)
        Self.answerClassic(command, result.outcome, &reply)
        return CommandResult(result.outcome.kind, valueCount: result.valueCount)
    }

    static func answerClassic(
        _ command: Command, _ outcome: StoreOutcome, _ reply: inout ReplyBuffer
    ) {
        guard !command.noreply else { return }
        if outcome == .stored {
            reply.bytes.reserve(8)
            reply.bytes.appendReserved(word: ReplyWord.stored, length: 8)
        } else {
            reply.bytes.append(outcome.reply)
        }
    }

    /// The outcome of a storage command, with the item's resulting CAS and size.
    struct StoreResult {
        var outcome: StoreOutcome
        var cas: UInt64 = 0
        var valueCount: Int
    }

    /// Checks the conditions of `rule` and stores `value` if they hold.
    mutating func store(
        _ rule: StoreRule, _ key: RawSpan, _ hash: KeyHash, _ value: RawSpan, _ now: Moment
    ) -> StoreResult {
        let result: StoreResult
        switch decide(rule, key, hash, now) {
        case .put(let attributes):
            result = put(value, attributes, rule, key, hash, now)
        case .extend(let item, let attributes):
            result = extend(item, with: value, attributes, rule, key, hash, now)
        case .refuse(let outcome):
            result = StoreResult(outcome: outcome, valueCount: value.byteCount)
        }
        finish(result, rule, key, now)
        return result
    }

    /// Updates the statistics for a storage command and logs it for `watch` clients.
    mutating func finish(
        _ result: StoreResult, _ rule: StoreRule, _ key: RawSpan, _ now: Moment
    ) {
        switch result.outcome {
        case .tooLarge:
            counters.storeTooLarge &+= 1
        case .outOfMemory:
            counters.storeNoMemory &+= 1
        case .stored, .notStored, .exists, .notFound:
            counters.cmdSet &+= 1
        }
        guard watching.contains(.mutations) else { return }
        events.record(
            .stored(status: result.outcome.name, command: rule.name), key: key,
            size: result.valueCount,
            secondsToLive: rule.attributes.expiry.secondsLeft(at: now.instant))
    }

    mutating func put(
        _ value: RawSpan, _ attributes: ItemAttributes, _ rule: StoreRule, _ key: RawSpan,
        _ hash: KeyHash,
        _ now: Moment
    ) -> StoreResult {
        let stored = StoreResult(outcome: .stored, cas: attributes.cas, valueCount: value.byteCount)
        if attributes.expiry.hasPassed(at: now.instant) {
            expiredWrites.insert(hash)
            drop(key, hash, now)
            return stored
        }
        do {
            try store.put(key, hash: hash, value: value, attributes: attributes, at: now.instant)
            return stored
        } catch {
            dropStale(rule, key, hash, now)
            return StoreResult(outcome: StoreOutcome(error), valueCount: value.byteCount)
        }
    }

    /// Removes the old value after a write failed, so that readers do not get outdated data.
    ///
    /// As in memcached, this applies to `set` and to `ms` in any mode.
    mutating func dropStale(_ rule: StoreRule, _ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        if rule.mode == .set || rule.isMeta { drop(key, hash, now) }
    }

    mutating func extend(
        _ item: Item, with value: RawSpan, _ attributes: ItemAttributes, _ rule: StoreRule,
        _ key: RawSpan,
        _ hash: KeyHash, _ now: Moment
    ) -> StoreResult {
        let count = store.valueCount(of: item) + value.byteCount
        do {
            try store.extend(
                item, key, hash: hash, with: value, atFront: rule.mode == .prepend,
                attributes: attributes, at: now.instant)
            return StoreResult(outcome: .stored, cas: attributes.cas, valueCount: count)
        } catch {
            // Keep the old value. memcached also answers NOT_STORED if the result is too large.
            return StoreResult(outcome: .notStored, valueCount: value.byteCount)
        }
    }

    /// Checks the conditions of a storage command, and assigns a new version if the value will be
    /// stored.
    mutating func decide(
        _ rule: StoreRule, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> StoreDecision {
        noteWrite(at: now)
        if let token = rule.fence, !admits(token, key, hash, now) { return .refuse(.exists) }
        // A plain set is unconditional, so look up the old item only if a `watch` client needs it.
        if rule.mode == .set && watching.isEmpty { return put(rule) }
        if let item = find(key, hash, now) {
            let old = store.attributes(of: item)
            if rule.isMeta || !old.state.contains(.stub) { return decide(rule, against: item, old) }
        }
        switch rule.mode {
        case .set, .add:
            return put(rule)
        case .append, .prepend:
            return rule.creates ? put(rule) : .refuse(.notStored)
        case .replace:
            return .refuse(.notStored)
        case .cas:
            counters.casMisses &+= 1
            return .refuse(.notFound)
        }
    }

    /// Records a fencing token and returns true, unless the key may have seen a higher token.
    private mutating func admits(
        _ token: UInt64, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Bool {
        // Check `fences` too, because a write without a token clears the token on the item.
        let own =
            store.find(key, hash, now).map {
                store.attributes(of: $0).fence
            } ?? 0
        let highest = max(own, fences.highest(hash.value, isOnItem: own > 0))
        let isCurrent = token >= highest && !fences.ended.contains(token)
        guard isCurrent || !fences.isChecked else { return false }
        fences.record(hash.value, token)
        return true
    }

    private mutating func decide(
        _ rule: StoreRule, against item: Item, _ old: ItemAttributes
    ) -> StoreDecision {
        switch rule.mode {
        case .set, .replace:
            return put(rule)
        case .add:
            store.noteUse(item)
            return .refuse(.notStored)
        case .append, .prepend:
            guard rule.compareCAS == 0 || rule.compareCAS == old.cas else {
                return .refuse(.exists)
            }
            // The result is a new value, so clear the lease state. Keep the old flags and time to
            // live.
            var attributes = old
            attributes.version = mint()
            attributes.clientCAS = rule.attributes.clientCAS
            attributes.fence = max(old.fence, rule.attributes.fence)
            attributes.state = []
            return .extend(item, attributes)
        case .cas:
            return decideCAS(rule, old)
        }
    }

    private mutating func decideCAS(_ rule: StoreRule, _ old: ItemAttributes) -> StoreDecision {
        if rule.compareCAS == old.cas {
            counters.casHits &+= 1
            return put(rule)
        }
        guard rule.acceptsOlderCAS, rule.compareCAS != 0, rule.compareCAS < old.cas else {
            counters.casBadval &+= 1
            return .refuse(.exists)
        }
        // The writer's CAS is out of date, but an old value is better than none. Store the value
        // and mark it stale, so that a client refreshes it.
        counters.casHits &+= 1
        var attributes = rule.attributes
        attributes.version = mint()
        attributes.expiry = old.expiry
        attributes.state.formUnion(.stale)
        attributes.state.formUnion(old.state.intersection(.won))
        return .put(attributes)
    }

    private mutating func put(_ rule: StoreRule) -> StoreDecision {
        var attributes = rule.attributes
        attributes.version = mint()
        return .put(attributes)
    }
}

extension ShardInstance {
    mutating func metaSet(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, _ hash: KeyHash, _ value: RawSpan,
        _ now: Moment, _ reply: inout ReplyBuffer
    ) -> CommandResult {
        let rule = StoreRule(meta: command, at: now.clocks)
        let result = store(rule, key, hash, value, now)
        Self.answerMetaSet(command, line, key, result, &reply)
        return CommandResult(result.outcome.kind, valueCount: result.valueCount)
    }

    static func answerMetaSet(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, _ result: StoreResult,
        _ reply: inout ReplyBuffer
    ) {
        guard let code = result.outcome.code else {
            return reply.bytes.append(result.outcome.reply)
        }
        if result.outcome == .stored && command.meta.isQuiet { return }
        reply.bytes.append(code)
        var flags = MetaFlagList(command)
        while let (letter, argument) = flags.next(in: line) {
            switch letter {
            case UInt8(ascii: "c"):
                MetaReply.append("c", result.cas, to: &reply.bytes)
            case UInt8(ascii: "s"):
                MetaReply.append("s", UInt64(result.valueCount), to: &reply.bytes)
            default:
                MetaReply.appendEcho(letter, argument, line, key, command, to: &reply.bytes)
            }
        }
        reply.bytes.append(ReplyText.lineEnd)
    }
}
