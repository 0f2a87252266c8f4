// Decides when to log that the memory file's file system is too small for the memory limit.

/// Tracks a shortage of space so that each significant change is logged once.
package struct SpaceShortage {
    /// A change that is worth a log line.
    package enum Change: Equatable {
        /// Only this many bytes of items fit.
        case shrunk(Int)
        /// The whole memory limit fits again.
        case recovered
    }

    /// The number of consecutive updates with enough space (ten seconds) that ends a shortage.
    package static let recoveryUpdates = 100

    /// The size in the last warning; nil if there is no shortage.
    private var reportedBytes: Int?
    private var goodUpdates = 0

    package init() {}

    /// Records how many bytes of items fit now, and returns the change to log, if any.
    package mutating func update(usableBytes: Int, limit: Int) -> Change? {
        guard usableBytes < limit else {
            guard reportedBytes != nil else { return nil }
            goodUpdates += 1
            guard goodUpdates >= Self.recoveryUpdates else { return nil }
            reportedBytes = nil
            return .recovered
        }
        goodUpdates = 0
        // Warn again only if the space has shrunk by more than a quarter since the last warning.
        if let reportedBytes, usableBytes >= reportedBytes - reportedBytes / 4 { return nil }
        reportedBytes = usableBytes
        return .shrunk(usableBytes)
    }
}
