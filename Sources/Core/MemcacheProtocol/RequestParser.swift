// Parses bytes into commands. The parser reads one line at a time and keeps no state between calls.
// A connection calls it at the start of the received bytes, executes the command, skips the line
// and its data block, and calls it again.

import CIntrinsics

/// Parses memcached's text protocol: classic and meta commands.
///
/// A line is validated only once it is complete, so the meaning of a stream does not depend on how
/// it was split into packets. Parsing takes time linear in the length of the line and does not
/// allocate. No call reads more than ``ProtocolLimits/retrievalWindowBytes`` bytes.
public struct RequestParser: Sendable {
    /// The limits enforced on clients, which may be changed between calls.
    public var limits: ProtocolLimits

    /// Creates a parser, which keeps no state between calls.
    public init(limits: ProtocolLimits = ProtocolLimits()) {
        self.limits = limits
    }

    /// A copy of this parser that accepts commands from other nodes.
    public var forNodes: RequestParser {
        var parser = self
        parser.limits.isForPeers = true
        return parser
    }

    /// Parses one command line that starts at `start`.
    ///
    /// - Parameters:
    ///   - bytes: The bytes received; every range in `command` is an offset into them.
    ///   - start: The offset of the line; not beyond the end of `bytes`.
    ///   - command: Receives the command; unchanged by ``ParseStatus/needMore``.
    /// - Returns: The result of parsing.
    public func parse(
        _ bytes: RawSpan, from start: Int, into command: inout Command
    ) -> ParseStatus {
        bytes.withUnsafeBytes { buffer in
            precondition(start >= 0 && start <= buffer.count, "offset \(start) is out of bounds")
            guard let base = buffer.baseAddress else { return .needMore }
            let count = buffer.count
            if count &- start >= 5, let status = retrieval(base, start, start, count, &command) {
                return status
            }
            if count &- start >= 8, plainMetaGet(base, start, count, &command) { return .complete }
            return parseLine(base, start, count, &command)
        }
    }

    /// Parses the next part of a long retrieval line; `start` is the end of the previous part.
    ///
    /// - Parameters:
    ///   - bytes: The bytes received.
    ///   - start: The offset of the next keys; not beyond the end of `bytes`.
    ///   - previous: The verb of the line. For `gat`, the caller must remember the expiry time.
    ///   - command: Receives the next keys, and whether the line ends with them.
    /// - Returns: The result of parsing. An error ends the line as in ``parse(_:from:into:)``.
    public func parseContinuation(
        _ bytes: RawSpan, from start: Int, of previous: Verb, into command: inout Command
    ) -> ParseStatus {
        bytes.withUnsafeBytes { buffer in
            precondition(start >= 0 && start <= buffer.count, "offset \(start) is out of bounds")
            guard let base = buffer.baseAddress else { return .needMore }
            let line = RetrievalLine(
                base: base, start: start, keys: start, count: buffer.count, isFirstPart: false)
            return line.parse(previous, exptime: 0, &command)
        }
    }

    /// Parses any line that does not begin with a retrieval verb and a space.
    @inline(never)
    private func parseLine(
        _ base: UnsafeRawPointer, _ start: Int, _ count: Int, _ command: inout Command
    ) -> ParseStatus {
        guard start < count else { return .needMore }
        if ByteScan.byte(base, start) == 0x80 {
            return .failed(ProtocolError(.binaryProtocol, .close))
        }
        if ByteScan.byte(base, start) == ByteScan.space {
            // memcached skips spaces before the verb.
            let limit = min(count, start &+ ProtocolLimits.leadingSpaces)
            let word = ByteScan.skipSpaces(base, from: start, limit: limit)
            if count &- word >= 5, let status = retrieval(base, start, word, count, &command) {
                return status
            }
        }
        let limit = min(count &- start, ProtocolLimits.lineBytes &+ 1)
        guard
            let found = kiln_find_byte(
                base + start, Int32(ByteScan.lineFeed), UInt(bitPattern: limit))
        else {
            return limit > ProtocolLimits.lineBytes
                ? .failed(ProtocolError(.lineTooLong, .close)) : .needMore
        }
        let newline = base.distance(to: found)
        command.begin(.get, lineCount: newline &+ 1 &- start)
        var line = LineReader(base: base, start: start, newline: newline)
        if let error = dispatch(&line, count, &command) { return .failed(error) }
        return .complete
    }

