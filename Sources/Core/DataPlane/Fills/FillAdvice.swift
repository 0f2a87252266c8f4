// What an owner tells the node of a client that has missed a key.
public import Primitives

/// An owner's advice about a plain read that has missed a key whose misses are filled.
public struct FillAdvice: Equatable, Sendable {
    /// The longest time for which a read waits unless a rule says otherwise.
    ///
    /// It is below the shortest timeout of a common client, which is MediaWiki's 0.5 s.
    @inlinable
    public static var usualWait: Interval { .milliseconds(400) }

    /// The key's hash.
    public let hash: KeyHash
    /// True if the reader holds the key's lease, and false if it may wait for the holder.
    public let isHolder: Bool
    /// The time until the fill is expected.
    public let expected: Interval
    /// The time until the fill is overdue, after which no reader should wait for it.
    public let overdue: Interval

    /// Creates an advice.
    public init(_ hash: KeyHash, isHolder: Bool, expected: Interval, overdue: Interval) {
        self.hash = hash
        self.isHolder = isHolder
        self.expected = expected
        self.overdue = overdue
    }
}
