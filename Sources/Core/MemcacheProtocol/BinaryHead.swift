// Builds binary responses from the few request fields that they depend on.
public import Primitives

/// The fields of a binary request that its response depends on.
public struct BinaryHead: Equatable, Sendable {
    /// The opcode as received, even if it is unknown.
    public var code: UInt8
    /// The command in its non-quiet form.
    public var opcode: BinaryOpcode
    /// True for a quiet command, which suppresses a read's miss or a write's success.
    public var isQuiet: Bool
    /// The error status if the request is rejected, and otherwise nil.
    public var refusal: BinaryStatus?
    /// Four bytes that the response echoes.
    public var opaque: UInt32

    /// Creates the response fields for a request with the opcode `code`.
    @inlinable
    public init(code: UInt8, opaque: UInt32 = 0) {
        self.code = code
        self.opaque = opaque
        let sent = BinaryOpcode(rawValue: code)
        opcode = sent?.nonQuiet ?? .noop
        isQuiet = sent.map { $0 != $0.nonQuiet } ?? false
    }

    /// Copies the fields of a Get, GetK, GetQ or GetKQ request (opcodes 0x00, 0x0C, 0x09 and 0x0D).
    @inline(__always)
    init(ofRead header: BinaryHeader) {
        code = header.code
        opaque = header.opaque
        opcode = header.code >= BinaryOpcode.getWithKey.rawValue ? .getWithKey : .get
        isQuiet = header.code & 1 != 0
    }

    /// True if hit and miss responses include the key.
    @inlinable
    public var repeatsKey: Bool { opcode == .getWithKey || opcode == .getAndTouchWithKey }

    /// The status for a write whose condition was not met.
    ///
    /// As in memcached, a failed `add` reports that the item exists, and a failed `replace` reports
    /// that it does not.
    public var statusOfNotStored: BinaryStatus {
        switch opcode {
        case .add: .exists
        case .replace: .notFound
        default: .notStored
        }
    }

    @inlinable
    func header(_ status: BinaryStatus = .success, bodyCount: Int, cas: UInt64 = 0) -> BinaryHeader
    {
        var header = BinaryHeader(magic: BinaryHeader.responseMagic, code: code)
        header.status = status.rawValue
        header.bodyCount = UInt32(truncatingIfNeeded: bodyCount)
        header.opaque = opaque
        header.cas = cas
        return header
    }

    /// Appends everything in a hit response except the value, which the caller must append next.
    @inlinable
    public func appendHit(
        flags: UInt32, cas: UInt64, key: RawSpan, valueCount: Int, to writer: inout ByteWriter
    ) {
        let keyCount = repeatsKey ? key.byteCount : 0
        var header = header(bodyCount: 4 &+ keyCount &+ valueCount, cas: cas)
        header.extrasCount = 4
        header.keyCount = UInt16(truncatingIfNeeded: keyCount)
        header.append(to: &writer)
        writer.reserve(8 &+ keyCount)
        writer.appendReserved(word: UInt64(flags.byteSwapped), length: 4)
        if keyCount > 0 { writer.appendReserved(key) }
    }

    /// Appends a miss response, unless the command is quiet.
    public func appendMiss(key: RawSpan, to writer: inout ByteWriter) {
        if isQuiet { return }
        guard repeatsKey else { return appendError(.notFound, to: &writer) }
        var header = header(.notFound, bodyCount: key.byteCount)
        header.keyCount = UInt16(truncatingIfNeeded: key.byteCount)
        header.append(to: &writer)
        writer.append(key)
    }

    /// Appends a success response without a body, unless the command is quiet.
    @inlinable
    public func appendSuccess(cas: UInt64 = 0, to writer: inout ByteWriter) {
        if !isQuiet { header(bodyCount: 0, cas: cas).append(to: &writer) }
    }

    /// Appends the result of `incr` or `decr`, unless the command is quiet.
    public func append(number: UInt64, cas: UInt64, to writer: inout ByteWriter) {
        if isQuiet { return }
        header(bodyCount: 8, cas: cas).append(to: &writer)
        writer.reserve(8)
        writer.appendReserved(word: number.byteSwapped, length: 8)
    }

    /// Appends a success response with `text` as its body.
    public func append(text: StaticString, to writer: inout ByteWriter) {
        header(bodyCount: text.utf8CodeUnitCount).append(to: &writer)
        writer.append(text)
    }

    /// Appends one statistic; an empty name and value mark the end of the list.
    public func appendStatistic(
        _ name: RawSpan, _ value: RawSpan, to writer: inout ByteWriter
    ) {
        var header = header(bodyCount: name.byteCount + value.byteCount)
        header.keyCount = UInt16(truncatingIfNeeded: name.byteCount)
        header.append(to: &writer)
        writer.append(name)
        writer.append(value)
    }

    /// Appends an error response with the status's standard text, even if the command is quiet.
    public func appendError(_ status: BinaryStatus, to writer: inout ByteWriter) {
        appendError(status, text: status.text, to: &writer)
    }

    /// Appends an error response with a custom text.
    public func appendError(
        _ status: BinaryStatus, text: StaticString, to writer: inout ByteWriter
    ) {
        header(status, bodyCount: text.utf8CodeUnitCount).append(to: &writer)
        writer.append(text)
    }

    /// Appends the error response that corresponds to an error line of the text protocol.
    ///
    /// If memcached has no matching status, the response carries the line's own text.
    public func appendError(line: UnsafeRawBufferPointer, to writer: inout ByteWriter) {
        let (status, text) = BinaryStatus.status(ofErrorLine: line)
        guard status == .busy || status == .temporaryFailure else {
            return appendError(status, to: &writer)
        }
        header(status, bodyCount: text.count).append(to: &writer)
        writer.append(unsafe: text)
    }
}

// MARK: Answers

// Binary responses whose form differs from the corresponding text replies.

extension BinaryHead {
    /// Converts a text `stats` reply to one response per statistic, followed by the end marker.
    public func appendStatistics(_ text: [UInt8], to writer: inout ByteWriter) {
        if text.starts(with: "SERVER_ERROR".utf8) {
            return text.withUnsafeBytes { appendError(line: $0, to: &writer) }
        }
        let ends = ["STAT ", "END", "OK", "RESET"]
        guard ends.contains(where: { text.starts(with: $0.utf8) }) else {
            return appendError(.notFound, to: &writer)
        }
        for line in text.split(separator: UInt8(ascii: "\n"))
        where line.starts(with: "STAT ".utf8) {
            let words = line.dropLast().dropFirst(5).split(
                separator: UInt8(ascii: " "), maxSplits: 1)
            guard let name = words.first else { continue }
            let value = words.count > 1 ? Array(words[1]) : []
            appendStatistic(Array(name).span.bytes, value.span.bytes, to: &writer)
        }
        appendStatistic(RawSpan(), RawSpan(), to: &writer)
    }

    /// Answers a request for a key that this node owns but must not serve at the moment.
    ///
    /// A read gets a miss, and a write gets a temporary failure.
    public func appendWithheld(_ key: RawSpan, isChange: Bool, to writer: inout ByteWriter) {
        guard isChange else { return appendMiss(key: key, to: &writer) }
        appendError(.temporaryFailure, text: "no serve lease", to: &writer)
    }

    /// The body of the response to a successful login, as in memcached.
    public static let admitted: StaticString = "Authenticated"
}
