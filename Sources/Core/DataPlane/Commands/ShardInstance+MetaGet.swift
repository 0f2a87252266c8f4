// The mg and me commands. A win gives one client the right to fill or refresh an item. That client
// gets the W flag, and all others get Z until the item is written.
import MemcacheProtocol
public import Primitives
import Storage

/// The item that an `mg` returns, which is either an existing item or a new empty placeholder.
private struct MetaGetSubject {
    /// The stored item, or nil if the key is missing and a placeholder is about to be created.
    var item: Item?
    var attributes: ItemAttributes
    var valueCount = 0
    var wasFetched = false
    var secondsSinceAccess: Int64 = 0
    /// True if this request wins the right to fill or refresh the item.
    var wins = false
    /// True if the limit on concurrent fills allows a missing key to be filled now.
    var mayBegin = true
    /// True if `T` set a time to live.
    var touched = false
    /// True if the client asked for the value, but it is empty and another client is filling it.
    var isAwaited = false

    var result: CommandResult {
        CommandResult(.hit, fill: wins ? .won : isAwaited ? .lost : .none, valueCount: valueCount)
    }
}

extension ShardInstance {
    /// Answers a plain `mg` whose only flag is `v`.
    ///
    /// - Returns: A hit or a miss. If the reply must show the item's lease state or wait for
    ///   flash, this appends nothing and returns nil, and the caller must use ``execute``.
    public mutating func retrieveMeta(
        key: RawSpan, hash: KeyHash, at now: Moment, reply: inout ReplyBuffer
    ) -> CommandResult? {
        guard let found = read(key, hash, now) else {
            counters.cmdGet &+= 1
            counters.getMisses &+= 1
            reply.bytes.append("EN\r\n")
            return .miss
        }
        guard found.state.isEmpty, !found.isOnFlash else { return nil }
        if watching.contains(.fetchers) { noteFetch(of: found.item, key, hash, now) }
        counters.cmdGet &+= 1
        counters.getHits &+= 1
        let count = found.value.count
        let copies = count < ReplyBuffer.spliceBytes
        // Reserve space for `VA `, a number, two line endings, and padding for an 8-byte write.
        reply.bytes.reserve(3 + 20 + 2 + 2 + 8 &+ (copies ? count : 0))
        reply.bytes.appendReserved(word: ReplyWord.metaValue, length: 3)
        reply.bytes.appendReserved(decimal: UInt64(count))
        reply.bytes.appendReserved(word: ReplyWord.lineEnd, length: 2)
        if copies {
            reply.bytes.appendReserved(found.value.bytes)
        } else {
            reply.splice(store.pin(found.item), shard: index)
        }
        reply.bytes.appendReserved(word: ReplyWord.lineEnd, length: 2)
        return CommandResult(.hit, valueCount: count)
    }

    mutating func metaGet(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        guard let item = find(key, hash, now) else {
            if command.meta.has("N") { return vivify(command, line, key, hash, now, &reply) }
            metaGetMiss(command, line, key, &reply)
            return .miss
        }
        let before = store.attributes(of: item)
        let ignoresStubs = command.meta.ignoresStubs
        if ignoresStubs && before.state.contains(.stub) {
            metaGetMiss(command, line, key, &reply)
            return .miss
        }
        var subject = MetaGetSubject(item: item, attributes: before)
        subject.valueCount = store.valueCount(of: item)
        if command.meta.has("h") { subject.wasFetched = store.wasFetched(item) }
        if command.meta.has("l") {
            subject.secondsSinceAccess = store.secondsSinceAccess(item, at: now.instant)
        }
        if before.state.contains(.won) && !ignoresStubs {
            clearWinner(&subject, command, hash, now)
        }
        compose(&subject, command, line, key, now, &reply)
        if !command.meta.has("u") { store.noteRead(item, at: now.instant) }
        countHit(subject)
        if subject.wins { noteWin(subject.attributes, command, hash, now) }
        if subject.attributes != before { update(item, key, hash, to: subject.attributes, now) }
        return subject.result
    }

