// Chooses the items of a segment that survive an eviction.

/// Selects the most valuable items of a segment, up to a byte budget.
struct MergeChoice {
    /// The total size of the items of each rank.
    typealias Histogram = InlineArray<64, Int>

    /// Items ranked above the cutoff are kept; items at the cutoff are kept up to ``tieBytes`` in
    /// total.
    private var cutoff = 0
    private var tieBytes = 0
    /// A hard limit on the bytes kept, because the histogram may be based on a sample.
    private var limit: Int

    /// Finds the rank at which the budget runs out; items that were never read are never kept.
    init(_ bytesByRank: Histogram, budget: Int) {
        limit = budget + budget / 4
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

    /// Returns true if an item survives; call it exactly once per item.
    mutating func keeps(_ frequency: Int, bytes: Int) -> Bool {
        let rank = Self.rank(frequency, bytes: bytes)
        guard limit >= bytes else { return false }
        if rank <= cutoff {
            guard rank == cutoff && tieBytes >= bytes else { return false }
            tieBytes -= bytes
        }
        limit -= bytes
        return true
    }

    /// Ranks an item by its frequency divided by the square root of its size; 0 if it was never
    /// read.
    ///
    /// Doubling that ratio adds four to the rank. Dividing by the full size would evict nearly all
    /// large values.
    @inline(__always)
    static func rank(_ frequency: Int, bytes: Int) -> Int {
        guard frequency > 0 else { return 0 }
        return max(1, min(63, 41 + quarterLog(frequency) - quarterLog(bytes) / 2))
    }

    /// Returns 4 × log2(number), interpolating linearly between powers of two.
    @inline(__always)
    private static func quarterLog(_ number: Int) -> Int {
        let log = 63 - number.leadingZeroBitCount
        return log * 4 + ((number << 2) >> log & 3)
    }
}
