// A near node's memory of the keys that it was asked for and had no copy of. It is the doorkeeper
// of TinyLFU (Einziger, Friedman and Manes, ACM TOS 13(4), 2017, section 3.4.2), with small counts.
internal import Primitives

/// Approximate counts of recent reads, from 0 to 3.
///
/// The history is measured in keys and not in time, so it works at any request rate. It remembers
/// between one and two windows of distinct keys.
struct ReadHistory: Sendable {
    /// The two-bit counters for each key of a window; with these, a key that was never read seems
    /// to have been in at most one case in eight.
    private static let countersPerKey = 16
    private static let countersPerWord = 32

    private var current, previous: [UInt64]
    /// The number of counters in use in `current`.
    private var used = 0
    private let window: Int
    private let secret: UInt64

    init(window: Int, secret: UInt64) {
        let words = max(1, window * Self.countersPerKey / Self.countersPerWord)
        current = Array(repeating: 0, count: words)
        previous = Array(repeating: 0, count: words)
        self.window = window
        self.secret = secret
    }

    private func place(of hash: KeyHash) -> (word: Int, shift: UInt64) {
        let counter = hash.mixed(with: secret) % UInt64(current.count * Self.countersPerWord)
        return (Int(counter) / Self.countersPerWord, counter % UInt64(Self.countersPerWord) * 2)
    }

    /// Counts a read, and returns the number of earlier reads of its key.
    @discardableResult
    mutating func count(_ hash: KeyHash) -> Int {
        let (word, shift) = place(of: hash)
        let (recent, older) = (current[word] >> shift & 3, previous[word] >> shift & 3)
        if recent < 3 { current[word] += 1 << shift }
        if recent == 0 { used += 1 }
        if used >= window {
            swap(&current, &previous)
            for index in current.indices { current[index] = 0 }
            used = 0
        }
        return Int(min(3, recent + older))
    }

    /// Makes the next read of a key count as at least its second.
    mutating func remember(_ hash: KeyHash) {
        let (word, shift) = place(of: hash)
        if current[word] >> shift & 3 == 0 { count(hash) }
    }
}
