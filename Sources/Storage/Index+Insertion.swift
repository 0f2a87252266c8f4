// Inserts items into the index. A new item replaces a ghost (the marker of an evicted item) or an
// empty word in its bucket chain. If there is neither, the chain is extended.
internal import CIntrinsics

extension Index {
    /// Inserts an item that is not in the index yet.
    ///
    /// If its key has a ghost no older than `memory`, the item starts with a frequency of 1.
    ///
    /// - Parameters:
    /// - mixed: The key's mixed hash.
    /// - position: The item's position in the segments.
    /// - time: The current time, in the unit of ``bury(_:at:)``.
    /// - memory: The maximum age of a ghost that is still honoured.
    /// - Returns: The item's index word; nil if the chain is at its length limit.
    mutating func insert(
        _ mixed: UInt64, _ position: ItemPosition, at time: UInt64, memory: UInt64
    ) -> Word? {
        let tag = Self.tag(mixed)
        let chain = bucket(bucketNumber(mixed))
        let place = findPlace(chain, tag: tag, at: time)
        let isKnown = place.ghostAge <= memory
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
    }

    @inline(__always)
    private func findPlace(_ chain: Word, tag: UInt64, at time: UInt64) -> Place {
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
                if Self.isItem(word) || word >> Self.tagShift == 0 { continue }
                let isTrace = word & Self.traceBit != 0
                let age = isTrace ? Self.timeMask : (time &- word) & Self.timeMask
                if (word ^ tag) >> Self.tagShift == 0 {
                    return Place(
                        last: place.last, word: place.last + slot, ghostAge: isTrace ? .max : age)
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

    /// Appends an overflow bucket to a chain and stores `value` in it.
    ///
    /// The final entry of `last` moves there too, to make room for the link. Call this only if
    /// every entry of the chain is an item or a link.
    private mutating func extend(_ last: Word, with value: UInt64, chain: Word) -> Word? {
        guard chainLength(chain) < Self.chainLimit, let number = takeOverflow() else { return nil }
        let fresh = overflowBase + Int(number) * Self.wordsPerBucket
        kiln_store_relaxed(fresh, kiln_load_relaxed(last + 7))
        kiln_store_relaxed(fresh + 1, value)
        for slot in 2..<Self.wordsPerBucket { kiln_store_relaxed(fresh + slot, 0) }
        kiln_store_relaxed(last + 7, number)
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

    private mutating func takeOverflow() -> UInt64? {
        if overflowFree != 0 {
            let number = overflowFree
            overflowFree = kiln_load_relaxed(overflowBase + Int(number) * Self.wordsPerBucket)
            return number
        }
        guard overflowUsed < overflowLimit else { return nil }
        defer { overflowUsed += 1 }
        return UInt64(overflowUsed)
    }
}
