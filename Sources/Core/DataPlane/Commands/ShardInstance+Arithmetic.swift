// The arithmetic commands: incr, decr and ma.
import MemcacheProtocol
import Primitives
import Storage

/// The result of adding to a number, before anything is stored.
enum DeltaOutcome {
    case sum(NumberWrite)
    case notFound, notNumeric, otherCAS
}

/// The result of an increment or decrement, ready to be stored.
struct NumberWrite {
    var number: UInt64
    /// The size of the value to write; a number that loses digits is padded to its old width.
    var width: Int
    /// True if the updated item should still be marked as fetched.
    var staysFetched = false
    var attributes: ItemAttributes
}

extension ShardInstance {
    mutating func count(
        _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        let increments = command.verb == .incr
        let answer: StaticString
        let result: CommandResult
        switch add(command.number, increments, compareCAS: 0, isMeta: false, key, hash, now) {
        case .sum(let sum):
            if write(sum, key, hash, now) {
                if !command.noreply { reply.bytes.append(decimal: sum.number) }
                answer = ReplyText.lineEnd
                result = CommandResult(.stored, valueCount: sum.width)
            } else {
                answer = ReplyText.outOfMemory
                result = CommandResult(.refused)
            }
        case .notNumeric:
            answer = ReplyText.nonNumeric
            result = CommandResult(.refused)
        case .notFound, .otherCAS:
            countMiss(increments)
            answer = ReplyText.notFound
            result = .miss
        }
        if !command.noreply { reply.bytes.append(answer) }
        return result
    }

    mutating func metaArithmetic(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        let meta = command.meta
        // The parser only accepts the modes I, + (the default), D and -.
        let increments = meta.mode != UInt8(ascii: "D") && meta.mode != UInt8(ascii: "-")
        switch add(
            meta.delta, increments, compareCAS: meta.compareCAS, isMeta: !meta.ignoresStubs, key,
            hash, now)
        {
        case .sum(var sum):
            sum.attributes.clientCAS = meta.newCAS
            return answer(&sum, created: false, command, line, key, hash, now, &reply)
        case .notFound where meta.has("N"):
            var sum = newNumber(command)
            return answer(&sum, created: true, command, line, key, hash, now, &reply)
        case .notFound:
            countMiss(increments)
            reply.bytes.append(ReplyText.metaNotFound)
            MetaReply.finish(command, line, key, to: &reply.bytes)
            return .miss
        case .otherCAS:
            reply.bytes.append(ReplyText.metaExists)
            MetaReply.finish(command, line, key, to: &reply.bytes)
            return CommandResult(.exists)
        case .notNumeric:
            reply.bytes.append(ReplyText.nonNumeric)
            return CommandResult(.refused)
        }
    }

    /// Returns the number to create on a miss (`N`), with the initial value given by `J`.
    mutating func newNumber(_ command: Command) -> NumberWrite {
        var attributes = ItemAttributes(version: mint())
        attributes.clientCAS = command.meta.newCAS
        let number = command.meta.initialValue
        return NumberWrite(
            number: number, width: StoredNumber.digits(of: number), attributes: attributes)
    }

    mutating func countMiss(_ increments: Bool) {
        if increments {
            counters.incrMisses &+= 1
        } else {
            counters.decrMisses &+= 1
        }
    }

    /// Reads the number of `key` and adds to it, without storing anything.
    mutating func add(
        _ delta: UInt64, _ increments: Bool, compareCAS: UInt64, isMeta: Bool, _ key: RawSpan,
        _ hash: KeyHash, _ now: Moment
    ) -> DeltaOutcome {
        guard let item = find(key, hash, now) else { return .notFound }
        var attributes = store.attributes(of: item)
        if attributes.state.contains(.stub) && !isMeta { return .notFound }
        let width = store.valueCount(of: item)
        guard width > 0, !Self.isChunked(key.byteCount, width, attributes) else {
            return .notNumeric
        }
        guard compareCAS == 0 || compareCAS == attributes.cas else { return .otherCAS }
        // Numbers never go to flash.
        guard !item.isOnFlash, let number = StoredNumber.read(store.value(of: item)) else {
            return .notNumeric
        }
        let sum: UInt64
        if increments {
            counters.incrHits &+= 1
            sum = number &+ delta
        } else {
            counters.decrHits &+= 1
            sum = number < delta ? 0 : number - delta
        }
        attributes.version = mint()
        attributes.clientCAS = 0
        let digits = StoredNumber.digits(of: sum)
        // If the result is longer than the old value, it counts as a new item, so clear its state
        // flags.
        let stays = digits <= width
        if !stays { attributes.state = [] }
        return .sum(
            NumberWrite(
                number: sum, width: max(width, digits),
                staysFetched: stays && store.wasFetched(item),
                attributes: attributes))
    }

