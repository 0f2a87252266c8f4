// Returns the memory of buckets that the index no longer needs.
internal import CIntrinsics

/// Keeps a store's index from shrinking, which would hide items from a scan that is in progress.
///
/// A scan holds it (``Store/scanHold``) from its first bucket to its last. Releasing the last
/// reference ends the hold, so an abandoned scan needs no cleanup.
public final class ScanHold: Sendable {}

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
