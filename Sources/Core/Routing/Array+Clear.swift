// Empties the arrays that an event loop refills in every iteration.

extension Array {
    /// Removes all elements and keeps the capacity.
    ///
    /// `removeAll(keepingCapacity:)` takes about 90 instructions even for one or two elements,
    /// which is all that these arrays hold while one request is in flight.
    @inline(__always)
    mutating func clear() {
        guard count <= 2 else { return removeAll(keepingCapacity: true) }
        while !isEmpty { removeLast() }
    }
}

extension [UInt8] {
    /// Replaces the contents and keeps the capacity; this is cheapest if the length stays the same.
    @inline(__always)
    mutating func overwrite(with bytes: UnsafeRawBufferPointer) {
        if count == bytes.count { return withUnsafeMutableBytes { $0.copyMemory(from: bytes) } }
        removeAll(keepingCapacity: true)
        append(contentsOf: bytes)
    }
}
