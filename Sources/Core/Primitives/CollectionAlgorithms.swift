// The three algorithms that Kiln needs and the standard library lacks. A package for them would
// take longer to compile than most modules do.

extension RandomAccessCollection {
    /// Returns the index of the first element that meets a condition, or else `endIndex`.
    ///
    /// This is a binary search, so all elements that meet the condition must follow the others.
    @inlinable
    public func partitioningIndex(where isBehind: (Element) -> Bool) -> Index {
        var first = startIndex
        var remaining = count
        while remaining > 0 {
            let half = remaining / 2
            let middle = index(first, offsetBy: half)
            if isBehind(self[middle]) {
                remaining = half
            } else {
                first = index(after: middle)
                remaining -= half + 1
            }
        }
        return first
    }
}

extension Array {
    /// Returns each element together with the next one.
    @inlinable
    public func adjacentPairs() -> Zip2Sequence<Self, ArraySlice<Element>> {
        zip(self, dropFirst())
    }
}

extension Array where Element: Hashable {
    /// Returns the first occurrence of each element, in order.
    @inlinable
    public func uniqued() -> Self {
        var seen: Set<Element> = []
        return filter { seen.insert($0).inserted }
    }
}
