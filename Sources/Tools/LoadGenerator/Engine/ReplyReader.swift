// Parses just enough of each reply to find its end and to count hits and misses.
import CIntrinsics
import MemcacheProtocol

/// The form of a command's reply.
enum ReplyForm: UInt8 {
    /// `VALUE` blocks and `END`.
    case text
    /// The reply to one meta get: `VA`, `HD` or `EN`.
    case meta
    /// Any number of `VA` lines and a final `MN`, for quiet gets followed by a no-op.
    case metaBatch
    /// The reply to a successful write: `STORED` or `HD`.
    case stored
    /// The reply to a deletion: `DELETED`, `NOT_FOUND`, `HD` or `NF`.
    case deleted
    /// One response of the binary protocol.
    case binary
    /// Any number of binary responses, ending with the response to a no-op.
    case binaryBatch
}

/// Finds the ends of replies in a stream that may be split at any byte, skipping the values.
struct ReplyReader {
    /// The result of one command.
    enum Outcome: Equatable {
        /// The command was answered with this many hits; writes have no hits.
        case answered(hits: Int)
        /// The server sent this error line.
        case failed(String)
        /// The server sent an invalid reply.
        case garbage(String)
    }

    /// The maximum length of a reply line, well above the 300 bytes that a `VALUE` line can need.
    static let lineLimit = 2_048

    private var hits = 0
    /// The number of bytes left to skip in the current value, including its line ending.
    private var skipped = 0
    /// True if the value being skipped is the last part of its reply.
    private var endsAfterValue = false
    /// The bytes received so far of an incomplete line or binary header.
    private var fragment: [UInt8] = []
    /// The status code of a binary error response, kept while its message is skipped.
    private var status: UInt16 = 0

    /// Reads up to the end of one reply.
    ///
    /// - Parameters:
    ///   - bytes: The bytes received.
    ///   - position: The offset at which to continue; moved to the end of what was read.
    ///   - form: The expected form.
    /// - Returns: The result; nil if the reply is incomplete.
    @inline(__always)
    mutating func next(
        in bytes: UnsafeRawBufferPointer, at position: inout Int, form: ReplyForm
    ) -> Outcome? {
        guard let base = bytes.baseAddress else { return nil }
        if form == .binary || form == .binaryBatch {
            return nextResponse(in: bytes, at: &position, isBatch: form == .binaryBatch)
        }
        while position < bytes.count {
            if skipped > 0 {
                guard skip(in: bytes, &position) else { return nil }
                if endsAfterValue { return finish() }
                continue
            }
            let rest = bytes.count - position
            guard let end = kiln_find_byte(base + position, 10, UInt(rest)) else {
                return keep(bytes[position...], &position)
            }
            let count = end - UnsafeRawPointer(base + position) + 1
            let start = position
            position += count
            let outcome: Outcome?
            if fragment.isEmpty {
                outcome = line(UnsafeRawBufferPointer(start: base + start, count: count), form)
            } else {
                outcome = joined(UnsafeRawBufferPointer(start: base + start, count: count), form)
            }
            if let outcome { return outcome }
        }
        return nil
    }

    /// Resets all state, for a new connection.
    mutating func reset() {
        self = ReplyReader()
    }

    /// Skips a value; returns false if it is incomplete.
    @inline(__always)
    private mutating func skip(in bytes: UnsafeRawBufferPointer, _ position: inout Int) -> Bool {
        let step = min(skipped, bytes.count - position)
        skipped -= step
        position += step
        return skipped == 0
    }

    private mutating func finish() -> Outcome {
        let found = hits
        hits = 0
        endsAfterValue = false
        guard status == 0 else {
            defer { status = 0 }
            return .failed("binary status 0x" + String(status, radix: 16))
        }
        return .answered(hits: found)
    }

    /// Reads up to the end of one binary protocol reply, or returns nil if it is incomplete.
    private mutating func nextResponse(
        in bytes: UnsafeRawBufferPointer, at position: inout Int, isBatch: Bool
    ) -> Outcome? {
        while position < bytes.count {
            if skipped > 0 {
                guard skip(in: bytes, &position) else { return nil }
                if endsAfterValue { return finish() }
                continue
            }
            let missing = BinaryHeader.byteCount - fragment.count
            let part = bytes[position...].prefix(missing)
            position += part.count
            let header: BinaryHeader?
            if part.count == BinaryHeader.byteCount {
                header = UnsafeRawBufferPointer(rebasing: part).baseAddress.map {
                    BinaryHeader(at: $0)
                }
            } else {
                fragment += part
                guard fragment.count == BinaryHeader.byteCount else { return nil }
                header = fragment.withUnsafeBytes { $0.baseAddress.map { BinaryHeader(at: $0) } }
                fragment = []
            }
            guard let header, header.magic == BinaryHeader.responseMagic else {
                return .garbage("a response that does not begin with 0x81")
            }
            let isEnd = !isBatch || header.code == BinaryOpcode.noop.rawValue
            switch header.status {
            case BinaryStatus.success.rawValue: if header.extrasCount > 0 { hits += 1 }
            case BinaryStatus.notFound.rawValue: break
            default: status = header.status
            }
            skipped = Int(header.bodyCount)
            endsAfterValue = isEnd
            if skipped == 0 && isEnd { return finish() }
        }
        return nil
    }

