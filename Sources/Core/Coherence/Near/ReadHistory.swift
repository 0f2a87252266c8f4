// A near node's memory of the keys that it was asked for and had no copy of. It is the doorkeeper
// of TinyLFU (Einziger, Friedman and Manes, ACM TOS 13(4), 2017, section 3.4.2), with small counts.
internal import Primitives

/// Approximate counts of recent reads, from 0 to 3.
///
/// The history is measured in keys and not in time, so it works at any request rate. It remembers
/// between one and two windows of distinct keys.
struct ReadHistory: Sendable {
    /// The counters of the keys that share one word, in both windows.
    private struct Block {
        var current: UInt64 = 0
        var previous: UInt64 = 0
    }

    /// A key's three counters among the 32 of a word; its count is the lowest of them.
    private struct Counters {
        /// The lower bit of each counter.
        let mask: UInt64

        init(_ bits: UInt64) {
            mask = 1 &<< (bits & 62) | 1 &<< (bits >> 6 & 62) | 1 &<< (bits >> 12 & 62)
        }

        /// Returns the mask of the counters that are above `count`, which is less than 3.
        func above(_ count: Int, in word: UInt64) -> UInt64 {
            mask & (count == 0 ? word | word >> 1 : count == 1 ? word >> 1 : word & word >> 1)
        }

        func count(in word: UInt64) -> Int { (0..<3).first { above($0, in: word) != mask } ?? 3 }
    }

    /// The keys of a window that share a block; with these, a key that was never read seems to have
    /// been in at most one case in thirty.
    private static let keysPerBlock = 2

    private var blocks: [Block]
    /// The number of keys in the current window.
    private var used = 0
    private let window: Int
    private let secret: UInt64

    init(window: Int, secret: UInt64) {
        blocks = Array(repeating: Block(), count: max(1, window / Self.keysPerBlock))
        self.window = window
        self.secret = secret
    }

    private func place(of hash: KeyHash) -> (block: Int, Counters) {
        let bits = hash.mixed(with: secret)
        return (Int(bits.multipliedFullWidth(by: UInt64(blocks.count)).high), Counters(bits))
    }

    /// Counts a read, and returns the number of earlier reads of its key.
    @discardableResult
    mutating func count(_ hash: KeyHash) -> Int {
        let (index, counters) = place(of: hash)
        let block = blocks[index]
        let recent = counters.count(in: block.current)
        // Raising only the lowest counters adds the least to the counts of other keys.
        if recent < 3 {
            blocks[index].current += counters.mask ^ counters.above(recent, in: block.current)
        }
        if recent == 0 { used += 1 }
        if used >= window {
            for index in blocks.indices { blocks[index] = Block(previous: blocks[index].current) }
            used = 0
        }
        return min(3, recent + counters.count(in: block.previous))
    }

    /// Makes the next read of a key count as at least its second.
    mutating func remember(_ hash: KeyHash) {
        let (index, counters) = place(of: hash)
        if counters.count(in: blocks[index].current) == 0 { count(hash) }
    }
}
