// Replies to reads that are answered from shared memory or from a loop's own copy, in the same form
// as from a shard.
public import MemcacheProtocol
public import NearRegion
import Primitives
import Storage

extension RegionCopy {
    /// Appends the hit of a `get` or `gets`, or nothing for a known miss.
    public func append(_ verb: Verb, key: RawSpan, value: CopiedValue, to reply: inout ReplyBuffer)
    {
        guard !isMiss else { return }
        reply.bytes.reserve(key.byteCount &+ ShardInstance.retrievalOverhead)
        reply.bytes.appendValueLine(
            key, flags: flags, count: value.bytes.count, cas: verb == .gets ? cas : nil)
        reply.append(value)
        reply.bytes.reserve(8)
        reply.bytes.appendReserved(word: ReplyWord.lineEnd, length: 2)
    }

    /// Appends the response to a binary read.
    public func append(
        _ head: BinaryHead, key: RawSpan, value: CopiedValue, to reply: inout ReplyBuffer
    ) {
        guard !isMiss else { return head.appendMiss(key: key, to: &reply.bytes) }
        head.appendHit(
            flags: flags, cas: cas, key: key, valueCount: value.bytes.count, to: &reply.bytes)
        reply.append(value)
    }

    /// Appends the reply to a meta get whose ranges refer to `line`.
    ///
    /// - Precondition: `Command.isAnsweredByCopy` is true.
    public func append(
        _ command: Command, line: RawSpan, key: RawSpan, value: CopiedValue,
        to reply: inout ReplyBuffer
    ) {
        guard !isMiss else {
            guard !command.meta.isQuiet else { return }
            reply.bytes.append(ReplyText.metaMiss)
            return MetaReply.finish(command, line, key, to: &reply.bytes)
        }
        let isKnown = command.meta.has("C") && command.meta.compareCAS == cas
        let sendsValue = command.meta.has("v") && !isKnown
        let count = UInt64(value.bytes.count)
        reply.bytes.append(sendsValue ? ReplyText.metaValue : ReplyText.metaHeader)
        if sendsValue { reply.bytes.append(decimal: count) }
        var letters = MetaFlagList(command)
        while let (letter, argument) = letters.next(in: line) {
            switch letter {
            case UInt8(ascii: "O"): MetaReply.appendOpaque(argument, line, to: &reply.bytes)
            case UInt8(ascii: "s"): MetaReply.append("s", count, to: &reply.bytes)
            case UInt8(ascii: "c"): MetaReply.append("c", cas, to: &reply.bytes)
            case UInt8(ascii: "f"): MetaReply.append("f", UInt64(flags), to: &reply.bytes)
            case UInt8(ascii: "k"):
                let inBase64 = MetaReply.sendsBase64(key, hasBinaryKey ? .binaryKey : [], command)
                MetaReply.appendKey(key, inBase64: inBase64, to: &reply.bytes)
            default: break
            }
        }
        reply.bytes.append(ReplyText.lineEnd)
        guard sendsValue else { return }
        reply.append(value)
        reply.bytes.append(ReplyText.lineEnd)
    }
}
