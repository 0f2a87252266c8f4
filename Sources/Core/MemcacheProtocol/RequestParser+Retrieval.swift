// The hot path: get, gets, gat and gats. It finds the keys and the end of the line in a single
// pass, and handles lines of any length in bounded memory.

import CIntrinsics

extension RequestParser {
    /// Parses the line if it has a retrieval verb followed by a space at offset `word`, and
    /// otherwise returns nil.
    ///
    /// - Precondition: Five bytes starting at `word` are readable.
    @inline(__always)
    func retrieval(
        _ base: UnsafeRawPointer, _ start: Int, _ word: Int, _ count: Int, _ command: inout Command
    ) -> ParseStatus? {
        let head = UInt64(
            UInt32(littleEndian: base.loadUnaligned(fromByteOffset: word, as: UInt32.self)))
        let space = UInt64(ByteScan.space)
        if head == VerbWord.get | space << 24 {
            let line = RetrievalLine(
                base: base, start: start, keys: word &+ 4, count: count, isFirstPart: true)
            return line.parse(.get, exptime: 0, &command)
        }
        if head == VerbWord.gat | space << 24 {
            return getAndTouch(base, start, word &+ 4, count, .gat, &command)
        }
        if ByteScan.byte(base, word &+ 4) != ByteScan.space { return nil }
        if head == VerbWord.gets {
            let line = RetrievalLine(
                base: base, start: start, keys: word &+ 5, count: count, isFirstPart: true)
            return line.parse(.gets, exptime: 0, &command)
        }
        if head == VerbWord.gats {
            return getAndTouch(base, start, word &+ 5, count, .gats, &command)
        }
        return nil
    }

    /// Reads the expiry time of `gat`, then the keys.
    private func getAndTouch(
        _ base: UnsafeRawPointer, _ start: Int, _ from: Int, _ count: Int, _ verb: Verb,
        _ command: inout Command
    ) -> ParseStatus {
        let windowEnd = min(count, start &+ ProtocolLimits.retrievalWindowBytes)
        let found = kiln_find_byte(
            base + from, Int32(ByteScan.lineFeed), UInt(bitPattern: windowEnd &- from))
        let lineEnd = found.map { base.distance(to: $0) }
        if lineEnd == nil && count &- start < ProtocolLimits.retrievalWindowBytes {
            return .needMore
        }
        var line = LineReader(base: base, start: from, newline: lineEnd ?? windowEnd)
        let word = line.next()
        command.begin(verb, lineCount: (lineEnd ?? windowEnd) &+ 1 &- start)
        if word.isEmpty && lineEnd == nil { return .failed(ProtocolError(.lineTooLong, .close)) }
        guard let exptime = DecimalNumber.seconds(base, word) else {
            let hasKey = lineEnd == nil || !line.next().isEmpty
            return .failed(
                ProtocolError(
                    hasKey ? .invalidExptime : .badFormat, lineEnd == nil ? .close : .skipLine))
        }
        let keys = RetrievalLine(
            base: base, start: start, keys: line.cursor, count: count, isFirstPart: true)
        return keys.parse(verb, exptime: exptime, &command)
    }

    /// Parses a retrieval line that the fast path did not recognize: `bget`, a verb without
    /// arguments, or a verb after too many spaces.
    func shortRetrieval(
        _ verb: Verb, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        var word = line.next()
        if verb == .gat || verb == .gats {
            let exptime = DecimalNumber.seconds(line.base, word)
            word = line.next()
            guard let exptime else {
                return ProtocolError(word.isEmpty ? .badFormat : .invalidExptime)
            }
            command.exptime = exptime
        }
        if word.isEmpty { return ProtocolError(.badFormat) }
        command.key = word
        command.arguments = Range(uncheckedBounds: (word.lowerBound, line.end))
        while !word.isEmpty {
            if word.count > ProtocolLimits.keyBytes { return ProtocolError(.keyTooLong) }
            word = line.next()
        }
        return nil
    }
}

