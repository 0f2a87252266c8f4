// A node's item counts for the key ranges that it owns.

public import Placement

/// A node's estimate of the items in one of its ranges.
public struct RangeSample: Equatable, Sendable {
    /// The range.
    public var mark: ArcMark
    /// The estimated number of items.
    public var items: UInt64
    /// A uniform sample of the keys, sorted.
    public var keys: [[UInt8]]

    /// Creates a sample.
    public init(_ mark: ArcMark, items: UInt64, keys: [[UInt8]]) {
        self.mark = mark
        self.items = items
        self.keys = keys
    }
}
