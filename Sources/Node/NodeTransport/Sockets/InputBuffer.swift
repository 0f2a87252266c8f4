internal import Glibc

/// Bytes that were received but not yet consumed, such as a partial command.
@usableFromInline
package struct InputBuffer {
    package private(set) var base: UnsafeMutableRawPointer?
    package private(set) var capacity = 0
    package var count = 0
    /// The capacity at the last call to ``takeGrowth()``.
    private var notedCapacity = 0

    package init() {}

    /// Returns the growth of the capacity since the last call.
    package mutating func takeGrowth() -> Int {
        defer { notedCapacity = capacity }
        return capacity - notedCapacity
    }

    /// Ensures that there is space for `extra` more bytes after ``count``.
    package mutating func reserve(_ extra: Int) {
        guard capacity - count < extra else { return }
        var larger = max(capacity, 64)
        while larger - count < extra { larger *= 2 }
        reserve(total: larger)
    }

    /// Ensures a capacity of at least `larger` bytes, without rounding it up.
    package mutating func reserve(total larger: Int) {
        guard capacity < larger else { return }
        guard let grown = realloc(base, larger) else {
            fatalError("cannot allocate \(larger) bytes for a connection's input")
        }
        base = grown
        capacity = larger
    }

    package mutating func append(_ bytes: UnsafeRawPointer, count extra: Int) {
        reserve(extra)
        if let base { (base + count).copyMemory(from: bytes, byteCount: extra) }
        count += extra
    }

    /// Drops the first `used` bytes.
    package mutating func consume(_ used: Int) {
        guard used > 0, let base else { return }
        count -= used
        if count == 0 { release() } else { base.copyMemory(from: base + used, byteCount: count) }
    }

    package mutating func release() {
        free(base)
        base = nil
        capacity = 0
        count = 0
    }
}
