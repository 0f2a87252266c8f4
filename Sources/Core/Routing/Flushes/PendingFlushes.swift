// Flushes requested on one node that other nodes may not have applied yet.

/// The flushes of one node that are not done yet; its event loops share them.
public struct PendingFlushes: Sendable {
    /// The number of the latest flush requested, and the number up to which all have finished.
    public typealias Progress = (asked: UInt64, done: UInt64)

    /// The maximum number of flushes in flight, equal to the control plane's request limit.
    private static let limit = 512

    /// The flushes in order; the prefix of `flush_all` is empty.
    private var flushes: [(number: UInt64, prefix: [UInt8])] = []
    /// The progress of all flushes so far.
    public private(set) var progress: Progress = (0, 0)

    /// Creates an empty list.
    public init() {}

    /// The key prefixes of the flushes in flight.
    public var prefixes: [[UInt8]] { flushes.map(\.prefix) }

    /// Records a flush request and returns its sequence number, starting at 1.
    public mutating func begin(_ prefix: [UInt8]) -> UInt64 {
        progress.asked += 1
        if flushes.count >= Self.limit { flushes.removeFirst() }
        flushes.append((progress.asked, prefix))
        return progress.asked
    }

    /// Records that a flush has completed or failed.
    public mutating func end(_ number: UInt64) {
        flushes.removeAll { $0.number == number }
        progress.done = flushes.first.map { $0.number - 1 } ?? progress.asked
    }
}
