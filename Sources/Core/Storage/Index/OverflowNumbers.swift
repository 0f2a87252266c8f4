// Allocates the overflow buckets of an index.

/// The numbers of the overflow buckets, handed out lowest first so that the highest become free.
///
/// The free buckets form a skew heap (Sleator and Tarjan, SIAM J. Computing 15(1), 1986). Word 0 of
/// each holds ``freeMark``, and words 1 and 2 hold its children. A number at or above ``end``
/// counts as no child, and so do its descendants, which are higher still.
struct OverflowNumbers {
    /// The value of a free bucket's first word, which is neither an item nor a marker.
    private static let freeMark: UInt64 = 1
    private static let none = Int.max

    private let base: Index.Word
    /// One past the highest bucket in use, starting at 1 because a link to 0 would look empty.
    private(set) var end = 1
    private(set) var root = none

    /// Creates the allocator for the buckets that start at `base`.
    init(base: Index.Word) { self.base = base }

    /// Continues with the heap that a previous process has left in the buckets.
    mutating func resume(end: Int, root: Int) { (self.end, self.root) = (end, root) }

    /// Returns the lowest free number; nil if all numbers below `limit` are in use.
    mutating func take(limit: Int) -> Int? {
        if root < end {
            let lowest = root
            root = merge(Int(words(lowest)[1]), Int(words(lowest)[2]))
            return lowest
        }
        guard end < limit else { return nil }
        root = Self.none
        end += 1
        return end - 1
    }

    mutating func release(_ number: Int) {
        let bucket = words(number)
        (bucket[0], bucket[1], bucket[2]) = (Self.freeMark, UInt64(Self.none), UInt64(Self.none))
        root = merge(root, number)
        while end > 1 && words(end - 1)[0] == Self.freeMark { end -= 1 }
    }

    private func words(_ number: Int) -> Index.Word { base + number * Index.wordsPerBucket }

    /// Merges two heaps and returns the new root.
    private func merge(_ first: Int, _ second: Int) -> Int {
        var (lower, higher) = (min(first, second), max(first, second))
        let root = lower
        while higher < end {
            let node = words(lower)
            let right = Int(node[2])
            (lower, higher) = (min(right, higher), max(right, higher))
            (node[2], node[1]) = (node[1], UInt64(lower))
        }
        return root
    }
}
