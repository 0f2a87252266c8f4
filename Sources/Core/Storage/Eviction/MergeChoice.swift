// Chooses the items of a segment that survive an eviction.

/// Ranks the items of one segment by their reads per byte.
struct ItemRanking {
    private let meanBytes: Int
    private let meanLog: Int
    /// ``EvictionBalance/sizeWeight`` in 256ths.
    private let sizeWeight: Int
    private let pass: UInt64

    /// Creates the ranking for one pass over a segment whose items have a mean size of `meanBytes`.
    ///
    /// `pass` must differ each time, so that no key is always lucky.
    init(meanBytes: Int, sizeWeight: Double, pass: UInt64) {
        (self.meanBytes, meanLog) = (meanBytes, Self.quarterLog(max(1, meanBytes)))
        (self.sizeWeight, self.pass) = (Int(sizeWeight * 256), pass)
    }

    /// Returns a rank from 1 to 63, or 0 for an item that must go.
    ///
    /// Doubling the reads per byte adds four to the rank. An unread item counts half a read if it
    /// is lucky: the chance is the larger the smaller it is than the mean, so that its expected
    /// stay is inversely proportional to its size.
    @inline(__always)
    func rank(_ frequency: Int, bytes: Int, hash: UInt64) -> Int {
        let draw = Int(truncatingIfNeeded: ((hash &+ pass) &* 0x9E37_79B9_7F4A_7C15) >> 56)
        let isLucky = draw &* meanBytes < min(meanBytes &- bytes, meanBytes &* 7 / 8) &* sizeWeight
        let halfReads = max(frequency &* 2, isLucky ? 1 : 0)
        guard halfReads > 0 else { return 0 }
        return max(
            1, min(63, 24 &+ Self.quarterLog(halfReads) &+ meanLog &- Self.quarterLog(bytes)))
    }

    /// Returns 4 × log2(number), interpolating linearly between powers of two.
    @inline(__always)
    private static func quarterLog(_ number: Int) -> Int {
        let log = 63 - number.leadingZeroBitCount
        return log &* 4 &+ ((number &<< 2) &>> log & 3)
    }
}

/// Selects the items of a segment with the highest ranks, up to a byte budget.
struct MergeChoice {
    /// The total size of the items of each rank.
    typealias Histogram = InlineArray<64, Int>

    /// Items ranked above the cutoff are kept; items at the cutoff are kept up to ``tieBytes`` in
    /// total.
    private var cutoff = 0
    private var tieBytes = 0
    /// A hard limit on the bytes kept, because the histogram may be based on a sample.
    private var limit: Int

    /// Finds the rank at which the budget runs out; items of rank 0 are never kept.
    init(_ bytesByRank: Histogram, budget: Int) {
        limit = budget + budget / 6
        var rest = budget
        for rank in stride(from: 63, through: 1, by: -1) {
            guard bytesByRank[rank] <= rest else {
                cutoff = rank
                tieBytes = rest
                return
            }
            rest -= bytesByRank[rank]
        }
    }

    /// True if the items that are worth keeping exceed the budget.
    var isFull: Bool { cutoff > 0 }

    /// Returns true if an item survives; call it exactly once per item.
    mutating func keeps(rank: Int, bytes: Int) -> Bool {
        guard limit >= bytes else { return false }
        if rank <= cutoff {
            guard rank == cutoff && tieBytes >= bytes else { return false }
            tieBytes -= bytes
        }
        limit -= bytes
        return true
    }
}
