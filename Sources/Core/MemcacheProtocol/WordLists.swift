// Iterates over the repeated parts of a command: keys, words, flags.

/// The keys of a retrieval command, in the order in which they were sent.
///
/// The list stores only offsets, so that it can outlive the span it was parsed from. The caller
/// passes the bytes again on each call.
public struct KeyList: Sendable {
    @usableFromInline var cursor: Int
    @usableFromInline let end: Int

    /// Creates the list of the keys in ``Command/arguments`` of `command`.
    @inlinable
    public init(_ command: Command) {
        cursor = command.arguments.lowerBound
        end = command.arguments.upperBound
    }

    /// Returns the next key; nil at the end.
    ///
    /// - Precondition: `bytes` are those that the command was parsed from.
    @inlinable
    public mutating func next(in bytes: RawSpan) -> Range<Int>? {
        precondition(end <= bytes.byteCount, "the command extends past the end of the buffer")
        let start = cursor
        let end = end
        let (word, next) = bytes.withUnsafeBytes { buffer -> (Int, Int) in
            guard let base = buffer.baseAddress else { return (0, 0) }
            let word = ByteScan.skipSpaces(base, from: start, limit: end)
            return (word, ByteScan.wordEnd(base, from: word, limit: end))
        }
        cursor = next
        return next > word ? Range(uncheckedBounds: (word, next)) : nil
    }
}

extension KeyList {
    /// Returns the next key, or an empty key at the end, for callers that have a raw pointer.
    ///
    /// - Precondition: `base` points to the complete line that the command was parsed from.
    @inlinable
    @inline(__always)
    public mutating func next(at base: UnsafeRawPointer) -> (start: Int, count: Int) {
        var offset = cursor
        while offset < end && ByteScan.byte(base, offset) == ByteScan.space { offset &+= 1 }
        let start = offset
        while end &- offset >= 8 {
            let word = UInt64(
                littleEndian: base.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            // The XOR turns spaces into zero bytes, and the next line finds the first zero byte
            // (Mycroft's bit trick).
            let difference = word ^ 0x2020_2020_2020_2020
            let zeros = (difference &- 0x0101_0101_0101_0101) & ~difference & 0x8080_8080_8080_8080
            if zeros != 0 {
                offset &+= zeros.trailingZeroBitCount &>> 3
                cursor = offset
                return (start, offset &- start)
            }
            offset &+= 8
        }
        while offset < end && ByteScan.byte(base, offset) != ByteScan.space { offset &+= 1 }
        cursor = offset
        return (start, offset &- start)
    }
}

/// The words after the verb of a server command, in the order in which they were sent.
public struct WordList: Sendable {
    private var words: KeyList

    /// Creates the list of the words in ``Command/arguments`` of `command`.
    public init(_ command: Command) {
        words = KeyList(command)
    }

    /// Returns the next word; nil at the end.
    ///
    /// - Precondition: `bytes` are those that the command was parsed from.
    public mutating func next(in bytes: RawSpan) -> Range<Int>? {
        words.next(in: bytes)
    }
}

/// The flags of a meta command in the order in which they were sent, which is also their order in
/// the reply.
public struct MetaFlagList: Sendable {
    @usableFromInline var words: KeyList

    /// Creates the list of the flags in ``Command/arguments`` of `command`.
    @inlinable
    public init(_ command: Command) {
        words = KeyList(command)
    }

    /// Returns the next flag's letter and the range of its argument, which is empty if there is
    /// none; nil at the end.
    ///
    /// - Precondition: `bytes` are those that the command was parsed from.
    @inlinable
    public mutating func next(
        in bytes: RawSpan
    ) -> (letter: UInt8, argument: Range<Int>)? {
        guard let word = words.next(in: bytes) else { return nil }
        let letter = bytes.unsafeLoad(fromByteOffset: word.lowerBound, as: UInt8.self)
        return (letter, Range(uncheckedBounds: (word.lowerBound &+ 1, word.upperBound)))
    }
}
