// The time at which a command runs, and the lowest item version that is valid for it.
public import Primitives

/// The clock reading and the lowest valid version for one command on one key.
///
/// Each arc has its own lowest valid version. Items that a node stored before it lost the arc have
/// lower versions and are treated as misses.
public struct Moment: Sendable {
    /// The clock reading.
    public let clocks: ClockReading
    /// The lowest valid version for the command's key.
    public let notBefore: Version

    /// The monotonic time.
    @inlinable
    public var instant: Instant { clocks.instant }

    /// Combines a clock reading with a key's lowest valid version.
    @inlinable
    public init(_ clocks: ClockReading, notBefore: Version) {
        self.clocks = clocks
        self.notBefore = notBefore
    }
}
