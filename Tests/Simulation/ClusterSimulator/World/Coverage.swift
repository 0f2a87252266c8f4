// Records which events a run exercised, since a fault that never happened proves nothing.

/// The number of occurrences of each coverage event.
public struct Coverage: Equatable, Sendable {
    private var counts = Array(repeating: UInt64(0), count: CoverageEvent.allCases.count)

    /// Creates empty coverage.
    public init() {}

    /// The number of times that `event` occurred.
    public subscript(event: CoverageEvent) -> UInt64 { counts[event.rawValue] }

    /// Counts `event`.
    mutating func add(_ event: CoverageEvent, _ count: UInt64 = 1) {
        counts[event.rawValue] += count
    }

    /// Adds another run's counts.
    public mutating func merge(_ other: Coverage) {
        for index in counts.indices { counts[index] += other.counts[index] }
    }
}
