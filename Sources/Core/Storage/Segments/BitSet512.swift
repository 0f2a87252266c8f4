// A small bit set, for finding the lists that are not empty without visiting the others.

/// A set of numbers below 512.
struct BitSet512: Sendable {
    private var words = InlineArray<8, UInt64>(repeating: 0)

    subscript(number: Int) -> Bool {
        get { words[number >> 6] >> (number & 63) & 1 == 1 }
        set {
            let bit = UInt64(1) << (number & 63)
            words[number >> 6] = newValue ? words[number >> 6] | bit : words[number >> 6] & ~bit
        }
    }

    /// Returns the lowest member that is at least `start`.
    func first(from start: Int) -> Int? {
        var (word, mask) = (start >> 6, UInt64.max << (start & 63))
        while word < words.count {
            let bits = words[word] & mask
            if bits != 0 { return word << 6 + bits.trailingZeroBitCount }
            (word, mask) = (word + 1, .max)
        }
        return nil
    }

    /// The highest member.
    var last: Int? {
        let word = words.indices.last { words[$0] != 0 }
        return word.map { $0 << 6 + 63 - words[$0].leadingZeroBitCount }
    }
}
