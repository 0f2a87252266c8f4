// When the reserved items exceed their limit, the most useful ones that fit it stay protected.
//
// Items are ranked by their idle time, in which an unread item ages faster than one that was read,
// and a second copy much faster. A sample gives the idle time at which the limit is reached. Older
// items compete with the ordinary ones, but older second copies are removed as soon as memory is
// short. They would otherwise displace items that fit without backups.
//
// A value that can go to flash takes no part: it is not lost there, but a smaller item would be.
internal import Primitives

/// The choice of one store's protected items.
struct ReserveRanking {
    /// The factors by which an unread item and a second copy age faster than an item that was read.
    private static let (unreadFactor, secondCopyFactor) = (4, 32)

    /// Returns true for the key of an item that this node keeps only for its owner.
    var isSecondCopy: (UnsafeRawBufferPointer) -> Bool = { _ in false }
    /// The sizes of the values that can go to flash; nil without flash.
    var flashSizes: ClosedRange<Int>?
    /// The highest idleness that is protected; nil if all items fit, or none is protected.
    var idleLimit: Int?
    /// The time and the store's ``Store/nextSequence`` at which the limit was computed.
    var review: (second: UInt32, sequence: UInt64) = (0, 0)
    /// The position of the next sample.
    var sampled: ShardCursor?
    /// The position of the removal of second copies, while it runs.
    var trimmed: ShardCursor?

    /// Forgets the limit, because all items fit or too few are known.
    mutating func end() { (idleLimit, trimmed) = (nil, nil) }

    /// Returns true unless an item's value is on flash or can go there.
    func ranks(_ layout: ItemLayout) -> Bool {
        !layout.isReference && flashSizes?.contains(layout.valueCount) != true
    }

    /// Returns an item's weighted idle time.
    func idleness(of layout: ItemLayout, isSecondCopy: Bool) -> Int {
        // A scan sends idle items as unread, and their copies must not pass for new sessions.
        let isAgeUnknown =
            isSecondCopy && !layout.wasFetched && layout.version.writtenEpoch < layout.version.epoch
        let seconds = max(
            0, isAgeUnknown ? Int(UInt32.max) : Int(review.second) - Int(layout.accessSecond))
        // Items of the same second get an arbitrary order, so that some of them can be protected.
        let fraction = Int(KeyHash(of: layout.key.bytes).value >> 32 & 0xFF)
        let factor =
            isSecondCopy ? Self.secondCopyFactor : layout.wasFetched ? 1 : Self.unreadFactor
        return (seconds << 8 + fraction) * factor
    }

    /// Returns true if a reserved item is protected; all but second copies are while those go.
    func protects(_ layout: ItemLayout) -> Bool {
        guard let idleLimit, ranks(layout) else { return false }
        let isCopy = isSecondCopy(layout.key)
        return trimmed != nil && !isCopy || idleness(of: layout, isSecondCopy: isCopy) <= idleLimit
    }
}

extension Store {
    /// The items in a sample, and the most buckets that are searched for them.
    private static let (sampleItems, sampleBuckets) = (256, 1_024)
    /// The fewest items from which a limit is computed.
    private static let fewestSampled = 8
    /// A new sample is taken whenever this part of the memory has been written.
    private static let reviewsPerTurnover = 64
    /// Second copies are removed once the unprotected ones are this part of the reserved bytes.
    private static let trimmedPart = 16

    /// Sets the function that recognises the keys which this node keeps only for their owners.
    public mutating func identifySecondCopies(
        by isSecondCopy: @escaping (UnsafeRawBufferPointer) -> Bool
    ) {
        // Assigning the closure in place would leak the old one in optimised builds of Swift 6.3.
        _ = exchange(&reserve.ranking.isSecondCopy, with: isSecondCopy)
    }

    /// Computes the idle limit again if that is due; call this when memory is short.
    mutating func rankReserved(at now: Instant) {
        guard reserve.fittingShare > 0, reserve.fittingShare < 1, !reserve.coversAll else { return }
        let (last, second) = (reserve.ranking.review, Self.second(now))
        guard
            reserve.ranking.idleLimit == nil || second != last.second
                || nextSequence &- last.sequence > heldBytes / Self.reviewsPerTurnover
        else { return }
        reserve.ranking.review = (second, nextSequence)
        reserve.ranking.flashSizes = flash.device?.valueBytes
        let sample = sampleReserved(at: now).sorted { $0.idleness < $1.idleness }
        guard sample.count >= Self.fewestSampled else { return reserve.ranking.end() }
        let bytes = sample.reduce(0) { $0 + $1.bytes }
        var (room, limit, surplus) = (Int(Double(bytes) * reserve.fittingShare), -1, 0)
        for item in sample where item.isRanked {
            room -= item.bytes
            if room >= 0 { limit = item.idleness } else if item.isCopy { surplus += item.bytes }
        }
        reserve.ranking.idleLimit = room >= 0 ? .max : limit
        if surplus * Self.trimmedPart > bytes, reserve.ranking.trimmed == nil {
            reserve.ranking.trimmed = ShardCursor(bucketsPerStep: Self.reserveBuckets)
        }
    }

    private typealias Sampled = (idleness: Int, bytes: Int, isCopy: Bool, isRanked: Bool)

    private mutating func sampleReserved(at now: Instant) -> [Sampled] {
        let start = ShardCursor(samplingEvery: 1, bucketsPerStep: Self.sampleBuckets)
        var cursor = reserve.ranking.sampled ?? start
        let known = reserve
        var sample: [Sampled] = []
        // A sample that reaches the last bucket continues with the first.
        for _ in 0..<2 {
            visit(&cursor, at: now) { item in
                guard known.covers(item.layout) else { return true }
                let isCopy = known.ranking.isSecondCopy(item.layout.key)
                let bytes = item.layout.bytes + (item.layout.flashValue?.place.count ?? 0)
                let idleness = known.ranking.idleness(of: item.layout, isSecondCopy: isCopy)
                sample.append((idleness, bytes, isCopy, known.ranking.ranks(item.layout)))
                return sample.count < Self.sampleItems
            }
            guard cursor.isFinished else { break }
            cursor = start
        }
        reserve.ranking.sampled = cursor
        return sample
    }

    /// Removes the next second copies that are not protected, and returns true if more may follow.
    @discardableResult
    mutating func trimSecondCopies(at now: Instant) -> Bool {
        guard var cursor = reserve.ranking.trimmed else { return false }
        let known = reserve
        var surplus: [Item] = []
        visit(&cursor, at: now) { item in
            guard known.covers(item.layout), known.ranking.ranks(item.layout) else { return true }
            if !known.ranking.protects(item.layout) { surplus.append(item) }
            return true
        }
        for item in surplus where info(Index.position(item.word).slot).pointee.pins == 0 {
            evicted(item.layout, frequency: Index.frequency(item.word), at: now)
            remove(item)
        }
        reserve.ranking.trimmed = cursor.isFinished ? nil : cursor
        return !cursor.isFinished
    }
}
