// A shard's part in copies of hot keys: as the owner of keys that others hold, and as a holder.
public import Coherence
public import MemcacheProtocol
public import Primitives
import Storage

extension ShardInstance {
    // MARK: The owner

    /// Answers a holder's fetch: the item, and the holder noted; nil where nothing may be kept.
    ///
    /// - Precondition: the caller may serve the key; `now` was read after the question was
    ///   received.
    public mutating func answerFetch(
        _ fetch: CoherenceMessage.Fetch, _ hash: KeyHash, by holder: NodeID,
        _ sessions: borrowing ReadSessions, at now: Instant, notBefore: Version
    ) -> CoherenceMessage.Item? {
        guard sessions.mayKeep(holder, session: fetch.session, at: now),
            let item = store.find(
                fetch.key.span.bytes, hash: hash, at: now, notBefore: notBefore)
        else { return nil }
        let attributes = store.attributes(of: item)
        rounds.prune(hash, sessions, at: now)
        // Stale, won and stub items concern only the owner and each client.
        guard !attributes.state.isLeased else { return nil }
        let loan = rounds.lend(hash, at: now)
        guard loan != nil || rounds.keep(hash, by: holder, session: fetch.session) else {
            return nil
        }
        // Copies that others serve are in use here, too: the item must not be evicted for want of
        // readers.
        store.noteRead(item, at: now)
        return CoherenceMessage.Item(
            version: attributes.version, flags: attributes.flags, clientCAS: attributes.clientCAS,
            nanosecondsLeft: [loan, attributes.expiry.nanosecondsLeft(at: now)]
                .compactMap(\.self).min(),
            value: store.value(of: item).withUnsafeBytes { Array($0) },
            hasBinaryKey: attributes.state.contains(.binaryKey))
    }

    /// Returns true if a command has to wait until all copies of its key are invalidated.
    ///
    /// A command whose condition isn't met changes nothing and is answered at once. So is one that
    /// gives the item a longer life, as copies that end early do no harm. A deletion always waits:
    /// copies outlive an item that storage has evicted, and a client that was told NOT_FOUND must
    /// not read one.
    public mutating func mustWait(
        _ command: borrowing Command, key: RawSpan, hash: KeyHash,
        _ sessions: borrowing ReadSessions, at now: Moment
    ) -> Bool {
        guard rounds.mustWait(hash, sessions, at: now.instant) else { return false }
        // Behind what waits already its condition may be another one.
        return rounds.isQueued(hash)
            ? command.mayChangeItem : mayChange(command, key, hash, now)
    }

