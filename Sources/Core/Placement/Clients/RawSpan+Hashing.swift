// Reads a key in the units that client libraries hash.

extension RawSpan {
    /// Returns the byte at `offset`, which the caller has checked.
    @inline(__always)
    func byte(at offset: Int) -> UInt32 {
        UInt32(unsafeLoad(fromUncheckedByteOffset: offset, as: UInt8.self))
    }

    /// Like ``byte(at:)``, but may extend the sign, as C does for a `char` on x86.
    @inline(__always)
    func byte(at offset: Int, isSigned: Bool) -> UInt32 {
        let byte = byte(at: offset)
        return isSigned ? UInt32(truncatingIfNeeded: Int8(truncatingIfNeeded: byte)) : byte
    }

    /// Decodes the UTF-8 character at `offset`, which the caller has checked, and moves past it.
    ///
    /// Invalid text gives some value, which is the same on every node.
    @inline(__always)
    func character(at offset: inout Int) -> UInt32 {
        let first = byte(at: offset)
        offset &+= 1
        guard first >= 0xC0 else { return first }
        let following = first < 0xE0 ? 1 : first < 0xF0 ? 2 : 3
        var value = first & 0x3F &>> UInt32(following)
        for _ in 0..<following where offset < byteCount {
            value = value &<< 6 | byte(at: offset) & 0x3F
            offset &+= 1
        }
        return value
    }

    /// Returns the four bytes at `offset`, which the caller has checked, as a little-endian number.
    @inline(__always)
    func word(at offset: Int) -> UInt32 {
        UInt32(littleEndian: unsafeLoadUnaligned(fromUncheckedByteOffset: offset, as: UInt32.self))
    }
}
