// The messages between the shards and the flash device about compaction.

/// An order to every shard: count the bytes that its items have in each region, and move some.
public struct FlashSweep: Equatable, Sendable {
    /// The sweep's number, from 1 in each process.
    let number: Int
    /// The head when the sweep began; the sweep ignores later values.
    let end: UInt64
    /// The regions whose values move to the head.
    let sources: UInt64
}

/// The bytes that items refer to in each region.
///
/// A value counts in full in each region that has a part of it, because it can only move whole.
public struct FlashTally: Sendable {
    private(set) var bytes = [Int](repeating: 0, count: FlashLog.regionLimit)

    mutating func add(_ place: FlashPlace, in regions: ClosedRange<Int>) {
        for region in regions { bytes[region] += place.count }
    }

    mutating func add(_ other: FlashTally) { bytes = zip(bytes, other.bytes).map(+) }
}

/// The outcome of a request to move a value.
public struct FlashMove: Sendable {
    /// The places that have a value after the attempt.
    public enum Outcome: Equatable, Sendable {
        /// The device has the value at this position, too.
        case written(UInt64)
        /// The value could not be written, and is only at its old place.
        case unwritten
        /// The old place does not have the value any more.
        case lost
    }

    /// The request.
    public let read: FlashRead
    /// Its outcome.
    public var outcome: Outcome

    /// Creates an outcome.
    public init(_ read: FlashRead, _ outcome: Outcome) {
        (self.read, self.outcome) = (read, outcome)
    }
}
