// Parses numbers as memcached does. Most must be plain digits, but the first two numbers of a
// storage line may be anything that C's `strtol` accepts.

/// Reads decimal numbers from words of a line.
enum DecimalNumber {
    /// The maximum number of characters in a 32-bit (`narrow`) and a 64-bit (`wide`) number.
    private static let longest = (narrow: 11, wide: 22)

    /// The fast path for a word of 1 to 18 digits, which covers nearly every number; returns nil
    /// for any other word.
    @inline(__always)
    private static func plain(_ base: UnsafeRawPointer, _ word: Range<Int>) -> UInt64? {
        let count = word.upperBound &- word.lowerBound
        if count == 0 || count > 18 { return nil }
        var value: UInt64 = 0
        var offset = word.lowerBound
        while offset < word.upperBound {
            let digit = ByteScan.byte(base, offset) &- UInt8(ascii: "0")
            if digit > 9 { return nil }
            value = value &* 10 &+ UInt64(digit)
            offset &+= 1
        }
        return value
    }

    /// Reads the digits from `start` on; returns nil if there are none, or their value exceeds 64
    /// bits.
    private static func digits(
        _ base: UnsafeRawPointer, from start: Int, to limit: Int
    ) -> (value: UInt64, end: Int)? {
        var value: UInt64 = 0
        var offset = start
        while offset < limit {
            let digit = ByteScan.byte(base, offset) &- UInt8(ascii: "0")
            if digit > 9 { break }
            let (tens, overflow) = value.multipliedReportingOverflow(by: 10)
            let (sum, carry) = tens.addingReportingOverflow(UInt64(digit))
            if overflow || carry { return nil }
            value = sum
            offset &+= 1
        }
        return offset > start ? (value, offset) : nil
    }

    // MARK: Plain digits

    /// Reads an unsigned 64-bit number.
    @inline(__always)
    static func unsigned(_ base: UnsafeRawPointer, _ word: Range<Int>) -> UInt64? {
        if let value = plain(base, word) { return value }
        return longUnsigned(base, word)
    }

    @inline(never)
    private static func longUnsigned(_ base: UnsafeRawPointer, _ word: Range<Int>) -> UInt64? {
        guard word.count <= longest.wide,
            let (value, end) = digits(base, from: word.lowerBound, to: word.upperBound)
        else { return nil }
        return end == word.upperBound ? value : nil
    }

    /// Reads the delta of `incr` or `decr`.
    ///
    /// Unlike memcached, this accepts a leading plus sign, as in `+5`.
    @inline(__always)
    static func amount(_ base: UnsafeRawPointer, _ word: Range<Int>) -> UInt64? {
        if let value = plain(base, word) { return value }
        let isSigned = ByteScan.byte(base, word.lowerBound) == UInt8(ascii: "+")
        return longUnsigned(base, isSigned ? word.dropFirst() : word)
    }

    /// Reads an unsigned 32-bit number.
    @inline(__always)
    static func narrow(_ base: UnsafeRawPointer, _ word: Range<Int>) -> UInt32? {
        guard word.count <= longest.narrow, let value = plain(base, word) else { return nil }
        return UInt32(exactly: value)
    }

    /// Reads a signed 32-bit number, such as a time.
    @inline(__always)
    static func seconds(_ base: UnsafeRawPointer, _ word: Range<Int>) -> Int64? {
        guard word.count <= longest.narrow, !word.isEmpty else { return nil }
        let isNegative = ByteScan.byte(base, word.lowerBound) == UInt8(ascii: "-")
        let digits = Range(
            uncheckedBounds: (word.lowerBound &+ (isNegative ? 1 : 0), word.upperBound))
        guard let value = plain(base, digits) else { return nil }
        let seconds = isNegative ? 0 &- Int64(value) : Int64(value)
        return Int32(exactly: seconds).map(Int64.init)
    }

    /// Reads the length of a data block; returns nil unless it is 0 to
    /// ``ProtocolLimits/declaredValueBytes``.
    @inline(__always)
    static func length(_ base: UnsafeRawPointer, _ word: Range<Int>) -> Int? {
        guard word.count <= longest.narrow, let value = plain(base, word),
            value <= UInt64(ProtocolLimits.declaredValueBytes)
        else { return nil }
        return Int(value)
    }

    // MARK: Numbers in strtol syntax

    /// Reads the flags of a storage line, keeping the low 32 bits of a 64-bit number.
    @inline(__always)
    static func looseFlags(_ base: UnsafeRawPointer, _ word: Range<Int>) -> UInt32? {
        if let value = plain(base, word) { return UInt32(truncatingIfNeeded: value) }
        guard let (isNegative, magnitude) = loose(base, word) else { return nil }
        let value = isNegative ? 0 &- magnitude : magnitude
        return isNegative && value >= 1 << 63 ? nil : UInt32(truncatingIfNeeded: value)
    }

    /// Reads the expiry time of a storage line, which is a signed 64-bit number.
    @inline(__always)
    static func looseSeconds(_ base: UnsafeRawPointer, _ word: Range<Int>) -> Int64? {
        if let value = plain(base, word) { return Int64(bitPattern: value) }
        guard let (isNegative, magnitude) = loose(base, word) else { return nil }
        if !isNegative { return Int64(exactly: magnitude) }
        return magnitude <= 1 << 63 ? Int64(truncatingIfNeeded: 0 &- magnitude) : nil
    }

    /// Reads a number's sign and magnitude, or returns nil if `word` has no number or it exceeds 64
    /// bits.
    ///
    /// Whitespace and one sign may precede the digits. Anything may follow the digits after a
    /// whitespace or NUL byte. Since words end at spaces, whitespace here means tabs and similar
    /// bytes.
    @inline(never)
    private static func loose(
        _ base: UnsafeRawPointer, _ word: Range<Int>
    ) -> (isNegative: Bool, magnitude: UInt64)? {
        var offset = word.lowerBound
        while offset < word.upperBound && isWhitespace(ByteScan.byte(base, offset)) { offset &+= 1 }
        var isNegative = false
        if offset < word.upperBound {
            let sign = ByteScan.byte(base, offset)
            isNegative = sign == UInt8(ascii: "-")
            if isNegative || sign == UInt8(ascii: "+") { offset &+= 1 }
        }
        guard let (magnitude, end) = digits(base, from: offset, to: word.upperBound) else {
            return nil
        }
        guard end < word.upperBound else { return (isNegative, magnitude) }
        let next = ByteScan.byte(base, end)
        return next == 0 || isWhitespace(next) ? (isNegative, magnitude) : nil
    }

    /// Returns true for the bytes that C's `isspace` accepts.
    private static func isWhitespace(_ byte: UInt8) -> Bool {
        byte == ByteScan.space || (byte >= 0x09 && byte <= 0x0D)
    }
}
