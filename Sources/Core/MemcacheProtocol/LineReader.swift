// Reads one complete line word by word.

import CIntrinsics

/// The text of one command line and a cursor in it.
struct LineReader {
    let base: UnsafeRawPointer
    /// The offset at which the search for the next word starts.
    var cursor: Int
    /// The end of the text.
    let end: Int

    /// Creates a reader for the text from `start` to the line feed at `newline`.
    ///
    /// A carriage return before the line feed is treated as part of the line ending.
    init(base: UnsafeRawPointer, start: Int, newline: Int) {
        self.base = base
        cursor = start
        var end = newline
        if end > start && ByteScan.byte(base, end &- 1) == ByteScan.carriageReturn { end &-= 1 }
        self.end = end
    }

    /// Returns the next word; empty if there is none.
    @inline(__always)
    mutating func next() -> Range<Int> {
        let start = ByteScan.skipSpaces(base, from: cursor, limit: end)
        cursor = ByteScan.wordEnd(base, from: start, limit: end)
        return Range(uncheckedBounds: (start, cursor))
    }

    /// Returns the last word of the line.
    ///
    /// `word` is the word that was read most recently, and `number` is its position in the line.
    /// Like memcached, this considers only the first ``ProtocolLimits/lineWords`` words.
    mutating func last(from word: Range<Int>, number: Int) -> Range<Int> {
        var last = word
        for _ in number..<ProtocolLimits.lineWords {
            let word = next()
            if word.isEmpty { break }
            last = word
        }
        return last
    }

    /// Returns the rest of the text, without spaces around it.
    func rest() -> Range<Int> {
        let start = ByteScan.skipSpaces(base, from: cursor, limit: end)
        var last = end
        while last > start && ByteScan.byte(base, last &- 1) == ByteScan.space { last &-= 1 }
        return Range(uncheckedBounds: (start, last))
    }

    /// Returns up to eight bytes of `word` as a little-endian number, so that short words compare
    /// in one instruction.
    ///
    /// It uses two loads that may overlap, and never reads a byte outside the word.
    ///
    /// - Precondition: `word` is at most eight bytes long.
    @inline(__always)
    func packed(_ word: Range<Int>) -> UInt64 {
        let count = word.upperBound &- word.lowerBound
        let start = base + word.lowerBound
        if count >= 4 {
            let head = UInt32(littleEndian: start.loadUnaligned(as: UInt32.self))
            let tail = UInt32(
                littleEndian: start.loadUnaligned(fromByteOffset: count &- 4, as: UInt32.self))
            return UInt64(head) | UInt64(tail) &<< UInt64(truncatingIfNeeded: (count &- 4) &* 8)
        }
        if count >= 2 {
            let head = UInt16(littleEndian: start.loadUnaligned(as: UInt16.self))
            let tail = ByteScan.byte(start, count &- 1)
            return UInt64(head) | UInt64(tail) &<< UInt64(truncatingIfNeeded: (count &- 1) &* 8)
        }
        return count == 1 ? UInt64(ByteScan.byte(start, 0)) : 0
    }

    /// Returns true if `word` is `text`.
    func matches(_ word: Range<Int>, _ text: StaticString) -> Bool {
        word.count == text.utf8CodeUnitCount
            && kiln_equal(base + word.lowerBound, text.utf8Start, UInt(bitPattern: word.count)) != 0
    }

    /// Returns true if `word` is `noreply`.
    @inline(__always)
    func isNoreply(_ word: Range<Int>) -> Bool {
        word.count == 7 && packed(word) == VerbWord.noreply
    }
}
