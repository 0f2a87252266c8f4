// Empties the arrays that an event loop refills in every iteration.

extension Array {
    /// Removes all elements and keeps the capacity.
    ///
    /// `removeAll(keepingCapacity:)` takes about 90 instructions even for a single element, which
    /// is all that these arrays hold while one request is in flight.
    @inline(__always)
    mutating func clear() {
        if count == 1 { removeLast() } else { removeAll(keepingCapacity: true) }
    }
}