    /// Returns true if memcached would split the item into chunks.
    ///
    /// memcached reports the value of such an item as non-numeric without reading it.
    private static func isChunked(_ keyCount: Int, _ width: Int, _ attributes: ItemAttributes)
        -> Bool
    {
        // 59 bytes cover memcached's header, CAS and terminators. Its largest chunk is half a page.
        width + keyCount + 59 + (attributes.flags == 0 ? 0 : 4) > 512 << 10
    }

    /// The largest scratch buffer that is kept for reuse, because longer values are rare.
    private static let keptScratchBytes = 4 << 10

    /// Stores a number, or returns false and keeps the old value if there is no memory.
    mutating func write(
        _ sum: NumberWrite, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Bool {
        if sum.attributes.expiry.hasPassed(at: now.instant) {
            expiredWrites.insert(hash)
            drop(key, hash, now)
            return true
        }
        StoredNumber.write(sum.number, width: sum.width, to: &scratch)
        defer { if sum.width > Self.keptScratchBytes { scratch = ByteWriter(capacity: 64) } }
        let digits = scratch.unsafeBytes
        do {
            let item = try store.put(
                key, hash: hash, value: digits.bytes, attributes: sum.attributes, at: now.instant)
            store.noteUse(item)
            if sum.staysFetched { store.noteRead(item, at: now.instant) }
            return true
        } catch {
            return false
        }
    }

    /// Builds the reply to a successful `ma`, applies its time to live, and stores the number.
    private mutating func answer(
        _ sum: inout NumberWrite, created: Bool, _ command: Command, _ line: RawSpan,
        _ key: RawSpan, _ hash: KeyHash, _ now: Moment, _ reply: inout ReplyBuffer
    ) -> CommandResult {
        let meta = command.meta
        let start = reply.bytes.count
        if meta.has("v") {
            reply.bytes.append(ReplyText.metaValue)
            reply.bytes.append(decimal: UInt64(StoredNumber.digits(of: sum.number)))
        } else {
            reply.bytes.append(ReplyText.metaHeader)
        }
        var flags = MetaFlagList(command)
        while let (letter, argument) = flags.next(in: line) {
            switch letter {
            case UInt8(ascii: "c"):
                MetaReply.append("c", sum.attributes.cas, to: &reply.bytes)
            case UInt8(ascii: "t"):
                MetaReply.appendSecondsLeft(
                    sum.attributes.expiry.secondsLeft(at: now.instant), to: &reply.bytes)
            case UInt8(ascii: "T"):
                sum.attributes.expiry = Expiry(exptime: meta.exptime, at: now.clocks)
            case UInt8(ascii: "N"):
                if created {
                    sum.attributes.expiry = Expiry(exptime: meta.vivifyExptime, at: now.clocks)
                }
            default:
                MetaReply.appendEcho(letter, argument, line, key, command, to: &reply.bytes)
            }
        }
        reply.bytes.append(ReplyText.lineEnd)
        if meta.has("v") {
            reply.bytes.append(decimal: sum.number)
            reply.bytes.append(ReplyText.lineEnd)
        }
        if !write(sum, key, hash, now) {
            reply.bytes.truncate(to: start)
            reply.bytes.append(ReplyText.outOfMemory)
            return CommandResult(.refused)
        }
        if created && watching.contains(.mutations) { noteCreation(sum, key) }
        if meta.isQuiet { reply.bytes.truncate(to: start) }
        return CommandResult(.stored, valueCount: sum.width)
    }

    mutating func noteCreation(_ sum: NumberWrite, _ key: RawSpan) {
        events.record(.stored(status: "stored", command: "add"), key: key, size: sum.width)
    }
}
