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
    /// The epoch before which values are hidden from the command's address; 0 if none is.
    public let writtenSince: UInt64

    /// The monotonic time.
    @inlinable
    public var instant: Instant { clocks.instant }

    /// Combines a clock reading with a key's lowest valid version.
    @inlinable
    public init(_ clocks: ClockReading, notBefore: Version, writtenSince: UInt64 = 0) {
        self.clocks = clocks
        self.writtenSince = writtenSince
        self.notBefore = notBefore
    }
}
