// Growable byte buffers for replies, reused across event loop iterations.

/// A growable byte buffer that owns its memory.
///
/// Appending does not allocate while ``count`` stays within the capacity, which never shrinks. An
/// event loop keeps one writer for its lifetime and calls ``removeAll()`` between iterations.
public struct ByteWriter: ~Copyable {
    @usableFromInline
    var base: UnsafeMutableRawPointer

    @usableFromInline
    var used = 0

    @usableFromInline
    var room: Int

    /// The number of bytes written so far.
    @inlinable
    public var count: Int { used }

    /// The number of bytes that fit without reallocating.
    @inlinable
    public var capacity: Int { room }

    /// Creates an empty writer with room for `capacity` bytes.
    public init(capacity: Int) {
        precondition(capacity > 0, "capacity must be positive, got \(capacity)")
        room = capacity
        base = .allocate(byteCount: capacity, alignment: 16)
    }

    deinit {
        base.deallocate()
    }

    /// The bytes written so far; valid until the next append.
    public var unsafeBytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: base, count: count)
    }

    /// Calls `body` with the bytes written so far.
    @inlinable
    public func withBytes<R>(_ body: (RawSpan) throws -> R) rethrows -> R {
        try body(unsafeBytes.bytes)
    }

    /// Ensures capacity for `extra` more bytes; this is the only way the buffer grows.
    @inlinable
    public mutating func reserve(_ extra: Int) {
        if capacity &- count < extra { grow(by: extra) }
    }

    @usableFromInline
    @inline(never)
    mutating func grow(by extra: Int) {
        let larger = max(capacity * 2, count + extra)
        let moved = UnsafeMutableRawPointer.allocate(byteCount: larger, alignment: 16)
        moved.copyMemory(from: base, byteCount: count)
        base.deallocate()
        base = moved
        room = larger
    }

    /// Appends one byte.
    @inlinable
    public mutating func append(_ byte: UInt8) {
        reserve(1)
        appendReserved(byte)
    }

    /// Appends `bytes`.
    @inlinable
    public mutating func append(_ bytes: RawSpan) {
        reserve(bytes.byteCount)
        appendReserved(bytes)
    }

    /// Appends bytes that the caller keeps valid during the call.
    public mutating func append(unsafe bytes: UnsafeRawBufferPointer) {
        append(bytes.bytes)
    }

    /// Appends the UTF-8 of a literal.
    public mutating func append(_ text: StaticString) {
        append(unsafe: UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    /// Appends the UTF-8 of `text`; for slow paths such as statistics.
    public mutating func append(text: String) {
        for byte in text.utf8 { append(byte) }
    }

    /// Appends `number` in decimal, at most 20 digits.
    public mutating func append(decimal number: UInt64) {
        reserve(20)
        appendReserved(decimal: number)
    }

    /// Overwrites four bytes with `word` in little-endian order.
    ///
    /// - Precondition: `offset` is at least four bytes before the end.
    public mutating func overwrite(_ word: UInt32, at offset: Int) {
        precondition(offset >= 0 && offset + 4 <= used, "bad offset \(offset) in \(used) bytes")
        base.storeBytes(of: word.littleEndian, toByteOffset: offset, as: UInt32.self)
    }

    /// Removes all bytes and keeps the memory.
    public mutating func removeAll() {
        used = 0
    }

    /// Removes the first `bytes` bytes and moves the rest to the front.
    public mutating func removeFirst(_ bytes: Int) {
        precondition(bytes >= 0 && bytes <= used, "cannot remove \(bytes) of \(used) bytes")
        used -= bytes
        // Source and target may overlap.
        base.copyMemory(from: base + bytes, byteCount: used)
    }

    /// Removes every byte from `newCount` on, as if it had never been appended.
    ///
    /// - Precondition: `newCount` is not above ``count``.
    public mutating func truncate(to newCount: Int) {
        precondition(newCount >= 0 && newCount <= used, "cannot truncate \(used) to \(newCount)")
        used = newCount
    }
}

// Unchecked appends. The caller reserves space first, so a reply needs one capacity check instead
// of one per part.
extension ByteWriter {
    /// Appends one byte; the caller must have called ``reserve(_:)``.
    @inlinable
    public mutating func appendReserved(_ byte: UInt8) {
        assert(room &- used >= 1, "append without reserving 1 byte first")
        base.storeBytes(of: byte, toByteOffset: used, as: UInt8.self)
        used &+= 1
    }

    /// Appends `bytes`; the caller must have called ``reserve(_:)``.
    @inlinable
    public mutating func appendReserved(_ bytes: RawSpan) {
        assert(room &- used >= bytes.byteCount, "\(bytes.byteCount) bytes were not reserved")
        bytes.withUnsafeBytes { source in
            guard let start = source.baseAddress else { return }
            (base + used).copyMemory(from: start, byteCount: source.count)
        }
        used &+= bytes.byteCount
    }

    /// Appends the low `length` bytes of `word` in little-endian order, using a single store.
    ///
    /// It always writes 8 bytes, so the caller must have reserved 8.
    @inlinable
    public mutating func appendReserved(word: UInt64, length: Int) {
        assert(room &- used >= 8 && length <= 8, "writing \(length) bytes needs 8 reserved bytes")
        (base + used).storeBytes(of: word.littleEndian, as: UInt64.self)
        used &+= length
    }

    /// Appends `number` in decimal; the caller must have reserved room for its digits, at most 20.
    ///
    /// Numbers below 10,000, which make up nearly all numbers in a cache's replies, are written
    /// with a single store.
    @inlinable
    public mutating func appendReserved(decimal number: UInt64) {
        guard number < 10_000 else { return appendLarge(decimal: number) }
        assert(room &- used >= 8, "append without reserving 8 bytes first")
        let value = UInt32(truncatingIfNeeded: number)
        let high = (value &* 5_243) &>> 19  // value / 100
        let low = value &- high &* 100
        let thousands = (high &* 103) &>> 10  // high / 10
        let tens = (low &* 103) &>> 10
        // Pack four digits with the first in the lowest byte, then shift out the leading zeros.
        let digits =
            (thousands | (high &- thousands &* 10) &<< 8 | tens &<< 16 | (low &- tens &* 10) &<< 24)
            | 0x3030_3030
        let count = number < 10 ? 1 : number < 100 ? 2 : number < 1_000 ? 3 : 4
        let shifted = digits &>> UInt32(truncatingIfNeeded: (4 &- count) &* 8)
        (base + used).storeBytes(of: shifted.littleEndian, as: UInt32.self)
        used &+= count
    }

    @usableFromInline
    @inline(never)
    mutating func appendLarge(decimal number: UInt64) {
        var digits = 5
        var bound: UInt64 = 100_000
        while digits < 20 && number >= bound {
            digits &+= 1
            bound = bound &* 10
        }
        assert(room &- used >= digits, "space for \(digits) digits was not reserved")
        var rest = number
        var position = used &+ digits
        repeat {
            position &-= 1
            let quotient = rest / 10
            let digit = UInt8(truncatingIfNeeded: 48 &+ rest &- quotient &* 10)
            base.storeBytes(of: digit, toByteOffset: position, as: UInt8.self)
            rest = quotient
        } while position > used
        used &+= digits
    }
}
