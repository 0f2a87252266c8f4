// Finds the first position at or after a given value in a sorted list, without a binary search.

/// An index that divides the ring into equal buckets and stores the first list entry of each
/// bucket.
///
/// Positions are hashes, so most buckets contain at most one. A lookup takes fewer than two steps
/// on average, however many positions there are.
@usableFromInline
struct PointIndex: Equatable, Sendable {
    /// The number of bits by which a position is shifted right to get its bucket.
    @usableFromInline let shift: UInt64
    /// For each bucket, the index of the first position at or after its start.
    @usableFromInline let first: [UInt32]

    /// Creates an index of `positions`, which must be sorted.
    init(_ positions: [UInt64]) {
        // Use two to four buckets per position. With one to two, lookups take 50 % longer because
        // the CPU mispredicts the loop's exit more often.
        let bits = Int.bitWidth - max(1, positions.count - 1).leadingZeroBitCount + 1
        let shift = UInt64(64 - bits)
        var first: [UInt32] = []
        first.reserveCapacity(1 << bits)
        var index = 0
        for part in 0..<UInt64(1) << UInt64(bits) {
            while index < positions.count, positions[index] < part &<< shift { index += 1 }
            first.append(UInt32(index))
        }
        self.shift = shift
        self.first = first
    }

    /// Returns the index at which to start looking for `position`.
    @inlinable
    func start(_ position: UInt64) -> Int {
        Int(first[Int(truncatingIfNeeded: position &>> shift)])
    }
}
