// The md command, which deletes an item, marks it stale, or empties it.
import MemcacheProtocol
import Primitives
import Storage

extension ShardInstance {
    mutating func metaDelete(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        let meta = command.meta
        guard let item = findToDelete(command, key, hash, now) else {
            Self.answer(ReplyText.metaNotFound, command, line, key, &reply)
            // A miss would remove the hidden item, which other addresses still serve.
            return sparesHiddenItem(meta, key, hash, now) ? CommandResult(.exists) : .miss
        }
        let old = store.attributes(of: item)
        guard !meta.has("C") || meta.compareCAS == old.cas, !isSpared(old, by: meta, now) else {
            counters.deleteMisses &+= 1
            Self.answer(ReplyText.metaExists, command, line, key, &reply)
            return CommandResult(.exists)
        }
        if meta.has("x") {
            guard empty(command, old, key, hash, now) else {
                reply.bytes.append(ReplyText.outOfMemory)
                return CommandResult(.refused)
            }
        } else if meta.has("I") {
            invalidate(item, old, command, key, hash, now)
        } else {
            noteDeletion(of: item, key, by: "md")
            store.remove(item)
        }
        if !meta.has("I") { counters.deleteHits &+= 1 }
        if !meta.isQuiet { Self.answer(ReplyText.metaHeader, command, line, key, &reply) }
        return CommandResult(.hit)
    }

    /// Returns true if an owed delete exempts an item that is hidden from its address.
    private mutating func sparesHiddenItem(
        _ meta: MetaArguments, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Bool {
        guard now.writtenSince > 0,
            let item = store.find(key, hash, Moment(now.clocks, notBefore: now.notBefore))
        else { return false }
        return isSpared(store.attributes(of: item), by: meta, now)
    }

    /// Returns true if the flags of an owed delete exempt an item.
    private mutating func isSpared(_ item: ItemAttributes, by meta: MetaArguments, _ now: Moment)
        -> Bool
    {
        if let exptime = meta.sparedExptime, item.expiry <= Expiry(exptime: exptime, at: now.clocks)
        {
            return true
        }
        guard let age = meta.sparedAge,
            let latest = versions.times.latestVersion(before: now.instant - Interval(age))
        else { return false }
        // A newer item can be an older one that was appended to or incremented, unless none is
        // valid.
        let start = Version(epoch: now.notBefore.epoch, counter: now.notBefore.epoch)
        return item.version > latest && (!meta.isAwaited || latest <= start)
    }

    /// Returns the item to delete, or counts a miss and returns nil.
    ///
    /// The placeholder (stub) of a key being filled is removed even if the command treats it as a
    /// miss.
    mutating func findToDelete(
        _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Item? {
        if let item = find(key, hash, now) {
            guard command.meta.ignoresStubs, store.attributes(of: item).state.contains(.stub) else {
                return item
            }
            store.remove(item)
        }
        counters.deleteMisses &+= 1
        return nil
    }

    private static func answer(
        _ code: StaticString, _ command: Command, _ line: RawSpan, _ key: RawSpan,
        _ reply: inout ReplyBuffer
    ) {
        reply.bytes.append(code)
        MetaReply.finish(command, line, key, to: &reply.bytes)
    }

    /// Marks the item stale (`I`), so that the next `mg` wins the right to refresh it.
    ///
    /// The CAS changes, so a refresh that is already in progress is rejected.
    private mutating func invalidate(
        _ item: Item, _ old: ItemAttributes, _ command: Command, _ key: RawSpan, _ hash: KeyHash,
        _ now: Moment
    ) {
        var attributes = old
        attributes.version = mint()
        versions.times.removeAll()
        attributes.clientCAS = command.meta.newCAS
        attributes.state.formUnion(.stale)
        attributes.state.subtract(.won)
        if command.meta.has("T") {
            attributes.expiry = Expiry(exptime: command.meta.exptime, at: now.clocks)
        }
        update(item, key, hash, to: attributes, now)
    }

    /// Handles `x` by clearing the item's value and flags and applying the time to live from `T`.
    ///
    /// The version increases, as for every change, but the CAS stays the same unless `I` or `E` is
    /// given.
    private mutating func empty(
        _ command: Command, _ old: ItemAttributes, _ key: RawSpan, _ hash: KeyHash,
        _ now: Moment
    ) -> Bool {
        let meta = command.meta
        var attributes = ItemAttributes(version: mint())
        attributes.flags = command.clientFlags
        attributes.expiry = Expiry(exptime: meta.exptime, at: now.clocks)
        if meta.has("I") { attributes.state = .stale }
        attributes.clientCAS = meta.has("E") ? meta.newCAS : meta.has("I") ? 0 : old.cas
        guard !attributes.expiry.hasPassed(at: now.instant) else {
            expiredWrites.insert(hash)
            drop(key, hash, now)
            return true
        }
        do {
            try store.put(
                key, hash: hash, value: RawSpan(), attributes: attributes, at: now.instant)
            return true
        } catch {
            return false
        }
    }
}