    /// Identifies the verb and parses the rest of the line accordingly.
    private func dispatch(
        _ line: inout LineReader, _ count: Int, _ command: inout Command
    ) -> ProtocolError? {
        let word = line.next()
        guard word.count <= 8 else { return longVerb(word, &line, &command) }
        switch line.packed(word) {
        case VerbWord.set: return storage(.set, &line, &command)
        case VerbWord.metaGet: return metaKey(.metaGet, &line, &command)
        case VerbWord.metaSet: return metaSet(&line, &command)
        case VerbWord.delete: return delete(&line, &command)
        case VerbWord.incr: return arithmetic(.incr, &line, &command)
        case VerbWord.decr: return arithmetic(.decr, &line, &command)
        case VerbWord.touch: return touch(&line, &command)
        case VerbWord.add: return storage(.add, &line, &command)
        case VerbWord.replace: return storage(.replace, &line, &command)
        case VerbWord.append: return storage(.append, &line, &command)
        case VerbWord.prepend: return storage(.prepend, &line, &command)
        case VerbWord.cas: return storage(.cas, &line, &command)
        case VerbWord.metaDelete: return metaKey(.metaDelete, &line, &command)
        case VerbWord.metaArithmetic: return metaArithmetic(&line, &command)
        case VerbWord.metaNoop:
            command.verb = .metaNoop
            return nil
        case VerbWord.metaDebug: return metaDebug(&line, &command)
        // memcached still accepts the undocumented `bget` as an alias of `get`.
        case VerbWord.get, VerbWord.bget: return shortRetrieval(.get, &line, &command)
        case VerbWord.gets: return shortRetrieval(.gets, &line, &command)
        case VerbWord.gat: return shortRetrieval(.gat, &line, &command)
        case VerbWord.gats: return shortRetrieval(.gats, &line, &command)
        default: return shortServerVerb(word, &line, &command)
        }
    }
}

// MARK: Locks

// Kiln's own commands for locks, in the style of the meta commands: `ml` acquires and renews, `mu`
// releases.

extension RequestParser {
    /// `ml <name> [T<seconds>] [W<milliseconds>] [O<opaque>]`, `ml <name> C<token> [T<seconds>]`
    /// and `mu <name> C<token>`.
    func lock(
        _ verb: Verb, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        command.key = line.next()
        if command.key.isEmpty { return ProtocolError(.badFormat) }
        if command.key.count > ProtocolLimits.keyBytes { return ProtocolError(.keyTooLong) }
        command.arguments = line.rest()
        while true {
            let word = line.next()
            if word.isEmpty { break }
            let letter = ByteScan.byte(line.base, word.lowerBound)
            if letter >= 127 || command.meta.letters & MetaArguments.bit(letter) != 0 {
                return ProtocolError(.duplicateFlag)
            }
            let argument = Range(uncheckedBounds: (word.lowerBound &+ 1, word.upperBound))
            if let reason = takeLockFlag(letter, argument, line.base, &command) {
                return ProtocolError(reason)
            }
            command.meta.insert(letter)
        }
        let needsToken = verb == .unlock || command.meta.has("C")
        guard needsToken else { return nil }
        let allowed = MetaArguments.bit(UInt8(ascii: "C")) | MetaArguments.bit(UInt8(ascii: "O"))
        let time = verb == .lock ? MetaArguments.bit(UInt8(ascii: "T")) : 0
        guard command.meta.has("C"), command.meta.letters & ~(allowed | time) == 0 else {
            return ProtocolError(.badLockFlags)
        }
        return nil
    }

    private func takeLockFlag(
        _ letter: UInt8, _ argument: Range<Int>, _ base: UnsafeRawPointer, _ command: inout Command
    ) -> ProtocolError.Reason? {
        let number = DecimalNumber.unsigned(base, argument)
        switch letter {
        case UInt8(ascii: "T"):
            guard let number, ProtocolLimits.lockSeconds.contains(number) else {
                return .badLockTime
            }
            command.exptime = Int64(number)
        case UInt8(ascii: "W"):
            guard let number, number <= ProtocolLimits.lockWaitMilliseconds else {
                return .badLockTime
            }
            command.number = number
        case UInt8(ascii: "C"):
            guard let number else { return .badFlagNumber }
            command.meta.compareCAS = number
        case UInt8(ascii: "O"):
            if argument.count >= ProtocolLimits.opaqueBytes { return .opaqueTooLong }
        default: return .invalidFlag
        }
        return nil
    }
}

// MARK: Plain meta gets

// A single-pass fast path for the most common meta get: `mg <key>` followed by flags without
// arguments.

