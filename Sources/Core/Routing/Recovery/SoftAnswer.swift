// The replies that are true although no owner has answered the command.
internal import MemcacheProtocol
internal import Primitives

/// The replies that a command can get without its owner's answer.
struct SoftAnswer: Equatable, Sendable {
    /// The reply for ``Recovery/Step/answer``, which acknowledges nothing.
    ///
    /// A delete has none, because `NOT_FOUND` would acknowledge it while the previous owner may
    /// still serve the value.
    private(set) var early: [UInt8]?
    /// The reply for ``Recovery/Step/answerLate``; `STORED` means stored and then evicted.
    private(set) var late: [UInt8]?

    /// Creates the replies to the command that was parsed from `line`.
    init(to command: Command, _ line: [UInt8], as kind: RequestKind) {
        let meta = command.meta
        func classic(_ word: String) -> [UInt8] { command.noreply ? [] : Array("\(word)\r\n".utf8) }
        func reply(_ code: String, cas: UInt64 = 0) -> [UInt8] {
            Self.metaReply(code, cas: cas, to: command, line)
        }
        switch (kind, command.verb) {
        case (.set, .metaSet):
            early = reply("NS")
            // No item has version 1. A CAS of 0 would make a binary client's next write
            // unconditional.
            late = meta.isQuiet ? [] : reply("HD", cas: meta.has("E") ? meta.newCAS : 1)
        case (.set, _): (early, late) = (classic("NOT_STORED"), classic("STORED"))
        case (.fill, let verb):
            early = verb == .metaSet ? reply("NS") : classic("NOT_STORED")
            late = early
        case (.delete, let verb): late = verb == .metaDelete ? reply("NF") : classic("NOT_FOUND")
        case (.touchingRead, .metaGet): early = meta.isQuiet ? [] : reply("EN")
        case (.touchingRead, _): early = classic("END")
        default: break
        }
    }

    /// Builds a meta reply without an item, with the flags that the command asked for.
    private static func metaReply(
        _ code: String, cas: UInt64, to command: Command, _ line: [UInt8]
    ) -> [UInt8] {
        var reply = Array(code.utf8)
        var flags = MetaFlagList(command)
        while let (letter, argument) = flags.next(in: line.span.bytes) {
            switch Unicode.Scalar(letter) {
            case "O": reply += Array(" O".utf8) + line[argument]
            case "k":
                reply += Array(" k".utf8) + line[command.key]
                if command.meta.keyIsBase64 { reply += " b".utf8 }
            case "c" where command.verb == .metaSet: reply += " c\(cas)".utf8
            case "s" where command.verb == .metaSet: reply += " s\(command.valueCount)".utf8
            default: break
            }
        }
        return reply + "\r\n".utf8
    }
}
