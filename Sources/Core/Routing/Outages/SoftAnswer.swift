// The replies that stand in for errors while a key has no owner.
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// The replies that a write gets if its key's owner does not execute it or does not answer.
///
/// An early reply is for a write that no node has executed, and never acknowledges it. A late reply
/// is for a write that was sent and not answered, or a delete that found no owner. It may be given
/// only after an owner has deleted the key: a late `STORED` means stored and then evicted.
struct SoftAnswer: Equatable, Sendable {
    /// The decoded key.
    let key: [UInt8]
    /// The early reply, or nil for a delete, which waits for an owner.
    ///
    /// `NOT_FOUND` would acknowledge a delete while the previous owner may still serve the value.
    private(set) var early: [UInt8]?
    /// The late reply, or nil if the outcome stays unknown.
    private(set) var late: [UInt8]?
    /// The items that the write would have changed, which its owed delete removes.
    private(set) var target = OwedDeletes.Target.any

    /// True for an `add`, which replaces no value and so must never cause a deletion.
    var isAdd: Bool { target == .nothing }

    /// Returns false for plain reads and for Kiln's extensions, which always get errors.
    static func applies(to command: borrowing Command) -> Bool {
        switch command.verb {
        case .set, .add, .replace, .append, .prepend, .cas, .incr, .decr, .touch, .delete, .gat,
            .gats, .metaDelete, .metaArithmetic:
            return true
        case .metaSet: return !command.meta.has("G")
        case .metaGet:
            let meta = command.meta
            return meta.has("T") && !meta.has("N") && !meta.has("R") && !meta.has("E")
        default: return false
        }
    }

    /// Creates the replies to a command, or returns nil if it gets no soft answer.
    ///
    /// - Parameters:
    ///   - text: The command, of which only the first line is needed.
    ///   - failure: The way in which the command would otherwise fail.
    ///   - parser: The parser for commands between nodes.
    init?(_ text: UnsafeRawBufferPointer, _ failure: ForwardFailure, _ parser: RequestParser) {
        guard failure.mayBeSoft else { return nil }
        let line = Array(text.firstLine)
        var command = Command(verb: .version, lineCount: 0)
        guard parser.parse(line.span.bytes, from: 0, into: &command) == .complete,
            Self.applies(to: command), let key = parser.key(of: line)
        else { return nil }
        self.key = key
        target = Self.target(of: command)
        switch command.verb {
        // The client of an oversized value gets an error anyway, so it need not wait.
        case _ where failure == .silent: early = []
        case .metaGet, .metaSet, .metaDelete, .metaArithmetic: answerMeta(command, line)
        default: answerClassic(command)
        }
    }

    private static func target(of command: Command) -> OwedDeletes.Target {
        let meta = command.meta
        switch command.verb {
        case _ where command.isAdd: return .nothing
        case .cas: return .cas(command.number)
        case .touch, .gat, .gats: return .outliving(exptime: command.exptime)
        case .metaGet: return .outliving(exptime: meta.exptime)
        // With `I`, a value is stored even if its CAS is outdated.
        case .metaSet where meta.has("I"): return .any
        default: return meta.compareCAS == 0 ? .any : .cas(meta.compareCAS)
        }
    }

    private mutating func answerClassic(_ command: Command) {
        func reply(_ word: String) -> [UInt8] { command.noreply ? [] : Array("\(word)\r\n".utf8) }
        switch command.verb {
        case .set: (early, late) = (reply("NOT_STORED"), reply("STORED"))
        case .add: (early, late) = (reply("NOT_STORED"), reply("NOT_STORED"))
        case .replace, .append, .prepend: early = reply("NOT_STORED")
        case .delete: late = reply("NOT_FOUND")
        case .gat, .gats: (early, late) = (reply("END"), reply("END"))
        default: early = reply("NOT_FOUND")
        }
    }

    private mutating func answerMeta(_ command: Command, _ line: [UInt8]) {
        let meta = command.meta
        func reply(_ code: String, cas: UInt64 = 0) -> [UInt8] {
            Self.metaReply(code, cas: cas, to: command, line)
        }
        switch command.verb {
        case .metaGet:
            early = meta.isQuiet ? [] : reply("EN")
            late = early
        case .metaDelete: late = command.deletesAtOnce ? reply("NF") : nil
        case .metaArithmetic: early = reply(meta.has("N") ? "NS" : "NF")
        case _ where meta.has("C"): early = reply("NF")
        case _ where meta.mode == UInt8(ascii: "E"):
            early = reply("NS")
            late = reply("NS")
        default:
            early = reply("NS")
            guard meta.mode == 0 || meta.mode == UInt8(ascii: "S") else { return }
            // No item has version 1. A CAS of 0 would make a binary client's next write
            // unconditional.
            late = meta.isQuiet ? [] : reply("HD", cas: meta.has("E") ? meta.newCAS : 1)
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

extension ForwardFailure {
    /// True for the failures of writes, which a soft answer may replace.
    var mayBeSoft: Bool { self == .error || self == .close || self == .silent }
}

extension UnsafeRawBufferPointer {
    /// The bytes up to and including the first line feed, or all bytes if there is none.
    var firstLine: UnsafeRawBufferPointer {
        let end = firstIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? count
        return UnsafeRawBufferPointer(rebasing: self[..<end])
    }
}
