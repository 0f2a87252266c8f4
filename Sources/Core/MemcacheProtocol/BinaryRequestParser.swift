// Parses binary requests into the same `Command` values as the text parser produces.

/// The result of parsing the bytes at the start of a binary request.
public enum BinaryParseStatus: Equatable, Sendable {
    /// The request is incomplete; parsing needs this many bytes in total.
    case needMore(Int)
    /// The request is valid. ``Command/lineCount`` bytes of header, extras and key have been read,
    /// and ``Command/valueCount`` bytes of value follow.
    case complete
    /// The request is rejected with ``BinaryHead/refusal``. The next request starts after
    /// ``Command/lineCount`` plus ``Command/valueCount`` bytes.
    case refused
    /// The request is rejected and the start of the next one is unknown, so the connection must be
    /// closed after the error is sent.
    case broken
    /// The bytes are not a binary request, so the connection must be closed.
    case foreign
}

/// Parses memcached's binary protocol.
///
/// The magic byte, opcode and lengths are checked as soon as the header is complete, so nothing is
/// buffered for an invalid request. The parser never allocates.
public struct BinaryRequestParser: Sendable {
    /// The size of the largest body that memcached accepts.
    static let bodyBytes = 1 << 30
    /// The maximum length of a SASL mechanism name.
    static let mechanismBytes = 32
    /// The special expiry time that tells `incr` and `decr` not to create a missing item.
    static let createsNothing = UInt32.max

    /// The meta flag `B`, which makes a command treat a fill lease's placeholder as a missing item.
    private static let ignoresStubs = UInt8(ascii: "B")

    /// The limits enforced on clients, which may be changed between calls.
    public var limits: ProtocolLimits

    /// Creates a parser, which keeps no state between calls.
    public init(limits: ProtocolLimits = ProtocolLimits()) {
        self.limits = limits
    }

    /// Parses the request that starts at `start`.
    ///
    /// - Parameters:
    ///   - bytes: The bytes received; every range in `command` is an offset into them.
    ///   - start: The offset of the request; not beyond the end of `bytes`.
    ///   - command: Receives the command. A read gets the equivalent classic verb, and a write gets
    ///     the equivalent meta verb.
    ///   - head: Receives the request fields that are needed to build the response.
    /// - Returns: The result of parsing.
    public func parse(
        _ bytes: RawSpan, from start: Int, into command: inout Command, head: inout BinaryHead
    ) -> BinaryParseStatus {
        bytes.withUnsafeBytes { buffer in
            precondition(start >= 0 && start <= buffer.count, "offset \(start) is out of bounds")
            guard let base = buffer.baseAddress, start < buffer.count else {
                return .needMore(BinaryHeader.byteCount)
            }
            guard buffer[start] == BinaryHeader.requestMagic else { return .foreign }
            guard buffer.count &- start >= BinaryHeader.byteCount else {
                return .needMore(BinaryHeader.byteCount)
            }
            let header = BinaryHeader(at: base + start)
            if let status = parseRead(header, start, buffer.count, &command, &head) {
                return status
            }
            head = BinaryHead(code: header.code, opaque: header.opaque)
            if let refusal = validate(header, head) {
                return refuse(header, refusal, start, &command, &head)
            }
            let lineCount =
                BinaryHeader.byteCount &+ Int(header.extrasCount) &+ Int(header.keyCount)
            guard buffer.count &- start >= lineCount else { return .needMore(lineCount) }
            command = Command(verb: head.opcode.verb ?? .version, lineCount: lineCount)
            let keyStart = start &+ BinaryHeader.byteCount &+ Int(header.extrasCount)
            command.key = Range(uncheckedBounds: (keyStart, start &+ lineCount))
            command.valueCount = BinaryHeader.byteCount &+ Int(header.bodyCount) &- lineCount
            read(base + (start &+ BinaryHeader.byteCount), header, head, &command)
            guard command.valueCount <= limits.valueBytes || head.opcode.verb == nil else {
                head.refusal = .tooLarge
                return .refused
            }
            return .complete
        }
    }

    /// Parses a single-key read, the most common request, on a fast path.
    ///
    /// Returns nil for any other request, or if the lengths are invalid.
    @inline(__always)
    private func parseRead(
        _ header: BinaryHeader, _ start: Int, _ count: Int, _ command: inout Command,
        _ head: inout BinaryHead
    ) -> BinaryParseStatus? {
        switch header.code {
        case 0x00, 0x09, 0x0C, 0x0D: break
        default: return nil
        }
        let keyCount = Int(header.keyCount)
        guard keyCount > 0 && keyCount <= ProtocolLimits.keyBytes && header.extrasCount == 0,
            Int(header.bodyCount) == keyCount
        else { return nil }
        head = BinaryHead(ofRead: header)
        let keyStart = start &+ BinaryHeader.byteCount
        let lineCount = BinaryHeader.byteCount &+ keyCount
        guard count &- start >= lineCount else { return .needMore(lineCount) }
        command = Command(verb: .gets, lineCount: lineCount)
        command.key = Range(uncheckedBounds: (keyStart, keyStart &+ keyCount))
        command.arguments = command.key
        return .complete
    }

    // MARK: Validating a header

