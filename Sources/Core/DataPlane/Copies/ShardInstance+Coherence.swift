// A shard's two roles in hot-key replication: owner of keys that other nodes copy, and holder of
// copies.
public import Coherence
public import MemcacheProtocol
public import NearRegion
import Placement
public import Primitives
import Storage

extension ShardInstance {
    // MARK: The owner

    /// Returns true if reads may be answered from a copy of a key's item, or of its absence.
    ///
    /// They need the owner while the backup node lacks the key's state, while the item is stale or
    /// being filled, and while its value is on flash, where it may turn out to be lost.
    mutating func mayCopy(_ item: Item?, _ hash: KeyHash, isReplyHeld: Bool = false) -> Bool {
        guard isReplyHeld || backups.source.awaitedChange(of: hash) == nil else { return false }
        guard let item else { return true }
        let key = item.keyBytes
        if backups.source.doubts(key.bytes, hash) { return false }
        return !item.attributes.state.isLeased && !item.isOnFlash
    }

    /// Returns the item that another node wants to copy, and registers that node as a holder.
    ///
    /// The result is nil if the node may not keep a copy.
    ///
    /// - Precondition: The caller may serve the key, and `now` was read after the request arrived.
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
        // The holder forwards its read too, which brings a value back from flash.
        let lifetime = copyLifetime(of: attributes, hash, at: now)
        guard mayCopy(item, hash), lifetime ?? 1 > 0 else { return nil }
        let loan = rounds.lend(hash, at: now)
        guard loan != nil || rounds.keep(hash, by: holder, session: fetch.session) else {
            return nil
        }
        // Count the fetch as a read. Holders serve most reads of this item, so it could otherwise
        // look unused and be evicted.
        store.noteRead(item, at: now)
        return CoherenceMessage.Item(
            version: attributes.version, flags: attributes.flags, clientCAS: attributes.clientCAS,
            nanosecondsLeft: [loan, lifetime].compactMap(\.self).min(),
            value: store.value(of: item).withUnsafeBytes { Array($0) },
            hasBinaryKey: attributes.state.contains(.binaryKey))
    }

    /// Returns true if a command must wait until all copies of its key are invalidated.
    ///
    /// A command does not wait if its condition fails, because it changes nothing. Nor does it wait
    /// if it only extends the time to live, because a copy that expires early is harmless. A write
    /// that finds no item always waits: copies can outlive an evicted item, and a client that got
    /// NOT_FOUND or NOT_STORED must not read such a copy afterwards.
    public mutating func mustWait(
        _ command: borrowing Command, key: RawSpan, hash: KeyHash,
        _ sessions: borrowing ReadSessions, at now: Moment
    ) -> Bool {
        guard rounds.mustWait(hash, sessions, at: now.instant) else { return false }
        // Commands already queued for the key may change the outcome of this command's condition.
        return rounds.isQueued(hash)
            ? command.mayChangeItem : mayChange(command, key, hash, now)
    }

    private mutating func mayChange(
        _ command: borrowing Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Bool {
        let item = store.find(key, hash, now)
        guard let item else { return command.mayChangeItem }
        let attributes = store.attributes(of: item)
        switch command.verb {
        case .add: return attributes.state.contains(.stub)
        case .cas: return attributes.cas == command.number
        case .touch, .gat, .gats:
            return Expiry(exptime: command.exptime, at: now.clocks) < attributes.expiry
        case .metaGet:
            if attributes.state.isLeased { return true }
            if command.meta.changesValue { return true }
            guard command.meta.has("T") else { return false }
            return Expiry(exptime: command.meta.exptime, at: now.clocks) < attributes.expiry
        case .metaSet, .metaArithmetic: return command.mayChange(attributes)
        default: return command.mayChangeItem
        }
    }

    /// Executes a deferred command and appends its reply.
    ///
    /// - Returns: The outcome, and whether the command is a retrieval, whose reply still needs
    ///   `END`.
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
            preconditionFailure("a queued command could not be parsed")
        }
        if queued.caller.isRepeat { fills.misses.forgetMiss(of: hash, by: queued.caller) }
        let result = execute(
            command, line: line, key: key, hash: hash,
            value: line.extracting(command.lineCount..<command.lineCount + command.valueCount),
            at: now, reply: &reply)
        reviewMisses(after: command, result.outcome, key, hash, by: queued.caller, at: now)
        return (result, [.get, .gets, .gat, .gats].contains(command.verb))
    }

    // MARK: The holder

    /// Starts fetching a copy.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - hash: The key's hash.
    ///   - lease: The number of the read lease from the key's owner.
    ///   - session: The session of that lease.
    ///   - isOfArc: True if the key is copied because its arc is replicated.
    ///   - now: The time of the current event loop iteration.
    /// - Returns: The request to send to the owner, or nil if the key was requested recently or
    ///   there is no space for another copy.
    public mutating func beginFetch(
        _ key: RawSpan, _ hash: KeyHash, lease: Int32, session: UInt64, isOfArc: Bool,
        at now: Instant
    ) -> CoherenceMessage.Fetch? {
        // An earlier copy stays in storage during the fetch, and no invalidation removes it.
        store.endSnapshot(of: hash)
        return remoteCopies.register(
            key, hash, owner: lease, session: session, isOfArc: isOfArc, at: now
        ).map { number in
            CoherenceMessage.Fetch(
                number: number, session: session, key: key.withUnsafeBytes { Array($0) })
        }
    }

    /// Invalidates a copy and cancels any fetch of it.
    ///
    /// - Parameters:
    ///   - request: The owner's request.
    ///   - wasGiven: True if the session belongs to this process
    ///     (``ReadLeaseTable/wereGiven(_:by:)``). A node cannot acknowledge on behalf of its
    ///     previous process.
    ///   - now: The time of the current event loop iteration.
    /// - Returns: The acknowledgement, or nil if the owner must wait for the session to expire.
    public mutating func invalidateCopy(
        _ request: CoherenceMessage.Invalidation, wasGiven: Bool, at now: Instant
    ) -> CoherenceMessage.Body? {
        guard wasGiven else { return nil }
        removeCopy(request.hash, at: now)
        return .acknowledged(request)
    }

    /// Handles the owner's reply to a fetch by storing the copy.
    ///
    /// - Parameters:
    ///   - copy: The reply.
    ///   - hash: The key's hash.
    ///   - now: The time of the current event loop iteration.
    public mutating func storeCopy(
        _ copy: CoherenceMessage.Copy, _ hash: KeyHash, at now: ClockReading
    ) {
        guard let item = copy.item, !isBeingReceived(copy.key.span.bytes, hash),
            backups.sink.plan?.bound(ofKept: copy.key.span.bytes, hash) == nil,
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
            // Count the time to live from when the fetch was sent, and subtract 1% for clock drift.
            // The drift is computed over at most the copy's lifetime: its age limit plus 10%.
            let margin = min(left, RemoteCopies.ageNanoseconds * 11 / 10) / 100
            let (end, isBeyond) = asked.nanoseconds.addingReportingOverflow(left - margin)
            attributes.expiry = Expiry(notAfter: Instant(nanoseconds: isBeyond ? .max : end))
        }
        // Mark the key as changed. Otherwise, if this copy is evicted, recovery could restore an
        // older item that the previous process left for the key.
        store.noteChange(copy.key.span.bytes, hash)
        do {
            try store.put(
                copy.key.span.bytes, hash: hash, value: item.value.span.bytes,
                attributes: attributes, at: now.instant)
        } catch {
            // Any item already stored for this key is stale.
            if let item = store.find(
                copy.key.span.bytes, hash: hash, at: now.instant, notBefore: .lowest)
            {
                store.remove(item)
            }
            remoteCopies.giveUp(hash, at: now.instant)
        }
    }

    /// Returns the attributes to store a copy with, or nil if a flush in a later epoch has
    /// invalidated the copy.
    ///
    /// Within an epoch, the owner's versions cannot be compared with this node's, so a local flush
    /// might wrongly invalidate the copy. In that case the copy gets the highest version of its
    /// epoch, which local flushes in that epoch never reach. This is safe because the owner
    /// invalidates all copies before it acknowledges a flush.
    private mutating func attributes(
        ofCopy item: CoherenceMessage.Item, _ key: RawSpan
    ) -> ItemAttributes? {
        var attributes = ItemAttributes(version: item.version)
        attributes.clientCAS = item.clientCAS
        guard store.isFlushed(key, item.version) else { return attributes }
        let highest = Version(value: item.version.value | (1 << Version.counterBits - 1))
        attributes.restamp(to: highest, keepsCAS: true)
        return store.isFlushed(key, attributes.version) ? nil : attributes
    }

    /// Returns true if this node has a copy of a key, and a lease to serve it.
    private func mayServeCopy(
        _ key: RawSpan, _ hash: KeyHash, under leases: LeaseCells, at now: Instant
    ) -> Bool {
        guard let copy = remoteCopies.find(key, hash) else { return false }
        return leases.covers(copy.owner, copy.session, at: now)
    }

    /// Answers a read from a copy with a valid lease, or returns false and appends nothing.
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

    /// Answers a read from a copy, or returns false and appends nothing if there is no copy.
    @inline(__always)
    public mutating func readCopy(
        _ verb: Verb, key: RawSpan, hash: KeyHash, at now: ClockReading, reply: inout ReplyBuffer
    ) -> Bool {
        let result = retrieve(
            verb, key: key, hash: hash, exptime: 0, at: Moment(now, notBefore: .lowest),
            reply: &reply)
        if result.outcome == .hit && !reply.giveUpGap() { return true }
        // The copy was evicted or has expired.
        remoteCopies.remove(hash)
        return false
    }

    /// Returns true if a key's copy is still in storage, and otherwise stops tracking the copy.
    public mutating func hasCopyItem(_ key: RawSpan, _ hash: KeyHash, at now: Instant) -> Bool {
        if store.find(key, hash: hash, at: now, notBefore: .lowest)?.isOnFlash == false {
            return true
        }
        remoteCopies.remove(hash)
        return false
    }

    /// Removes a copy and cancels any fetch of it.
    public mutating func removeCopy(_ hash: KeyHash, at now: Instant) {
        if let copy = remoteCopies.remove(hash) { drop(copy, at: now) }
    }

    /// Stops serving and fetching copies of the keys in some arcs, but leaves them in storage.
    mutating func stopServingCopies(in arcs: ArcSet) {
        remoteCopies.removeAll { key, hash in arcs.contains(key, hash) }
        store.endSnapshots()
    }

    /// Stops serving and fetching all copies, but leaves them in storage.
    public mutating func stopServingCopies() {
        remoteCopies.removeAll { _, _ in true }
        store.endSnapshots()
    }

    /// Removes the copies whose read lease sessions have ended.
    public mutating func sweepCopies(at now: Instant, isOver: (Int32, UInt64) -> Bool) {
        for copy in remoteCopies.sweep(at: now, isOver) { drop(copy, at: now) }
    }

    /// Removes a copy from storage, unless a client's write has replaced it in the meantime.
    private mutating func drop(_ copy: RemoteCopies.Stored, at now: Instant) {
        store.endSnapshot(of: copy.hash)
        guard
            let item = store.find(
                copy.key.span.bytes, hash: copy.hash, at: now, notBefore: .lowest),
            store.attributes(of: item).version == copy.version
        else { return }
        store.remove(item)
    }
}

