// The get, gets, gat, gats, touch and delete commands.
public import MemcacheProtocol
public import Primitives
import Storage

extension ShardInstance {
    /// The bytes to reserve for a hit, in addition to its key and value.
    ///
    /// They cover `VALUE `, the flags, size and CAS with their spaces, two line endings, and
    /// padding for an 8-byte write.
    static let retrievalOverhead = 6 + 11 + 11 + 21 + 2 + 2 + 8

    /// Answers one key of `get`, `gets`, `gat` or `gats` with a `VALUE` line and the value, or with
    /// nothing on a miss.
    ///
    /// The caller appends `END` after the last key.
    ///
    /// - Returns: A hit or a miss.
    @discardableResult
    public mutating func retrieve(
        _ verb: Verb, key: RawSpan, hash: KeyHash, exptime: Int64, at now: Moment,
        reply: inout ReplyBuffer
    ) -> CommandResult {
        guard let found = read(key, hash, now) else { return miss(verb, key, hash, now) }
        if watching.contains(.fetchers) { noteFetch(of: found.item, key, hash, now) }
        guard !found.state.contains(.stub) else { return miss(verb, key, hash, now) }
        let showsCAS = verb == .gets || verb == .gats
        appendItem(found, key: key, showsCAS: showsCAS, reply: &reply)
        if verb == .get || verb == .gets {
            counters.cmdGet &+= 1
            counters.getHits &+= 1
        } else {
            counters.cmdTouch &+= 1
            counters.touchHits &+= 1
            let attributes = store.attributes(of: found.item)
            changeExpiry(of: found.item, attributes, exptime, key, hash, now)
            didChange(key, hash, now)
        }
        return CommandResult(.hit, valueCount: found.valueCount)
    }

    /// Appends `VALUE <key> <flags> <bytes> [<cas>]` and the value, each with its line ending.
    @inline(__always)
    private mutating func appendItem(
        _ found: RetrievedItem, key: RawSpan, showsCAS: Bool, reply: inout ReplyBuffer
    ) {
        if found.isOnFlash { return Self.appendGap(found, key, showsCAS: showsCAS, &reply) }
        let count = found.value.count
        let copies = count < ReplyBuffer.spliceBytes
        reply.bytes.reserve(key.byteCount &+ Self.retrievalOverhead &+ (copies ? count : 0))
        reply.bytes.appendValueLine(
            key, flags: found.flags, count: count, cas: showsCAS ? found.item.attributes.cas : nil)
        if copies {
            reply.bytes.appendReserved(found.value.bytes)
        } else {
            reply.splice(store.pin(found.item), shard: index)
        }
        reply.bytes.appendReserved(word: ReplyWord.lineEnd, length: 2)
    }

    @inline(never)
    private static func appendGap(
        _ found: RetrievedItem, _ key: RawSpan, showsCAS: Bool, _ reply: inout ReplyBuffer
    ) {
        let start = reply.count
        reply.bytes.reserve(key.byteCount &+ retrievalOverhead)
        reply.bytes.appendValueLine(
            key, flags: found.flags, count: found.valueCount,
            cas: showsCAS ? found.item.attributes.cas : nil)
        reply.leaveGap(for: found.item, from: start)
        reply.bytes.append(ReplyText.lineEnd)
    }

    @inline(never)
    private mutating func miss(
        _ verb: Verb, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> CommandResult {
        countMiss(verb)
        guard verb == .gat || verb == .gats else { return .miss }
        removeOutdated(key, hash, now)
        didChange(key, hash, now)
        return .miss
    }

    @inline(never)
    mutating func countMiss(_ verb: Verb) {
        if verb == .get || verb == .gets {
            counters.cmdGet &+= 1
            counters.getMisses &+= 1
        } else {
            counters.cmdTouch &+= 1
            counters.touchMisses &+= 1
        }
    }

    mutating func changeExpiry(
        of item: Item, _ attributes: ItemAttributes, _ exptime: Int64, _ key: RawSpan,
        _ hash: KeyHash,
        _ now: Moment
    ) {
        var changed = attributes
        changed.expiry = Expiry(exptime: exptime, at: now.clocks)
        if changed.expiry != attributes.expiry { update(item, key, hash, to: changed, now) }
    }

    mutating func touch(
        _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        counters.cmdTouch &+= 1
        if let item = find(key, hash, now), case let attributes = store.attributes(of: item),
            !attributes.state.contains(.stub)
        {
            counters.touchHits &+= 1
            store.noteRead(item, at: now.instant)
            changeExpiry(of: item, attributes, command.exptime, key, hash, now)
            if !command.noreply { reply.bytes.append(ReplyText.touched) }
            return CommandResult(.hit)
        }
        counters.touchMisses &+= 1
        if !command.noreply { reply.bytes.append(ReplyText.notFound) }
        return .miss
    }

    mutating func delete(
        _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        var deleted = false
        if let item = find(key, hash, now) {
            // The placeholder of a key being filled is removed too, but reported as a miss.
            deleted = !store.attributes(of: item).state.contains(.stub)
            if deleted { noteDeletion(of: item, key, by: "delete") }
            store.remove(item)
        }
        if deleted {
            counters.deleteHits &+= 1
            if !command.noreply { reply.bytes.append(ReplyText.deleted) }
        } else {
            counters.deleteMisses &+= 1
            if !command.noreply { reply.bytes.append(ReplyText.notFound) }
        }
        return CommandResult(isHit: deleted)
    }
}

extension ByteWriter {
    /// Appends `VALUE <key> <flags> <bytes> [<cas>]` and a line ending, for which room is reserved.
    @inline(__always)
    mutating func appendValueLine(
        _ key: RawSpan, flags: UInt32, count: Int, cas: @autoclosure () -> UInt64?
    ) {
        appendReserved(word: ReplyWord.value, length: 6)
        appendReserved(key)
        appendReserved(UInt8(ascii: " "))
        appendReserved(decimal: UInt64(flags))
        appendReserved(UInt8(ascii: " "))
        appendReserved(decimal: UInt64(count))
        if let cas = cas() {
            appendReserved(UInt8(ascii: " "))
            appendReserved(decimal: cas)
        }
        appendReserved(word: ReplyWord.lineEnd, length: 2)
    }
}

/// Short reply fragments packed into little-endian words, for `appendReserved(word:length:)`.
enum ReplyWord {
    /// `VALUE` and a space.
    static let value: UInt64 = 0x20_45_55_4C_41_56
    /// `VA` and a space.
    static let metaValue: UInt64 = 0x20_41_56
    /// `STORED` and CRLF.
    static let stored: UInt64 = 0x0A_0D_44_45_52_4F_54_53
    /// CRLF.
    static let lineEnd: UInt64 = 0x0A_0D
}