    /// Validates a header, and returns nil if it is valid.
    ///
    /// Otherwise the result is the error status and how the connection should proceed.
    @inline(__always)
    private func validate(
        _ header: BinaryHeader, _ head: BinaryHead
    ) -> (status: BinaryStatus, then: BinaryParseStatus)? {
        let (key, extras) = (Int(header.keyCount), Int(header.extrasCount))
        let body = Int(header.bodyCount)
        if key &+ extras > body { return (.unknownCommand, .broken) }
        if body > Self.bodyBytes || key > ProtocolLimits.keyBytes {
            return (.invalidArguments, .broken)
        }
        let isRight: Bool
        switch head.opcode {
        case .get, .getWithKey, .delete: isRight = key > 0 && extras == 0 && body == key
        case .set, .add, .replace: isRight = key > 0 && extras == 8
        case .append, .prepend: isRight = key > 0 && extras == 0
        case .increment, .decrement: isRight = key > 0 && extras == 20 && body == key &+ extras
        case .touch, .getAndTouch, .getAndTouchWithKey:
            isRight = key > 0 && extras == 4 && body == key &+ extras
        case .flush: isRight = key == 0 && (extras == 0 || extras == 4) && body == extras
        case .statistics: isRight = extras == 0 && body == key
        case .logIn, .continueLogin:
            isRight = key > 0 && extras == 0
            if isRight && key > Self.mechanismBytes { return (.invalidArguments, .refused) }
        case .noop where BinaryOpcode(rawValue: header.code) == nil:
            return (.unknownCommand, .refused)
        default: isRight = body == 0
        }
        return isRight ? nil : (.invalidArguments, .broken)
    }

    @inline(never)
    private func refuse(
        _ header: BinaryHeader, _ refusal: (status: BinaryStatus, then: BinaryParseStatus),
        _ start: Int, _ command: inout Command, _ head: inout BinaryHead
    ) -> BinaryParseStatus {
        command = Command(verb: .version, lineCount: BinaryHeader.byteCount)
        command.valueCount = Int(header.bodyCount)
        head.refusal = refusal.status
        return refusal.then
    }

    // MARK: Extras

    /// Reads the extras and the CAS unique.
    @inline(__always)
    private func read(
        _ extras: UnsafeRawPointer, _ header: BinaryHeader, _ head: BinaryHead,
        _ command: inout Command
    ) {
        switch head.opcode {
        case .get, .getWithKey: command.arguments = command.key
        case .set, .add, .replace, .append, .prepend:
            readStorage(extras, header, head.opcode, &command)
        case .touch, .getAndTouch, .getAndTouchWithKey:
            command.exptime = Self.exptime(extras)
        case .delete:
            command.verb = .metaDelete
            command.meta.insert(Self.ignoresStubs)
            compare(header.cas, &command)
        case .increment, .decrement:
            readDelta(extras, header, head.opcode, &command)
        case .flush:
            if header.extrasCount > 0 { command.exptime = Self.exptime(extras) }
        case .statistics:
            command.arguments = command.key
            command.key = 0..<0
        default: break
        }
    }

    private func readStorage(
        _ extras: UnsafeRawPointer, _ header: BinaryHeader, _ opcode: BinaryOpcode,
        _ command: inout Command
    ) {
        command.verb = .metaSet
        let mode: Unicode.Scalar
        switch opcode {
        // With a CAS unique, set, add and replace all behave as compare-and-swap.
        case .add where header.cas == 0: mode = "E"
        case .replace where header.cas == 0: mode = "R"
        case .append: mode = "A"
        case .prepend: mode = "P"
        default: mode = "S"
        }
        command.meta.mode = UInt8(truncatingIfNeeded: mode.value)
        command.meta.insert(Self.ignoresStubs)
        compare(header.cas, &command)
        guard header.extrasCount == 8 else { return }
        command.clientFlags = UInt32(bigEndian: extras.loadUnaligned(as: UInt32.self))
        command.exptime = Self.exptime(extras + 4)
        command.meta.exptime = command.exptime
    }

    private func readDelta(
        _ extras: UnsafeRawPointer, _ header: BinaryHeader, _ opcode: BinaryOpcode,
        _ command: inout Command
    ) {
        command.verb = .metaArithmetic
        command.meta.insert(Self.ignoresStubs)
        command.meta.mode = opcode == .increment ? UInt8(ascii: "I") : UInt8(ascii: "D")
        command.meta.delta = UInt64(bigEndian: extras.loadUnaligned(as: UInt64.self))
        compare(header.cas, &command)
        let sent = UInt32(bigEndian: extras.loadUnaligned(fromByteOffset: 16, as: UInt32.self))
        guard sent != Self.createsNothing else { return }
        command.meta.insert(UInt8(ascii: "N"))
        command.meta.vivifyExptime = Self.exptime(extras + 16)
        command.meta.initialValue = UInt64(
            bigEndian: extras.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
    }

    /// Makes the command conditional on this CAS unique, unless it is 0.
    @inline(__always)
    private func compare(_ cas: UInt64, _ command: inout Command) {
        guard cas != 0 else { return }
        command.meta.insert(UInt8(ascii: "C"))
        command.meta.compareCAS = cas
    }

    /// Reads the unsigned 32-bit expiry time at `start`.
    ///
    /// The result is capped at 2^31 - 1 (January 2038), because larger values would be negative in
    /// the text protocol.
    @inline(__always)
    private static func exptime(_ start: UnsafeRawPointer) -> Int64 {
        Int64(min(UInt32(bigEndian: start.loadUnaligned(as: UInt32.self)), UInt32(Int32.max)))
    }
}