extension MetaArguments {
    /// True if a meta get may change an existing item.
    fileprivate var changesItem: Bool { changesValue || has("T") }

    /// True if a meta get may change more than the item's time to live.
    fileprivate var changesValue: Bool { has("R") || has("E") }
}

extension Command {
    /// Returns true if this `ms` or `ma` may change anything, given the existing item.
    fileprivate func mayChange(_ found: ItemAttributes) -> Bool {
        let mode = verb == .metaSet ? meta.mode : 0
        if meta.ignoresStubs && found.state.contains(.stub) {
            switch mode {
            case UInt8(ascii: "E"): return true
            case UInt8(ascii: "R"): return false
            case UInt8(ascii: "A"), UInt8(ascii: "P"): return meta.has("N")
            default: return verb == .metaSet ? !meta.has("C") : meta.has("N")
            }
        }
        if mode == UInt8(ascii: "E") { return false }
        // Some commands treat a CAS of 0 as unconditional, and `I` also accepts an older CAS.
        return !meta.has("C") || meta.compareCAS == 0 || meta.compareCAS == found.cas
            || meta.has("I") && meta.compareCAS < found.cas
    }

    /// True if the command may change its item, so it cannot be served from a copy.
    public var mayChangeItem: Bool {
        switch verb {
        case .get, .gets, .metaDebug: false
        case .metaGet: meta.has("N") || meta.changesItem
        default: true
        }
    }

