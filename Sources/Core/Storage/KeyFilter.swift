// A Bloom filter ("Space/time trade-offs in hash coding with allowable errors", CACM 1970) of the
// keys that changed while a node was down. A false positive costs one miss.
public import Primitives

/// An approximate set of keys, with false positives but no false negatives.
public struct KeyFilter: Equatable, Sendable {
    /// The default size in bits, which gives 3 % false positives at 100,000 keys.
    public static let bitCount = 1 << 20

    private var words: [UInt64]
    /// The number of keys added, excluding those that already appeared to be present.
    public private(set) var count = 0

    /// An empty set; `bitCount` is a power of two, at least 64.
    public init(bitCount: Int = Self.bitCount) {
        precondition(
            bitCount >= 64 && bitCount & (bitCount - 1) == 0,
            "the filter size must be a power of two and at least 64 bits, not \(bitCount)")
        words = [UInt64](repeating: 0, count: bitCount / 64)
    }

    /// True once the false positive rate reaches about 40 %.
    public var isFull: Bool { count > words.count * 64 / 5 * 2 }

    /// Adds a key.
    public mutating func insert(_ hash: KeyHash) {
        guard !contains(hash) else { return }
        let (one, other) = bits(of: hash)
        words[one >> 6] |= 1 << UInt64(one & 63)
        words[other >> 6] |= 1 << UInt64(other & 63)
        count += 1
    }

    /// Returns true if a key may have been added; never false for one that was.
    public func contains(_ hash: KeyHash) -> Bool {
        let (one, other) = bits(of: hash)
        return words[one >> 6] >> UInt64(one & 63) & words[other >> 6] >> UInt64(other & 63) & 1
            == 1
    }

    /// Returns the positions of a key's two filter bits.
    ///
    /// They come from the low hash bits, because keys in one range of the ring share the high bits.
    private func bits(of hash: KeyHash) -> (Int, Int) {
        let mask = words.count * 64 - 1
        return (Int(hash.value & 0xFFFF_FFFF) & mask, Int(hash.value >> 24 & 0xFFFF_FFFF) & mask)
    }
}

extension KeyFilter {
    /// Creates an empty filter of the same size as an encoded one; nil if that size is invalid.
    public init?(sizeOf bytes: RawSpan) {
        let count = bytes.byteCount * 8
        guard count >= 64, count <= Self.bitCount, count & (count - 1) == 0 else { return nil }
        self.init(bitCount: count)
    }

    /// Appends the filter's bits, little-endian.
    public func encode(into writer: inout ByteWriter) {
        writer.reserve(words.count * 8)
        for word in words { writer.appendReserved(word: word, length: 8) }
    }

    /// Adds all keys of an encoded filter; false if its size differs.
    public mutating func formUnion(_ bytes: RawSpan) -> Bool {
        guard bytes.byteCount == words.count * 8 else { return false }
        for index in words.indices {
            words[index] |= UInt64(
                littleEndian: bytes.unsafeLoadUnaligned(
                    fromByteOffset: index * 8, as: UInt64.self))
        }
        return true
    }
}