    @inline(never)
    private mutating func keep(
        _ rest: Slice<UnsafeRawBufferPointer>, _ position: inout Int
    ) -> Outcome? {
        position += rest.count
        fragment += rest
        return fragment.count > Self.lineLimit ? .garbage(Self.text(fragment)) : nil
    }

    @inline(never)
    private mutating func joined(_ end: UnsafeRawBufferPointer, _ form: ReplyForm) -> Outcome? {
        fragment += end
        let whole = fragment
        fragment = []
        guard whole.count <= Self.lineLimit else { return .garbage(Self.text(whole)) }
        return whole.withUnsafeBytes { line($0, form) }
    }

    /// Parses one reply line, including its line ending, and returns nil if the reply has more to
    /// come.
    @inline(__always)
    private mutating func line(_ line: UnsafeRawBufferPointer, _ form: ReplyForm) -> Outcome? {
        guard line.count >= 4 else { return .garbage(Self.text(line)) }
        let word = UInt32(littleEndian: line.loadUnaligned(as: UInt32.self))
        switch form {
        case .text:
            if word == Word.value { return begin(line, size: Self.lastNumber(line), ends: false) }
            if word & 0xFF_FFFF == Word.end { return finish() }
        case .meta:
            if word & 0xFF_FFFF == Word.metaValue {
                return begin(line, size: Self.secondNumber(line), ends: true)
            }
            if word & 0xFFFF == Word.found {
                hits = 1
                return finish()
            }
            if word == Word.metaMiss { return finish() }
        case .metaBatch:
            if word & 0xFF_FFFF == Word.metaValue {
                return begin(line, size: Self.secondNumber(line), ends: false)
            }
            if word & 0xFFFF == Word.noOp { return finish() }
        case .stored:
            if word == Word.stored || word & 0xFFFF == Word.found { return finish() }
        case .deleted:
            if word == Word.deleted || word & 0xFFFF == Word.found { return finish() }
            if word & 0xFFFF == Word.metaNotFound || line.starts(with: "NOT_FOUND".utf8) {
                return finish()
            }
        // Binary responses have no lines.
        case .binary, .binaryBatch: break
        }
        return failure(line)
    }

    @inline(__always)
    private mutating func begin(
        _ line: UnsafeRawBufferPointer, size: Int?, ends: Bool
    ) -> Outcome? {
        guard let size else { return .garbage(Self.text(line)) }
        hits += 1
        skipped = size + 2
        endsAfterValue = ends
        return nil
    }

    /// Returns the number at the end of the line, as in `VALUE key flags bytes`; nil if there is
    /// none.
    @inline(__always)
    private static func lastNumber(_ line: UnsafeRawBufferPointer) -> Int? {
        var index = line.count - 2
        if line[index] != 13 { index += 1 }
        index -= 1
        var value = 0
        var scale = 1
        var digits = 0
        while index >= 0 {
            let digit = Int(line[index]) - 48
            guard (0...9).contains(digit) else { break }
            digits += 1
            guard digits <= 9 else { return nil }
            value += digit * scale
            scale *= 10
            index -= 1
        }
        return digits > 0 && index >= 0 && line[index] == 32 ? value : nil
    }

    /// Returns the number after `VA `; nil if there is none.
    @inline(__always)
    private static func secondNumber(_ line: UnsafeRawBufferPointer) -> Int? {
        var value = 0
        var index = 3
        while index < line.count {
            let digit = Int(line[index]) - 48
            guard (0...9).contains(digit) else { break }
            value = value * 10 + digit
            index += 1
            guard index <= 12 else { return nil }
        }
        return index > 3 ? value : nil
    }

    /// Classifies an unexpected line as either a memcached error reply or a protocol violation.
    @inline(never)
    private mutating func failure(_ line: UnsafeRawBufferPointer) -> Outcome {
        hits = 0
        let text = Self.text(line)
        let isError =
            text == "ERROR" || text.hasPrefix("ERROR ") || text.hasPrefix("CLIENT_ERROR")
            || text.hasPrefix("SERVER_ERROR") || text == "NOT_STORED" || text.hasPrefix("NS")
        return isError ? .failed(text) : .garbage(text)
    }

    private static func text(_ bytes: some Sequence<UInt8>) -> String {
        let text = String(decoding: Array(bytes.prefix(200)), as: UTF8.self)
        return String(text.prefix { $0 != "\r" && $0 != "\n" && $0 != "\r\n" })
    }

    /// The first bytes of reply lines, as little-endian integers.
    private enum Word {
        static let value: UInt32 = 0x554C_4156  // "VALU"
        static let end: UInt32 = 0x44_4E45  // "END"
        static let metaValue: UInt32 = 0x20_4156  // "VA "
        static let found: UInt32 = 0x4448  // "HD"
        static let metaMiss: UInt32 = 0x0A0D_4E45  // "EN\r\n"
        static let noOp: UInt32 = 0x4E4D  // "MN"
        static let stored: UInt32 = 0x524F_5453  // "STOR"
        static let deleted: UInt32 = 0x454C_4544  // "DELE"
        static let metaNotFound: UInt32 = 0x464E  // "NF"
    }
}