    /// True if the command may be sent to a node with a copy instead of to the key's owner.
    public var isCopyRead: Bool { !mayChangeItem && isAnsweredByCopy }

    /// True if an existing copy can answer the command.
    ///
    /// A copy does not know when the item was last read or whether its time to live was extended.
    /// `N` is irrelevant here because it only affects missing items.
    public var isAnsweredByCopy: Bool {
        switch verb {
        case .get, .gets: true
        case .metaGet:
            !meta.changesItem && !meta.has("h") && !meta.has("l") && !meta.has("t")
        default: false
        }
    }
}

// MARK: Snapshots

// Gives event loops the snapshots from which they answer hot reads without the shard's lock.

/// A snapshot of an item, with everything else that a reply to a plain read needs.
public struct ItemSnapshot: Sendable {
    /// The key and the value.
    public let snapshot: Snapshot
    /// The flags and the CAS unique; for a copy of another node's key, also its read lease.
    public let about: RegionCopy
    /// The item's version.
    public let version: Version
    /// The time at which the item expires, or is refreshed early.
    public let end: Instant

    /// Combines a snapshot with its item's attributes.
    public init(_ snapshot: Snapshot, _ about: RegionCopy, version: Version, end: Instant) {
        self.snapshot = snapshot
        self.about = about
        self.version = version
        self.end = end
    }
}