    /// Handles a miss of `mg N` by storing an empty placeholder and granting this client the fill
    /// lease.
    private mutating func vivify(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        noteWrite(at: now)
        var subject = MetaGetSubject(item: nil, attributes: ItemAttributes(version: mint()))
        subject.attributes.clientCAS = command.meta.newCAS
        subject.attributes.state = .stub
        subject.mayBegin = fills.mayBegin(
            hash, notBefore: max(now.notBefore, store.minVersion), at: now.instant)
        if !subject.mayBegin { subject.attributes.state.insert(.won) }
        let start = reply.bytes.count
        compose(&subject, command, line, key, now, &reply)
        // Too many fills are in flight. Store no placeholder, so that a retry can still get the
        // lease.
        guard subject.mayBegin else {
            countHit(subject)
            return subject.result
        }
        if !subject.attributes.expiry.hasPassed(at: now.instant) {
            do {
                let stub = try store.put(
                    key, hash: hash, value: RawSpan(), attributes: subject.attributes,
                    at: now.instant)
                if !command.meta.has("u") { store.noteRead(stub, at: now.instant) }
                noteWin(subject.attributes, command, hash, now)
            } catch {
                // The placeholder could not be stored, so report a miss and grant no fill lease.
                reply.bytes.truncate(to: start)
                metaGetMiss(command, line, key, &reply)
                return .miss
            }
        }
        countHit(subject)
        return subject.result
    }

    /// Clears an item's `won` flag if its fill lease has ended and this client may get a new lease.
    ///
    /// The item gets a new CAS, so a late fill from the previous lease holder is rejected.
    private mutating func clearWinner(
        _ subject: inout MetaGetSubject, _ command: Command, _ hash: KeyHash, _ now: Moment
    ) {
        let state = subject.attributes.state
        let isStub = state.contains(.stub)
        let mayWin =
            isStub ? command.meta.has("N") : state.contains(.stale) || command.meta.has("R")
        guard mayWin, fills.isOver(hash, token: subject.attributes.cas, at: now.instant),
            fills.mayBegin(hash, notBefore: max(now.notBefore, store.minVersion), at: now.instant)
        else { return }
        subject.attributes.version = mint()
        if !subject.attributes.state.contains(.stub) { versions.times.removeAll() }
        subject.attributes.clientCAS = command.meta.newCAS
        subject.attributes.state.subtract(.won)
        subject.wins = isStub
    }

    private mutating func noteWin(
        _ attributes: ItemAttributes, _ command: Command, _ hash: KeyHash, _ now: Moment
    ) {
        fills.grant(
            hash, token: attributes.cas, milliseconds: command.meta.leaseMilliseconds,
            until: attributes.expiry, at: now.instant)
    }

    private mutating func metaGetMiss(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, _ reply: inout ReplyBuffer
    ) {
        counters.cmdGet &+= 1
        counters.getMisses &+= 1
        Self.appendMiss(command, line, key, to: &reply.bytes)
    }

    private static func appendMiss(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, to output: inout ByteWriter
    ) {
        guard !command.meta.isQuiet else { return }
        output.append(ReplyText.metaMiss)
        MetaReply.finish(command, line, key, to: &output)
    }

    private mutating func countHit(_ subject: MetaGetSubject) {
        if subject.touched {
            counters.cmdTouch &+= 1
            counters.touchHits &+= 1
        } else {
            counters.cmdGet &+= 1
            counters.getHits &+= 1
        }
    }

    /// Appends the whole reply and records the request's changes in `subject`.
    private mutating func compose(
        _ subject: inout MetaGetSubject, _ command: Command, _ line: RawSpan, _ key: RawSpan,
        _ now: Moment, _ reply: inout ReplyBuffer
    ) {
        // A client that sends the item's current CAS already has the value.
        let isKnown = command.meta.has("C") && command.meta.compareCAS == subject.attributes.cas
        let sendsValue = command.meta.has("v") && !isKnown
        let start = reply.count
        if sendsValue {
            reply.bytes.append(ReplyText.metaValue)
            reply.bytes.append(decimal: UInt64(subject.valueCount))
        } else {
            reply.bytes.append(ReplyText.metaHeader)
        }
        var flags = MetaFlagList(command)
        while let (letter, argument) = flags.next(in: line) {
            if letter == UInt8(ascii: "O") {
                MetaReply.appendOpaque(argument, line, to: &reply.bytes)
            } else {
                Self.apply(letter, to: &subject, command, key, now, &reply.bytes)
            }
        }
        if !command.meta.ignoresStubs {
            let hadWinner = subject.attributes.state.contains(.won)
            subject.isAwaited = hadWinner && sendsValue && subject.valueCount == 0
            Self.settleWin(&subject, &reply.bytes)
        }
        reply.bytes.append(ReplyText.lineEnd)
        guard sendsValue else { return }
        if let item = subject.item, item.isOnFlash {
            reply.leaveGap(for: item, from: start) { Self.appendMiss(command, line, key, to: &$0) }
        } else if let item = subject.item {
            appendValue(of: item, subject.valueCount, &reply)
        }
        reply.bytes.append(ReplyText.lineEnd)
    }

