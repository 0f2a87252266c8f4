// Tells whether near nodes may have copies under a prefix, without a search of the directory.
internal import Primitives

/// A Bloom filter of the beginnings of the keys that near nodes have fetched from one shard.
///
/// A key's beginnings are its first byte, and all bytes up to each one that is no letter or digit.
/// A filter cannot forget a key, so a new one is begun once all older copies must have expired.
struct CopiedPrefixes: Sendable {
    /// The least time for which a key is remembered.
    static let memory = Interval(nanoseconds: NearFetches.ageNanoseconds / 10 * 11)

    /// The words of the filter that is being filled, and of the one before it.
    private var words: [(current: UInt64, previous: UInt64)] = []
    private let capacity: Int
    private let secret: UInt64
    private var nextFilter = Instant.distantPast

    init(byteLimit: Int, secret: UInt64) {
        capacity = max(1, byteLimit / 16)
        self.secret = secret
    }

    /// Calls `body` with the word and the bits of each beginning of `text`.
    private func forEachBeginning(of text: [UInt8], _ body: (Int, UInt64) -> Void) {
        var hash: UInt64 = 1
        for (place, byte) in text.enumerated() {
            hash = hash &* 0x100_0000_01B3 &+ UInt64(byte)
            guard place == 0 || (byte | 32) &- 97 >= 26 && byte &- 48 >= 10 else { continue }
            let bits = KeyHash(value: hash).mixed(with: secret)
            let word = Int(bits.multipliedFullWidth(by: UInt64(capacity)).high)
            body(word, 1 &<< bits | 1 &<< (bits >> 6))
        }
    }

    mutating func insert(_ key: [UInt8], at now: Instant) {
        var words = exchange(&self.words, with: [])
        if now >= nextFilter {
            words = (0..<capacity).map { (0, words.isEmpty ? 0 : words[$0].current) }
            nextFilter = now + Self.memory
        }
        forEachBeginning(of: key) { words[$0].current |= $1 }
        self.words = words
    }

    /// Returns false if no key with this prefix can have a copy.
    func mayContain(_ prefix: [UInt8]) -> Bool {
        guard !words.isEmpty else { return false }
        var isPossible = true
        forEachBeginning(of: prefix) { word, bits in
            if (words[word].current | words[word].previous) & bits != bits { isPossible = false }
        }
        return isPossible
    }
}