extension ShardInstance {
    /// Returns a snapshot of an item; nil if its reads need the shard.
    ///
    /// They do if the item may not be copied, or if a client watches the reads.
    public mutating func snapshot(
        _ key: RawSpan, _ hash: KeyHash, at now: Moment, _ budget: SnapshotBudget,
        lease: (session: UInt64, owner: Int32) = (0, 0)
    ) -> ItemSnapshot? {
        guard !watching.contains(.fetchers), let item = store.find(key, hash, now),
            mayCopy(item, hash),
            let snapshot = store.snapshot(of: item, hash: hash, budget)
        else { return nil }
        let attributes = item.attributes
        var about = RegionCopy(hash, session: lease.session, cell: Int(lease.owner))
        about.flags = attributes.flags
        about.cas = attributes.cas
        about.hasBinaryKey = attributes.state.contains(.binaryKey)
        let end = copyLifetime(of: attributes, hash, at: Instant(nanoseconds: 0)) ?? .max
        return ItemSnapshot(
            snapshot, about, version: attributes.version, end: Instant(nanoseconds: end))
    }

    /// Returns a snapshot of this node's copy of another node's key; nil if it has no valid one.
    public mutating func snapshotOfCopy(
        _ key: RawSpan, _ hash: KeyHash, under leases: LeaseCells, at now: ClockReading,
        _ budget: SnapshotBudget
    ) -> ItemSnapshot? {
        guard let lease = remoteCopies.find(key, hash),
            leases.covers(lease.owner, lease.session, at: now.instant)
        else { return nil }
        return snapshot(key, hash, at: Moment(now, notBefore: .lowest), budget, lease: lease)
    }
}