    private mutating func mayChange(
        _ command: borrowing Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Bool {
        let item = store.find(key, hash: hash, at: now.instant, notBefore: now.notBefore)
        let attributes = item.map { store.attributes(of: $0) }
        switch command.verb {
        case .add: return attributes?.state.contains(.stub) ?? true
        case .replace, .append, .prepend, .incr, .decr: return item != nil
        case .cas: return attributes?.cas == command.number
        case .touch, .gat, .gats:
            guard let attributes else { return false }
            return Expiry(exptime: command.exptime, at: now.clocks) < attributes.expiry
        case .metaGet:
            // The item that `N` would create is there already.
            guard let attributes else { return command.meta.has("N") }
            if attributes.state.isLeased { return true }
            if command.meta.changesValue { return true }
            guard command.meta.has("T") else { return false }
            return Expiry(exptime: command.meta.exptime, at: now.clocks) < attributes.expiry
        case .metaSet, .metaArithmetic: return command.mayChange(attributes)
        default: return command.mayChangeItem
        }
    }

    /// Executes a command that has waited, and appends its reply.
    ///
    /// - Returns: The outcome, and whether it is a retrieval, whose reply wants its `END`.
    @discardableResult
    public mutating func run(
        _ queued: QueuedCommand, parser: RequestParser, at now: Moment,
        reply: inout ReplyBuffer
    ) -> (result: CommandResult, isRetrieval: Bool) {
        let line = queued.bytes.span.bytes
        let key = queued.key.span.bytes
        let hash = KeyHash(of: key)
        var command = Command(verb: .quit, lineCount: 0)
        guard parser.parse(line, from: 0, into: &command) == .complete else {
            preconditionFailure("what is queued was parsed before")
        }
        switch command.verb {
        case .get, .gets, .gat, .gats:
            let result = retrieve(
                command.verb, key: key, hash: hash, exptime: command.exptime, at: now,
                reply: &reply)
            return (result, true)
        default:
            let result = execute(
                command, line: line, key: key, hash: hash,
                value: line.extracting(
                    command.lineCount..<command.lineCount + command.valueCount),
                at: now, reply: &reply)
            return (result, false)
        }
    }

    // MARK: The holder

    /// Begins to fetch a copy.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - hash: Its hash.
    ///   - lease: The number of the owner's read lease.
    ///   - session: The session of that lease.
    ///   - isOfArc: True if the key is copied for its arc's sake.
    ///   - now: The turn's clock.
    /// - Returns: The question for the key's owner; nil if it was asked a moment ago, or there is
    ///   no room.
    public mutating func beginFetch(
        _ key: RawSpan, _ hash: KeyHash, lease: Int32, session: UInt64, isOfArc: Bool,
        at now: Instant
    ) -> CoherenceMessage.Fetch? {
        remoteCopies.register(
            key, hash, owner: lease, session: session, isOfArc: isOfArc, at: now
        ).map { number in
            CoherenceMessage.Fetch(
                number: number, session: session, key: key.withUnsafeBytes { Array($0) })
        }
    }

    /// Invalidates a copy, and any fetch of it.
    ///
    /// - Parameters:
    ///   - request: The owner's request.
    ///   - wasGiven: True if this process may have copies of that session
    ///     (``ReadLeaseTable/wereGiven(_:by:)``): for a former process nothing can be said.
    ///   - now: The turn's clock.
    /// - Returns: The acknowledgement; nil if the owner has to wait for the end of the session.
    public mutating func invalidateCopy(
        _ request: CoherenceMessage.Invalidation, wasGiven: Bool, at now: Instant
    ) -> CoherenceMessage.Body? {
        guard wasGiven else { return nil }
        forgetCopy(request.hash, at: now)
        return .acknowledged(request)
    }

    /// Takes the answer to a fetch of this node's.
    ///
    /// - Parameters:
    ///   - copy: The answer.
    ///   - hash: The key's hash.
    ///   - now: The turn's clocks.
    public mutating func storeCopy(
        _ copy: CoherenceMessage.Copy, _ hash: KeyHash, at now: ClockReading
    ) {
        guard let item = copy.item, !isBeingReceived(copy.key.span.bytes, hash),
            var attributes = attributes(ofCopy: item, copy.key.span.bytes)
        else {
            return remoteCopies.refuse(hash, fetch: copy.number, at: now.instant)
        }
        guard
            let asked = remoteCopies.complete(
                hash, fetch: copy.number, session: copy.session, version: attributes.version,
                byteCount: copy.key.count + item.value.count, at: now.instant)
        else { return }
        attributes.flags = item.flags
        if item.hasBinaryKey { attributes.state = .binaryKey }
        if let left = item.nanosecondsLeft {
            // Counted from the question, and shorter by what clocks may drift while it is kept,
            // which is a little longer than it should be.
            let margin = min(left, RemoteCopies.ageNanoseconds * 11 / 10) / 100
            let (end, isBeyond) = asked.nanoseconds.addingReportingOverflow(left - margin)
            attributes.expiry = Expiry(notAfter: Instant(nanoseconds: isBeyond ? .max : end))
        }
        // The copy may be evicted before an older item of a former process is found.
        store.noteChange(hash)
        do {
            try store.put(
                copy.key.span.bytes, hash: hash, value: item.value.span.bytes,
                attributes: attributes, at: now.instant)
        } catch {
            // The item that was there before is older.
            if let item = store.find(
                copy.key.span.bytes, hash: hash, at: now.instant, notBefore: .lowest)
            {
                store.remove(item)
            }
            remoteCopies.giveUp(hash, at: now.instant)
        }
    }

    /// Version and CAS with which a copy is stored; nil where it is of an earlier epoch than a
    /// flush that has ended it.
    ///
    /// Within an epoch owner and holder count for themselves, so their versions tell nothing of
    /// each other: the copy gets the last one of its epoch, which no flush here reaches. The owner
    /// knows what it has flushed, and recalls copies before it says so.
    private mutating func attributes(
        ofCopy item: CoherenceMessage.Item, _ key: RawSpan
    ) -> ItemAttributes? {
        var attributes = ItemAttributes(version: item.version)
        attributes.clientCAS = item.clientCAS
        guard store.isFlushed(key, item.version) else { return attributes }
        attributes.clientCAS = attributes.cas
        attributes.version.value |= 1 << Version.counterBits - 1
        return store.isFlushed(key, attributes.version) ? nil : attributes
    }

    /// Returns true if this node has a copy of a key, and a lease to serve it.
    private func mayServeCopy(
        _ key: RawSpan, _ hash: KeyHash, under leases: LeaseCells, at now: Instant
    ) -> Bool {
        guard let copy = remoteCopies.find(key, hash) else { return false }
        return leases.covers(copy.owner, copy.session, at: now)
    }

    /// Answers a read from a copy that may be served; false, and nothing appended, if there is
    /// none.
    public mutating func readCopy(
        _ verb: Verb, key: RawSpan, hash: KeyHash, under leases: LeaseCells, at now: ClockReading,
        reply: inout ReplyBuffer
    ) -> Bool {
        mayServeCopy(key, hash, under: leases, at: now.instant)
            && readCopy(verb, key: key, hash: hash, at: now, reply: &reply)
    }

    /// Returns true if a meta get may be answered from a copy.
    public mutating func hasCopy(
        _ key: RawSpan, _ hash: KeyHash, under leases: LeaseCells, at now: Instant
    ) -> Bool {
        mayServeCopy(key, hash, under: leases, at: now) && hasCopyItem(key, hash, at: now)
    }

    /// Answers a read from a copy; false, and nothing appended, where there is none.
    @inline(__always)
    public mutating func readCopy(
        _ verb: Verb, key: RawSpan, hash: KeyHash, at now: ClockReading, reply: inout ReplyBuffer
    ) -> Bool {
        let result = retrieve(
            verb, key: key, hash: hash, exptime: 0, at: Moment(now, notBefore: .lowest),
            reply: &reply)
        if result.outcome == .hit { return true }
        // Storage has let it go, or it has ended.
        remoteCopies.forget(hash)
        return false
    }

    /// Returns true if there is a copy of the key for a meta get.
    public mutating func hasCopyItem(_ key: RawSpan, _ hash: KeyHash, at now: Instant) -> Bool {
        if store.find(key, hash: hash, at: now, notBefore: .lowest) != nil { return true }
        remoteCopies.forget(hash)
        return false
    }

    /// Forgets a copy, and any fetch of it.
    public mutating func forgetCopy(_ hash: KeyHash, at now: Instant) {
        if let copy = remoteCopies.forget(hash) { drop(copy, at: now) }
    }

    /// Forgets the copies of sessions that are over.
    public mutating func sweepCopies(at now: Instant, isOver: (Int32, UInt64) -> Bool) {
        for copy in remoteCopies.sweep(at: now, isOver) { drop(copy, at: now) }
    }

    /// Removes a copy from storage; not what has been stored there since, by this node's clients.
    private mutating func drop(_ copy: RemoteCopies.Stored, at now: Instant) {
        guard
            let item = store.find(
                copy.key.span.bytes, hash: copy.hash, at: now, notBefore: .lowest),
            store.attributes(of: item).version == copy.version
        else { return }
        store.remove(item)
    }
}

extension MetaArguments {
    /// True if a meta get may change an item that is there.
    fileprivate var changesItem: Bool { changesValue || has("T") }