/// The keys of a retrieval command, up to the end of the line or of the parsing window.
///
/// A line longer than ``ProtocolLimits/retrievalWindowBytes`` is parsed in parts. The split points
/// do not depend on how the bytes arrive: a line is split only once the window is full, after the
/// last key in the window that is followed by a space.
struct RetrievalLine {
    private let base: UnsafeRawPointer
    private let start: Int
    private let keys: Int
    private let limit: Int
    private let windowIsFull: Bool
    private let isFirstPart: Bool

    /// Creates a parser for the keys that start at offset `keys`.
    ///
    /// The line, or this part of it, starts at `start`, and `count` bytes are available at `base`.
    @inline(__always)
    init(base: UnsafeRawPointer, start: Int, keys: Int, count: Int, isFirstPart: Bool) {
        self.base = base
        self.start = start
        self.keys = keys
        self.isFirstPart = isFirstPart
        windowIsFull = count &- start >= ProtocolLimits.retrievalWindowBytes
        limit = windowIsFull ? start &+ ProtocolLimits.retrievalWindowBytes : count
    }

    /// Finds the keys, checks their lengths and fills in `command`.
    @inline(__always)
    func parse(_ verb: Verb, exptime: Int64, _ command: inout Command) -> ParseStatus {
        var first = 0..<0
        var isTooLong = false
        var offset = keys
        while true {
            offset = ByteScan.skipSpaces(base, from: offset, limit: limit)
            let keyStart = offset
            offset = ByteScan.stop(base, from: offset, limit: limit)
            if offset == limit || ByteScan.byte(base, offset) != ByteScan.space {
                // Control bytes belong to a key, except for the carriage return of the line end.
                while offset < limit && isInsideKey(offset) {
                    offset = ByteScan.stop(base, from: offset &+ 1, limit: limit)
                }
                guard offset < limit && !isUndecided(offset) else {
                    return ranOut(
                        verb, exptime, first: first, keyStart: keyStart, keyEnd: offset,
                        isTooLong: isTooLong, &command)
                }
            }
            let keyCount = offset &- keyStart
            if keyCount > ProtocolLimits.keyBytes { isTooLong = true }
            if first.isEmpty { first = Range(uncheckedBounds: (keyStart, offset)) }
            if ByteScan.byte(base, offset) != ByteScan.space { break }
        }
        let newline = ByteScan.byte(base, offset) == ByteScan.lineFeed ? offset : offset &+ 1
        command.begin(verb, lineCount: newline &+ 1 &- start)
        command.exptime = exptime
        command.key = first
        command.arguments = Range(uncheckedBounds: (keys, offset))
        if isTooLong { return .failed(ProtocolError(.keyTooLong)) }
        if first.isEmpty && isFirstPart { return .failed(ProtocolError(.badFormat)) }
        return .complete
    }

    /// Returns true if the control byte at `offset` belongs to a key.
    @inline(__always)
    private func isInsideKey(_ offset: Int) -> Bool {
        let byte = ByteScan.byte(base, offset)
        if byte == ByteScan.space || byte == ByteScan.lineFeed { return false }
        if byte != ByteScan.carriageReturn { return true }
        return offset &+ 1 < limit && ByteScan.byte(base, offset &+ 1) != ByteScan.lineFeed
    }

    /// Returns true if the byte at `offset` is a carriage return whose next byte has not arrived.
    @inline(__always)
    private func isUndecided(_ offset: Int) -> Bool {
        offset &+ 1 == limit && ByteScan.byte(base, offset) == ByteScan.carriageReturn
    }

    /// Handles an incomplete line by asking for more bytes.
    ///
    /// If the parsing window is full, this returns the keys read so far instead.
    @inline(never)
    private func ranOut(
        _ verb: Verb, _ exptime: Int64, first: Range<Int>, keyStart: Int, keyEnd: Int,
        isTooLong: Bool, _ command: inout Command
    ) -> ParseStatus {
        if !windowIsFull { return .needMore }
        command.begin(verb, lineCount: keyStart &- start)
        if isTooLong || keyEnd &- keyStart > ProtocolLimits.keyBytes {
            return .failed(ProtocolError(.keyTooLong, .close))
        }
        if first.isEmpty && isFirstPart { return .failed(ProtocolError(.lineTooLong, .close)) }
        command.exptime = exptime
        command.key = first
        command.arguments = Range(uncheckedBounds: (keys, keyStart))
        command.continues = true
        return .complete
    }
}
