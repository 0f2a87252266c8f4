// Inserts items into the index. A new item replaces a ghost (the marker of an evicted item) or an
// empty word in its bucket chain. If there is neither, the chain is extended.
internal import CIntrinsics

extension Index {
    /// Inserts an item that is not in the index yet.
    ///
    /// If its key has a recent ghost, the item starts with a frequency of 1.
    ///
    /// - Parameters:
    /// - mixed: The key's mixed hash.
    /// - position: The item's position in the segments.
    /// - clock: The current time of ghosts.
    /// - Returns: The item's index word; nil if the chain is at its length limit.
    mutating func insert(_ mixed: UInt64, _ position: ItemPosition, at clock: GhostClock) -> Word? {
        let tag = Self.tag(mixed)
        let chain = bucket(bucketNumber(mixed))
        var place = findPlace(chain, tag: tag, at: clock)
        if place.last != chain && place.itemCount < Self.foldLimit {
            // Without this, churn would in time leave every bucket with an overflow bucket.
            rewrite(chain)
            place = findPlace(chain, tag: tag, at: clock)
        }
        let isKnown = place.ghostAge <= Ghost.longestAge
        let value = tag | (isKnown ? 1 : 0) << Self.frequencyShift | position.bits
        if let word = place.word {
            kiln_store_relaxed(word, value)
            itemCount += 1
            return word
        }
        guard let word = extend(place.last, with: value, chain: chain) else { return nil }
        itemCount += 1
        return word
    }

    /// The result of searching a bucket chain for an entry to hold a new item.
    private struct Place {
        /// The last bucket inspected.
        var last: Word
        /// The index entry to overwrite.
        ///
        /// In order of preference: this key's eviction marker, an empty entry, or the oldest
        /// marker.
        var word: Word?
        /// The time since this key was evicted; `.max` if the index has no record of that.
        var ghostAge = UInt64.max
        /// The number of items in the chain; `.max` if the search ended early.
        var itemCount = 0
    }

    @inline(__always)
    private func findPlace(_ chain: Word, tag: UInt64, at clock: GhostClock) -> Place {
        var place = Place(last: chain)
        var oldest: Word?
        var oldestAge: UInt64 = 0
        while true {
            for slot in 0..<Self.wordsPerBucket {
                let word = kiln_load_relaxed(place.last + slot)
                if word == 0 {
                    if place.word == nil { place.word = place.last + slot }
                    continue
                }
                if word >> Self.tagShift == 0 { continue }
                if Self.isItem(word) {
                    place.itemCount &+= 1
                    continue
                }
                let age = Self.ghost(word, at: clock)?.age ?? .max
                if (word ^ tag) >> Self.tagShift == 0 {
                    return Place(
                        last: place.last, word: place.last + slot, ghostAge: age, itemCount: .max)
                }
                if age >= oldestAge {
                    oldestAge = age
                    oldest = place.last + slot
                }
            }
            guard let following = next(after: place.last) else { break }
            place.last = following
        }
        place.word = place.word ?? oldest
        return place
    }

    /// Stores `value` in the first empty entry of a bucket chain, extending the chain if it is
    /// full.
    ///
    /// The chain must contain no eviction markers.
    mutating func insert(_ value: UInt64, chain: Word) -> Word? {
        var current = chain
        while true {
            for slot in 0..<Self.wordsPerBucket where kiln_load_relaxed(current + slot) == 0 {
                kiln_store_relaxed(current + slot, value)
                return current + slot
            }
            guard let following = next(after: current) else {
                return extend(current, with: value, chain: chain)
            }
            current = following
        }
    }

    /// Returns the first empty entry of a bucket chain.
    func emptyWord(_ chain: Word) -> Word? {
        var current: Word? = chain
        while let words = current {
            for slot in 0..<Self.wordsPerBucket where kiln_load_relaxed(words + slot) == 0 {
                return words + slot
            }
            current = next(after: words)
        }
        return nil
    }

    /// Appends an overflow bucket to a chain and stores `value` in it.
    ///
    /// The final entry of `last` moves there too, to make room for the link. Call this only if
    /// every entry of the chain is an item or a link.
    private mutating func extend(_ last: Word, with value: UInt64, chain: Word) -> Word? {
        guard chainLength(chain) < Self.chainLimit,
            let number = overflowNumbers.take(limit: overflowLimit)
        else { return nil }
        let fresh = overflowBase + number * Self.wordsPerBucket
        kiln_store_relaxed(fresh, kiln_load_relaxed(last + 7))
        kiln_store_relaxed(fresh + 1, value)
        for slot in 2..<Self.wordsPerBucket { kiln_store_relaxed(fresh + slot, 0) }
        kiln_store_relaxed(last + 7, UInt64(number))
        return fresh + 1
    }

    private func chainLength(_ chain: Word) -> Int {
        var length = 1
        var current = chain
        while let following = next(after: current) {
            length += 1
            current = following
        }
        return length
    }
}