    /// True if it may change more than the item's time to live.
    fileprivate var changesValue: Bool { has("R") || has("E") }
}

extension Command {
    /// Returns true if an `ms` or `ma` may change anything, given the item that it finds, or none.
    fileprivate func mayChange(_ found: ItemAttributes?) -> Bool {
        let mode = verb == .metaSet ? meta.mode : 0
        guard let found, !(meta.ignoresStubs && found.state.contains(.stub)) else {
            switch mode {
            case UInt8(ascii: "E"): return true
            case UInt8(ascii: "R"): return false
            case UInt8(ascii: "A"), UInt8(ascii: "P"): return meta.has("N")
            default: return verb == .metaSet ? !meta.has("C") : meta.has("N")
            }
        }
        if mode == UInt8(ascii: "E") { return false }
        // 0 is no condition for some, and with `I` an older one will do.
        return !meta.has("C") || meta.compareCAS == 0 || meta.compareCAS == found.cas
            || meta.has("I") && meta.compareCAS < found.cas
    }

    /// True if the command may change its item: a copy elsewhere would not do for it.
    public var mayChangeItem: Bool {
        switch verb {
        case .get, .gets, .metaDebug: false
        case .metaGet: meta.has("N") || meta.changesItem
        default: true
        }
    }

    /// True if it may be sent to a holder instead of the owner.
    public var isCopyRead: Bool { !mayChangeItem && isAnsweredByCopy }

    /// True if a copy that is there answers it.
    ///
    /// A copy doesn't know when the item was read last, nor whether its life was made longer. What
    /// `N` would do to a missing item does not matter then.
    public var isAnsweredByCopy: Bool {
        switch verb {
        case .get, .gets: true
        case .metaGet:
            !meta.changesItem && !meta.has("h") && !meta.has("l") && !meta.has("t")
        default: false
        }
    }
}
