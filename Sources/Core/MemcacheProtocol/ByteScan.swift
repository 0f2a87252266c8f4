// Finds the starts and ends of words, eight bytes at a time.

/// Search functions for raw bytes.
///
/// Offsets are relative to `base`. The caller guarantees that all bytes before `limit` are
/// readable.
@usableFromInline
enum ByteScan {
    @usableFromInline static let space: UInt8 = 0x20
    @usableFromInline static let lineFeed: UInt8 = 0x0A
    @usableFromInline static let carriageReturn: UInt8 = 0x0D

    /// Returns the byte at `offset`.
    @inlinable
    @inline(__always)
    static func byte(_ base: UnsafeRawPointer, _ offset: Int) -> UInt8 {
        base.load(fromByteOffset: offset, as: UInt8.self)
    }

    /// Returns the offset of the first non-space byte at or after `start`, or `limit` if there is
    /// none.
    @inlinable
    @inline(__always)
    static func skipSpaces(_ base: UnsafeRawPointer, from start: Int, limit: Int) -> Int {
        var offset = start
        while offset < limit && byte(base, offset) == space { offset &+= 1 }
        return offset
    }

    /// Returns the offset of the first space or control byte at or after `start`, or `limit` if
    /// there is none.
    ///
    /// It tests eight bytes at once by subtracting 0x21 from each. A byte below 0x21 underflows,
    /// which sets its top bit. The borrow can corrupt only later bytes, so the first match is
    /// always correct.
    @inlinable
    @inline(__always)
    static func stop(_ base: UnsafeRawPointer, from start: Int, limit: Int) -> Int {
        var offset = start
        while limit &- offset >= 8 {
            let word = UInt64(
                littleEndian: base.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            let low = (word &- 0x2121_2121_2121_2121) & ~word & 0x8080_8080_8080_8080
            if low != 0 { return offset &+ (low.trailingZeroBitCount &>> 3) }
            offset &+= 8
        }
        while offset < limit && byte(base, offset) > space { offset &+= 1 }
        return offset
    }

    /// Returns the end of the word at `start`, which is the next space or `limit`.
    ///
    /// Control bytes count as part of the word.
    @inlinable
    @inline(__always)
    static func wordEnd(_ base: UnsafeRawPointer, from start: Int, limit: Int) -> Int {
        var offset = stop(base, from: start, limit: limit)
        while offset < limit && byte(base, offset) != space {
            offset = stop(base, from: offset &+ 1, limit: limit)
        }
        return offset
    }
}