    private mutating func appendValue(of item: Item, _ count: Int, _ reply: inout ReplyBuffer) {
        if count < ReplyBuffer.spliceBytes {
            reply.bytes.append(store.value(of: item))
        } else {
            reply.splice(store.pin(item), shard: index)
        }
    }

    /// Applies one flag of the request.
    ///
    /// Order matters: `t` shows the new time to live after `T`, and the old one before it.
    private static func apply(
        _ letter: UInt8, to subject: inout MetaGetSubject, _ command: Command, _ key: RawSpan,
        _ now: Moment, _ output: inout ByteWriter
    ) {
        let meta = command.meta
        switch letter {
        case UInt8(ascii: "T"):
            subject.touched = true
            subject.attributes.expiry = Expiry(exptime: meta.exptime, at: now.clocks)
        case UInt8(ascii: "N"):
            guard subject.item == nil else { return }
            subject.attributes.expiry = Expiry(exptime: meta.vivifyExptime, at: now.clocks)
            subject.wins = subject.mayBegin
        case UInt8(ascii: "R"):
            let expiry = subject.attributes.expiry
            if subject.item != nil, !subject.attributes.state.contains(.won), expiry != .never,
                meta.recacheTime != 0, expiry < Expiry(exptime: meta.recacheTime, at: now.clocks)
            {
                subject.wins = true
            }
        case UInt8(ascii: "s"):
            MetaReply.append("s", UInt64(subject.valueCount), to: &output)
        case UInt8(ascii: "t"):
            MetaReply.appendSecondsLeft(
                subject.attributes.expiry.secondsLeft(at: now.instant), to: &output)
        case UInt8(ascii: "c"):
            MetaReply.append("c", subject.attributes.cas, to: &output)
        case UInt8(ascii: "f"):
            MetaReply.append("f", UInt64(subject.attributes.flags), to: &output)
        case UInt8(ascii: "l"):
            MetaReply.append("l", UInt64(max(0, subject.secondsSinceAccess)), to: &output)
        case UInt8(ascii: "h"):
            MetaReply.append("h", subject.wasFetched ? 1 : 0, to: &output)
        case UInt8(ascii: "k"):
            let inBase64 = MetaReply.sendsBase64(key, subject.attributes.state, command)
            MetaReply.appendKey(key, inBase64: inBase64, to: &output)
        default:
            break
        }
    }

    /// Appends the Z, X and W flags in memcached's order, and never both Z and W.
    private static func settleWin(_ subject: inout MetaGetSubject, _ output: inout ByteWriter) {
        let hadWinner = subject.attributes.state.contains(.won)
        if hadWinner { output.append(" Z") }
        if subject.attributes.state.contains(.stale) {
            output.append(" X")
            if !hadWinner { subject.wins = true }
        }
        if subject.wins {
            output.append(" W")
            subject.attributes.state.formUnion(.won)
        }
    }

    /// memcached's per-item overhead in bytes: header, CAS, and the key and value terminators.
    static let memcachedItemOverhead = 48 + 8 + 1 + 2

    /// Answers `me` with a human-readable line that describes the item.
    ///
    /// `exp` is the number of seconds left, or -1 if the item never expires. `cls` and `size` are
    /// the values that memcached would show.
    mutating func metaDebug(
        _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        counters.cmdMeta &+= 1
        guard let item = find(key, hash, now) else {
            reply.bytes.append("EN\r\n")
            return .miss
        }
        let attributes = store.attributes(of: item)
        reply.bytes.append(ReplyText.metaDebug)
        if MetaReply.sendsBase64(key, attributes.state, command) {
            Base64.encode(key, to: &reply.bytes)
        } else {
            reply.bytes.append(key)
        }
        let secondsLeft = attributes.expiry.secondsLeft(at: now.instant)
        reply.bytes.append(secondsLeft < 0 ? " exp=-" : " exp=")
        reply.bytes.append(decimal: secondsLeft.magnitude)
        reply.bytes.append(" la=")
        reply.bytes.append(decimal: UInt64(max(0, store.secondsSinceAccess(item, at: now.instant))))
        reply.bytes.append(" cas=")
        reply.bytes.append(decimal: attributes.cas)
        reply.bytes.append(store.wasFetched(item) ? " fetch=yes" : " fetch=no")
        reply.bytes.append(" cls=1 size=")
        let size = Self.memcachedItemOverhead + key.byteCount + store.valueCount(of: item)
        reply.bytes.append(decimal: UInt64(size + (attributes.flags == 0 ? 0 : 4)))
        reply.bytes.append(ReplyText.lineEnd)
        return CommandResult(.hit, valueCount: store.valueCount(of: item))
    }
}
