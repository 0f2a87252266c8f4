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
