// Pieces of replies that several meta commands share.
import MemcacheProtocol
import Primitives
import Storage

/// Encodes the flags of meta replies.
enum MetaReply {
    /// Appends a space, `letter` and `number`.
    @inline(__always)
    static func append(_ letter: Unicode.Scalar, _ number: UInt64, to output: inout ByteWriter) {
        output.reserve(22)
        output.appendReserved(UInt8(ascii: " "))
        output.appendReserved(UInt8(ascii: letter))
        output.appendReserved(decimal: number)
    }

    /// Appends the opaque token (`O`) or the key (`k`), which a reply echoes whether or not the
    /// command succeeded.
    @inline(__always)
    static func appendEcho(
        _ letter: UInt8, _ argument: Range<Int>, _ line: RawSpan, _ key: RawSpan,
        _ command: Command,
        to output: inout ByteWriter
    ) {
        if letter == UInt8(ascii: "O") {
            appendOpaque(argument, line, to: &output)
        } else if letter == UInt8(ascii: "k") {
            appendKey(key, inBase64: command.meta.keyIsBase64, to: &output)
        }
    }

    /// Appends the opaque token unchanged.
    static func appendOpaque(_ argument: Range<Int>, _ line: RawSpan, to output: inout ByteWriter) {
        output.append(UInt8(ascii: " "))
        output.append(UInt8(ascii: "O"))
        output.append(line.extracting(argument))
    }

    /// Returns true if `mg` and `me` return the item's key in base64.
    ///
    /// As in memcached, a key is returned in base64 if it was stored that way. A key requested in
    /// base64 is also returned that way if it contains a space or a line break, which would corrupt
    /// the reply.
    static func sendsBase64(_ key: RawSpan, _ state: ItemState, _ command: Command) -> Bool {
        if state.contains(.binaryKey) { return true }
        guard command.meta.keyIsBase64 else { return false }
        for offset in 0..<key.byteCount {
            switch key.byte(offset) {
            case UInt8(ascii: " "), UInt8(ascii: "\r"), UInt8(ascii: "\n"): return true
            default: break
            }
        }
        return false
    }

    /// Appends the key, followed by the `b` flag if it is encoded in base64.
    static func appendKey(_ key: RawSpan, inBase64: Bool, to output: inout ByteWriter) {
        output.append(UInt8(ascii: " "))
        output.append(UInt8(ascii: "k"))
        if inBase64 {
            Base64.encode(key, to: &output)
            output.append(" b")
        } else {
            output.append(key)
        }
    }

    /// Appends the time to live, or -1 if the item never expires.
    static func appendSecondsLeft(_ seconds: Int64, to output: inout ByteWriter) {
        if seconds < 0 {
            output.append(" t-1")
        } else {
            append("t", UInt64(seconds), to: &output)
        }
    }

    /// Completes a reply without an item by appending the echoed flags and the line ending.
    static func finish(
        _ command: Command, _ line: RawSpan, _ key: RawSpan, to output: inout ByteWriter
    ) {
        var flags = MetaFlagList(command)
        while let (letter, argument) = flags.next(in: line) {
            appendEcho(letter, argument, line, key, command, to: &output)
        }
        output.append(ReplyText.lineEnd)
    }
}
