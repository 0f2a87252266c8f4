// MurmurHash3 for pymemcache's rendezvous hashing, which hashes `NAME-KEY` for each server.

/// The state of the 32-bit MurmurHash3 (Appleby, 2011) after the text that precedes a key.
///
/// A server's name is thus hashed once, and not again for every key.
package struct MurmurState: Hashable, Sendable {
    private var hash: UInt32 = 0
    /// The bytes of an incomplete block, the first in the lowest bits.
    private var pending: UInt32 = 0
    private var length: UInt32 = 0
    private let quotesKeys: Bool

    /// Creates the state after `name` and a hyphen, or the initial state if there is no name.
    package init(name: String? = nil, quotesKeys: Bool) {
        self.quotesKeys = quotesKeys
        if let name {
            for byte in name.utf8 { append(UInt32(byte)) }
            append(UInt32(UInt8(ascii: "-")))
        }
        guard quotesKeys else { return }
        append(UInt32(UInt8(ascii: "b")))
        append(Self.quote)
    }

    /// Returns the hash of the text so far, followed by `key`.
    @inline(__always)
    package func hash(endingWith key: RawSpan) -> UInt32 {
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
        if quotesKeys { state.append(Self.quote) }
        var result = state.hash ^ Self.scrambled(state.pending) ^ state.length
        result = (result ^ result &>> 16) &* 0x85EB_CA6B
        result = (result ^ result &>> 13) &* 0xC2B2_AE35
        return result ^ result &>> 16
    }

    private static var quote: UInt32 { UInt32(UInt8(ascii: "'")) }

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
