// Replies to reads that a near node answers from shared memory, in the same form as from a shard.
public import MemcacheProtocol
public import NearRegion
public import Primitives
import Storage

extension RegionCopy {
    /// Appends the hit of a `get` or `gets`, or nothing for a known miss.
    public func append(_ verb: Verb, key: RawSpan, value: RawSpan, to output: inout ByteWriter) {
        guard !isMiss else { return }
        output.append("VALUE ")
        output.append(key)
        output.append(UInt8(ascii: " "))
        output.append(decimal: UInt64(flags))
        output.append(UInt8(ascii: " "))
        output.append(decimal: UInt64(value.byteCount))
        if verb == .gets {
            output.append(UInt8(ascii: " "))
            output.append(decimal: cas)
        }
        output.append(ReplyText.lineEnd)
        output.append(value)
        output.append(ReplyText.lineEnd)
    }

    /// Appends the response to a binary read.
    public func append(
        _ head: BinaryHead, key: RawSpan, value: RawSpan, to output: inout ByteWriter
    ) {
        guard !isMiss else { return head.appendMiss(key: key, to: &output) }
        head.appendHit(flags: flags, cas: cas, key: key, valueCount: value.byteCount, to: &output)
        output.append(value)
    }

    /// Appends the reply to a meta get whose ranges refer to `line`.
    ///
    /// - Precondition: `Command.isAnsweredByCopy` is true.
    public func append(
        _ command: Command, line: RawSpan, key: RawSpan, value: RawSpan,
        to output: inout ByteWriter
    ) {
        guard !isMiss else {
            guard !command.meta.isQuiet else { return }
            output.append(ReplyText.metaMiss)
            return MetaReply.finish(command, line, key, to: &output)
        }
        let isKnown = command.meta.has("C") && command.meta.compareCAS == cas
        let sendsValue = command.meta.has("v") && !isKnown
        output.append(sendsValue ? ReplyText.metaValue : ReplyText.metaHeader)
        if sendsValue { output.append(decimal: UInt64(value.byteCount)) }
        var letters = MetaFlagList(command)
        while let (letter, argument) = letters.next(in: line) {
            switch letter {
            case UInt8(ascii: "O"): MetaReply.appendOpaque(argument, line, to: &output)
            case UInt8(ascii: "s"): MetaReply.append("s", UInt64(value.byteCount), to: &output)
            case UInt8(ascii: "c"): MetaReply.append("c", cas, to: &output)
            case UInt8(ascii: "f"): MetaReply.append("f", UInt64(flags), to: &output)
            case UInt8(ascii: "k"):
                let inBase64 = MetaReply.sendsBase64(key, hasBinaryKey ? .binaryKey : [], command)
                MetaReply.appendKey(key, inBase64: inBase64, to: &output)
            default: break
            }
        }
        output.append(ReplyText.lineEnd)
        guard sendsValue else { return }
        output.append(value)
        output.append(ReplyText.lineEnd)
    }
}
