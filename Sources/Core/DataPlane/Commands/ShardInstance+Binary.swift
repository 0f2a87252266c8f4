// Binary protocol commands. They follow the same rules as text commands, but their responses are
// encoded directly, without going through text.
public import MemcacheProtocol
public import Primitives
import Storage

extension ShardInstance {
    /// Executes a binary request on one key and appends its response, if any.
    ///
    /// - Parameters:
    ///   - head: The request fields that the response echoes.
    ///   - command: The request as parsed by ``BinaryRequestParser``.
    ///   - key: The key.
    ///   - hash: The hash of `key`.
    ///   - value: The value, or an empty span if the request has none.
    ///   - now: The time at the start of the event loop iteration, and the key's lowest valid
    ///     version.
    ///   - reply: Receives the response.
    /// - Returns: The outcome of the command.
    public mutating func execute(
        _ head: BinaryHead, _ command: Command, key: RawSpan, hash: KeyHash, value: RawSpan,
        at now: Moment, reply: inout ReplyBuffer
    ) -> CommandResult {
        let result: CommandResult
        switch command.verb {
        case .gets:
            return retrieve(head, key: key, hash: hash, at: now, reply: &reply)
        case .gats, .touch:
            result = touch(head, command, key, hash, now, &reply)
        case .metaSet:
            var rule = StoreRule(meta: command, at: now.clocks)
            if !Command.isText(key) { rule.attributes.state = .binaryKey }
            let stored = store(rule, key, hash, value, now)
            head.append(stored.outcome, cas: stored.cas, to: &reply.bytes)
            result = CommandResult(stored.outcome.kind, valueCount: stored.valueCount)
        case .metaDelete:
            result = delete(head, command, key, hash, now, &reply)
        case .metaArithmetic:
            result = count(head, command, key, hash, now, &reply)
        default: preconditionFailure("\(command.verb) is not a single-key command")
        }
        didRun(command, result, key, hash, now)
        return result
    }

    /// Answers a plain read with the item or a miss.
    public mutating func retrieve(
        _ head: BinaryHead, key: RawSpan, hash: KeyHash, at now: Moment,
        reply: inout ReplyBuffer
    ) -> CommandResult {
        guard let found = find(forBinary: key, hash, now) else {
            countMiss(.gets)
            head.appendMiss(key: key, to: &reply.bytes)
            return .miss
        }
        counters.cmdGet &+= 1
        counters.getHits &+= 1
        append(found, head, key, &reply)
        return CommandResult(.hit, valueCount: found.valueCount)
    }

    /// Looks up an item, treating the empty placeholder (stub) of a key being filled as a miss.
    @inline(__always)
    private mutating func find(
        forBinary key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> RetrievedItem? {
        guard let found = read(key, hash, now) else { return nil }
        if watching.contains(.fetchers) { noteFetch(of: found.item, key, hash, now) }
        return found.state.contains(.stub) ? nil : found
    }

    @inline(__always)
    private mutating func append(
        _ found: RetrievedItem, _ head: BinaryHead, _ key: RawSpan, _ reply: inout ReplyBuffer
    ) {
        let count = found.valueCount
        let start = reply.count
        head.appendHit(
            flags: found.flags, cas: store.attributes(of: found.item).cas, key: key,
            valueCount: count, to: &reply.bytes)
        if found.isOnFlash {
            reply.leaveGap(for: found.item, from: start, endsLine: false) {
                head.appendMiss(key: key, to: &$0)
            }
        } else if count < ReplyBuffer.spliceBytes {
            reply.bytes.append(found.value.bytes)
        } else {
            reply.splice(store.pin(found.item), shard: index)
        }
    }

    /// Sets an item's time to live, and answers with the item or with only its flags.
    private mutating func touch(
        _ head: BinaryHead, _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        guard let found = find(forBinary: key, hash, now) else {
            countMiss(.gats)
            head.appendMiss(key: key, to: &reply.bytes)
            return .miss
        }
        counters.cmdTouch &+= 1
        counters.touchHits &+= 1
        let attributes = store.attributes(of: found.item)
        if command.verb == .gats {
            append(found, head, key, &reply)
        } else {
            head.appendHit(
                flags: found.flags, cas: attributes.cas, key: key, valueCount: 0, to: &reply.bytes)
        }
        changeExpiry(of: found.item, attributes, command.exptime, key, hash, now)
        return CommandResult(.hit, valueCount: found.valueCount)
    }

    private mutating func delete(
        _ head: BinaryHead, _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        guard let item = findToDelete(command, key, hash, now) else {
            head.appendError(.notFound, to: &reply.bytes)
            return .miss
        }
        let cas = store.attributes(of: item).cas
        guard !command.meta.has("C") || command.meta.compareCAS == cas else {
            counters.deleteMisses &+= 1
            head.appendError(.exists, to: &reply.bytes)
            return CommandResult(.exists)
        }
        counters.deleteHits &+= 1
        noteDeletion(of: item, key, by: "delete")
        store.remove(item)
        head.appendSuccess(to: &reply.bytes)
        return CommandResult(.hit)
    }

    private mutating func count(
        _ head: BinaryHead, _ command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment,
        _ reply: inout ReplyBuffer
    ) -> CommandResult {
        let meta = command.meta
        let increments = head.opcode == .increment
        var isNew = false
        var sum: NumberWrite
        switch add(
            meta.delta, increments, compareCAS: meta.compareCAS, isMeta: false, key, hash, now)
        {
        case .sum(let known): sum = known
        case .notFound where meta.has("N"):
            isNew = true
            sum = newNumber(command)
            sum.attributes.expiry = Expiry(exptime: meta.vivifyExptime, at: now.clocks)
        case .notFound:
            countMiss(increments)
            head.appendError(.notFound, to: &reply.bytes)
            return .miss
        case .otherCAS:
            head.appendError(.exists, to: &reply.bytes)
            return CommandResult(.exists)
        case .notNumeric:
            head.appendError(.notNumeric, to: &reply.bytes)
            return CommandResult(.refused)
        }
        guard write(sum, key, hash, now) else {
            head.appendError(.outOfMemory, to: &reply.bytes)
            return CommandResult(.refused)
        }
        if isNew && watching.contains(.mutations) { noteCreation(sum, key) }
        head.append(number: sum.number, cas: sum.attributes.cas, to: &reply.bytes)
        return CommandResult(.stored, valueCount: sum.width)
    }
}

extension BinaryHead {
    /// Appends the response to a storage command.
    fileprivate func append(
        _ outcome: StoreOutcome, cas: UInt64, to writer: inout ByteWriter
    ) {
        switch outcome {
        case .stored: appendSuccess(cas: cas, to: &writer)
        case .notStored: appendError(statusOfNotStored, to: &writer)
        case .exists: appendError(.exists, to: &writer)
        case .notFound: appendError(.notFound, to: &writer)
        case .tooLarge: appendError(.tooLarge, to: &writer)
        case .outOfMemory: appendError(.outOfMemory, to: &writer)
        }
    }
}
