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
