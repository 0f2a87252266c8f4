// Grows the index one bucket at a time, and iterates over its buckets.
internal import CIntrinsics

extension Index {
    var wantsToGrow: Bool {
        itemCount &* 2 > bucketCount &* Self.doubledLoad && bucketCount < bucketLimit
    }

    /// Visits the item positions in the next bucket to split, so that their keys can be prefetched.
    @inline(__always)
    func forEachInNextSplit(_ body: (ItemPosition) -> Void) {
        let chain = bucket(split)
        for slot in 0..<Self.wordsPerBucket {
            let word = kiln_load_relaxed(chain + slot)
            if Self.isItem(word) { body(ItemPosition(word: word)) }
        }
    }

    /// Splits one bucket, reading and writing at most `chainLimit` buckets.
    ///
    /// - Parameter mixedHash: Returns the mixed hash of the key at a position; the index stores
    ///   only 12 bits of it.
    mutating func grow(mixedHash: (ItemPosition) -> UInt64) {
        let old = bucket(split)
        let newNumber = UInt64(split) | (levelMask + 1)
        let fresh = bucket(Int(newNumber))
        var words = InlineArray<96, UInt64>(repeating: 0)
        let count = drain(old, into: &words, at: 0)
        for slot in 0..<Self.wordsPerBucket { kiln_store_relaxed(fresh + slot, 0) }
        let fullMask = levelMask << 1 | 1
        for position in 0..<count where Self.isItem(words[position]) {
            let word = words[position]
            let number = mixedHash(ItemPosition(word: word)) & fullMask
            _ = insert(word, chain: number == newNumber ? fresh : old)
        }
        split += 1
        if split > Int(levelMask) {
            levelMask = fullMask
            split = 0
        }
        publishGeometry()
        kiln_prefetch_write(bucket(split))
        kiln_prefetch_write(bucket(split | Int(levelMask + 1)))
    }

    /// Moves the items and markers of a chain into `words`, and frees its overflow buckets.
    ///
    /// - Returns: The position in `words` after the last entry.
    mutating func drain(_ chain: Word, into words: inout InlineArray<96, UInt64>, at start: Int)
        -> Int
    {
        var count = start
        var current: Word? = chain
        while let bucket = current {
            current = next(after: bucket)
            for slot in 0..<Self.wordsPerBucket {
                let word = kiln_load_relaxed(bucket + slot)
                if word >> Self.tagShift != 0 {
                    words[count] = word
                    count += 1
                }
                kiln_store_relaxed(bucket + slot, 0)
            }
            if bucket != chain {
                overflowNumbers.release((bucket - overflowBase) / Self.wordsPerBucket)
            }
        }
        return count
    }

    // MARK: Walking

    /// Calls `body` with each item entry in a bucket and its overflow buckets.
    func forEach(bucket number: Int, _ body: (Word) -> Void) {
        var current: Word? = bucket(number)
        while let words = current {
            for slot in 0..<Self.wordsPerBucket where Self.isItem(kiln_load_relaxed(words + slot)) {
                body(words + slot)
            }
            current = next(after: words)
        }
    }
}

// MARK: Shrinking

// Returns the memory of buckets that the index no longer needs.

/// Keeps a store's index from shrinking, which would hide items from a scan that is in progress.
///
/// A ``ShardCursor`` holds it from its first bucket to its last. Releasing the last
/// reference ends the hold, so an abandoned scan needs no cleanup.
final class ScanHold: Sendable {}

extension Index {
    /// The number of buckets (64 KiB) below which shrinking would gain too little.
    private static let leastShrunkBuckets = 1024
    /// The number of items at which an overflow bucket is freed; more would soon need it again.
    static let foldLimit = 6

    /// True if the buckets hold fewer than four items on average.
    var wantsToShrink: Bool { itemCount < bucketCount * 4 && bucketCount > Self.leastShrunkBuckets }

    /// Undoes the last split; false if the two chains together are too long for one.
    mutating func shrink() -> Bool {
        let mask = split == 0 ? levelMask >> 1 : levelMask
        let last = bucketCount - 1
        let (chain, other) = (bucket(last & Int(mask)), bucket(last))
        var count = 0
        forEach(bucket: last) { _ in count += 1 }
        forEach(bucket: last & Int(mask)) { _ in count += 1 }
        guard count <= Self.chainLimit * (Self.wordsPerBucket - 1),
            overflowUsed + Self.chainLimit <= overflowLimit
        else { return false }
        rewrite(chain, adding: other)
        (levelMask, split) = (mask, last & Int(mask))
        publishGeometry()
        return true
    }

    /// Packs the items of one or two chains into the fewest buckets, keeping the markers that fit.
    mutating func rewrite(_ chain: Word, adding other: Word? = nil) {
        var words = InlineArray<96, UInt64>(repeating: 0)
        var count = drain(chain, into: &words, at: 0)
        if let other { count = drain(other, into: &words, at: count) }
        for place in 0..<count where Self.isItem(words[place]) {
            guard insert(words[place], chain: chain) != nil else {
                preconditionFailure("a rewritten index chain has no room for its items")
            }
        }
        for place in 0..<count where !Self.isItem(words[place]) {
            guard let empty = emptyWord(chain) else { return }
            kiln_store_relaxed(empty, words[place])
        }
    }
}
