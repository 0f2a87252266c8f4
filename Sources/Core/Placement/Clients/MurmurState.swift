// MurmurHash3 for pymemcache's rendezvous hashing, which hashes `NAME-KEY` for each server.

/// The state of the 32-bit MurmurHash3 (Appleby, 2011) after the text that precedes a key.
///
/// A server's name is thus hashed once, and not again for every key.
package struct MurmurState: Hashable, Sendable {
    private var hash: UInt32 = 0
    /// The bytes of an incomplete block, the first in the lowest bits.
    private var pending: UInt32 = 0
    private var length: UInt32 = 0
    private let kind: ClientHash

    /// Creates the state after `name` and a hyphen, or the initial state if there is no name.
    package init(_ kind: ClientHash, name: String? = nil) {
        self.kind = kind
        if let name {
            for byte in name.utf8 { append(UInt32(byte)) }
            append("-")
        }
        if kind.plain == .murmur3Bytes { append("b") }
        if kind == .murmur3Bytes { append("'") }
    }

    /// Returns the hash of the text so far, followed by `key`.
    @inline(__always)
    package func hash(endingWith key: RawSpan) -> UInt32 {
        guard kind == .murmur3 || kind == .murmur3Bytes else { return variantHash(of: key) }
        var (state, offset) = (self, 0)
        let shift = UInt64(length & 3) &* 8
        while offset &+ 4 <= key.byteCount {
            let joined = UInt64(key.word(at: offset)) &<< shift | UInt64(state.pending)
            state.absorb(UInt32(truncatingIfNeeded: joined))
            state.pending = UInt32(truncatingIfNeeded: joined &>> 32)
            offset &+= 4
        }
        state.length &+= UInt32(truncatingIfNeeded: offset)
        while offset < key.byteCount {
            state.append(key.byte(at: offset))
            offset &+= 1
        }
        if kind == .murmur3Bytes { state.append("'") }
        return state.result
    }

    @inline(never)
    private func variantHash(of key: RawSpan) -> UInt32 {
        var (state, offset) = (self, 0)
        if kind == .murmur3Escaped {
            state.appendEscaped(key)
        } else {
            while offset < key.byteCount { state.append(key.character(at: &offset) & 0xFF) }
        }
        return state.result
    }

    /// Appends a key in quotes, as Python prints `bytes` without control characters.
    private mutating func appendEscaped(_ key: RawSpan) {
        func has(_ sign: Unicode.Scalar) -> Bool {
            (0..<key.byteCount).contains { key.byte(at: $0) == sign.value }
        }
        let quote: Unicode.Scalar = has("'") && !has("\"") ? "\"" : "'"
        append(quote)
        for offset in 0..<key.byteCount {
            let byte = key.byte(at: offset)
            if byte > 0x7E || byte == quote.value || byte == UInt8(ascii: "\\") { append("\\") }
            guard byte > 0x7E else {
                append(byte)
                continue
            }
            append("x")
            appendHexadecimal(byte &>> 4)
            appendHexadecimal(byte & 15)
        }
        append(quote)
    }

    private mutating func appendHexadecimal(_ digit: UInt32) {
        append(digit &+ UInt32(digit < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10))
    }

    @inline(__always)
    private var result: UInt32 {
        var result = hash ^ Self.scrambled(pending) ^ length
        result = (result ^ result &>> 16) &* 0x85EB_CA6B
        result = (result ^ result &>> 13) &* 0xC2B2_AE35
        return result ^ result &>> 16
    }

    @inline(__always)
    private mutating func append(_ sign: Unicode.Scalar) { append(sign.value) }

    @inline(__always)
    private mutating func append(_ byte: UInt32) {
        pending |= byte &<< ((length & 3) &* 8)
        length &+= 1
        guard length & 3 == 0 else { return }
        absorb(pending)
        pending = 0
    }

    @inline(__always)
    private mutating func absorb(_ block: UInt32) {
        hash ^= Self.scrambled(block)
        hash = (hash &<< 13 | hash &>> 19) &* 5 &+ 0xE654_6B64
    }

    @inline(__always)
    private static func scrambled(_ block: UInt32) -> UInt32 {
        let product = block &* 0xCC9E_2D51
        return (product &<< 15 | product &>> 17) &* 0x1B87_3593
    }
}