extension RequestParser {
    /// The `mg` flags that take no argument and do not affect parsing.
    private static let plainFlags =
        MetaArguments.bit(0x63) | MetaArguments.bit(0x66) | MetaArguments.bit(0x68)  // c f h
        | MetaArguments.bit(0x6B) | MetaArguments.bit(0x6C) | MetaArguments.bit(0x71)  // k l q
        | MetaArguments.bit(0x73) | MetaArguments.bit(0x74) | MetaArguments.bit(0x75)  // s t u
        | MetaArguments.bit(0x76)  // v

    /// Parses `mg <key>` if all its flags are in `plainFlags`.
    ///
    /// For any other line, this changes nothing and returns false, so the general parser takes
    /// over.
    @inline(__always)
    func plainMetaGet(
        _ base: UnsafeRawPointer, _ start: Int, _ count: Int, _ command: inout Command
    ) -> Bool {
        let head = UInt32(littleEndian: base.loadUnaligned(fromByteOffset: start, as: UInt32.self))
        guard head & 0xFF_FFFF == 0x20_67_6D else { return false }  // "mg "
        let keyStart = start &+ 3
        let limit = min(count, keyStart &+ ProtocolLimits.keyBytes &+ 64)
        let keyEnd = ByteScan.stop(base, from: keyStart, limit: limit)
        let keyCount = keyEnd &- keyStart
        guard keyCount > 0 && keyCount <= ProtocolLimits.keyBytes else { return false }
        var letters: UInt64 = 0
        var offset = keyEnd
        while limit &- offset >= 2 {
            let first = ByteScan.byte(base, offset)
            let second = ByteScan.byte(base, offset &+ 1)
            if first == ByteScan.carriageReturn && second == ByteScan.lineFeed {
                command.begin(.metaGet, lineCount: offset &+ 2 &- start)
                command.key = Range(uncheckedBounds: (keyStart, keyEnd))
                command.arguments = Range(uncheckedBounds: (min(keyEnd &+ 1, offset), offset))
                command.meta.letters = letters
                command.noreply = command.meta.isQuiet
                return true
            }
            let bit = MetaArguments.bit(second)
            guard first == ByteScan.space && bit & Self.plainFlags != 0 && letters & bit == 0 else {
                return false
            }
            letters |= bit
            offset &+= 2
        }
        return false
    }
}

// MARK: Classic commands

// The classic commands on one key without a data block: incr, decr, touch, delete.

extension RequestParser {
    /// `incr|decr <key> <delta> [noreply]`.
    func arithmetic(
        _ verb: Verb, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        let argument = keyAndArgument(&line, &command)
        if argument.isEmpty { return ProtocolError(.badFormat) }
        if command.key.count > ProtocolLimits.keyBytes { return ProtocolError(.keyTooLong) }
        guard let number = DecimalNumber.amount(line.base, argument) else {
            return ProtocolError(.invalidDelta)
        }
        command.number = number
        return nil
    }

    /// `touch <key> <exptime> [noreply]`.
    func touch(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        command.verb = .touch
        let argument = keyAndArgument(&line, &command)
        if argument.isEmpty { return ProtocolError(.badFormat) }
        if command.key.count > ProtocolLimits.keyBytes { return ProtocolError(.keyTooLong) }
        guard let exptime = DecimalNumber.seconds(line.base, argument) else {
            return ProtocolError(.invalidExptime)
        }
        command.exptime = exptime
        return nil
    }

    /// Reads a key and one argument, returning an empty range if the argument is missing; extra
    /// words before `noreply` are ignored.
    @inline(__always)
    private func keyAndArgument(
        _ line: inout LineReader, _ command: inout Command
    ) -> Range<Int> {
        command.key = line.next()
        let argument = line.next()
        if !argument.isEmpty {
            command.noreply = line.isNoreply(line.last(from: argument, number: 3))
        }
        return argument
    }

    /// `delete <key> [<time>] [noreply]`; the time is obsolete and is ignored.
    ///
    /// A line with more words is rejected, because it looks like a list of keys, of which memcached
    /// would delete only the first. A key named `noreply` does not suppress the reply. (memcached
    /// mistakes that key for the option and leaves the client waiting.)
    func delete(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        command.verb = .delete
        command.key = line.next()
        if command.key.isEmpty { return ProtocolError(.badFormat) }
        let second = line.next()
        if !second.isEmpty {
            let third = line.next()
            let last = third.isEmpty ? second : line.last(from: third, number: 4)
            command.noreply = line.isNoreply(last)
            if !third.isEmpty && (last != third || !command.noreply) {
                return ProtocolError(.badFormat)
            }
        }
        return command.key.count > ProtocolLimits.keyBytes ? ProtocolError(.keyTooLong) : nil
    }
}
