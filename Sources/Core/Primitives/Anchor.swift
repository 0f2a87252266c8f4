// Stops the compiler from inserting hidden copies of large values.

/// A field that forces the compiler to pass the enclosing value by address.
///
/// Without it, a non-copyable value is passed to its own methods by value, so every call from a
/// mutating method to a non-mutating one copies the whole value first. An event loop or a store is
/// a kilobyte or more, and copying it took 20 % of the time of a pipelined read.
public struct Anchor: ~Copyable, Sendable {
    /// An existential has an opaque layout, so the compiler cannot keep the enclosing value in
    /// registers.
    private let nothing: (any Sendable)? = nil

    /// Creates an anchor, which has no behavior of its own.
    public init() {}
}
