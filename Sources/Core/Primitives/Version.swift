// The number that decides which of two values of a key is newer.

/// The version of an item: a 26-bit ownership epoch followed by a 37-bit per-shard counter.
///
/// A key's versions only increase, because a shard issues them in sequence and a new owner has a
/// higher epoch than the previous one. The version is also the CAS unique that clients see, so it
/// is never 0.
///
/// A version also tells the age of its value (``writtenEpoch``). A shard's counter starts at its
/// epoch, so lower counters are free: an old value that is restamped keeps its first epoch there.
public struct Version: Comparable, Hashable, Sendable {
    /// The number of bits for the counter within one ownership epoch.
    public static let counterBits: UInt64 = 37

    /// The counter value at which a shard has to ask for a new ownership epoch.
    public static let counterLimit: UInt64 = 1 << 36

    /// The highest ownership epoch.
    public static let epochLimit: UInt64 = (1 << 26) - 1

    /// The lowest possible version, which is older than the version of any item.
    @inlinable
    public static var lowest: Version { Version(value: 0) }

    /// The epoch and the counter, packed into 63 bits.
    public var value: UInt64

    /// Wraps a stored version.
    @inlinable
    public init(value: UInt64) {
        self.value = value
    }

    /// Creates a version from an epoch and a counter.
    ///
    /// - Precondition: Both numbers fit their fields.
    @inlinable
    public init(epoch: UInt64, counter: UInt64) {
        precondition(
            epoch <= Self.epochLimit && counter < 1 << Self.counterBits,
            "version out of range: epoch \(epoch), counter \(counter)")
        value = epoch << Self.counterBits | counter
    }

    /// The epoch in which the version was issued.
    @inlinable
    public var epoch: UInt64 { value &>> Self.counterBits }

    /// The epoch in which a client wrote the value.
    @inlinable
    public var writtenEpoch: UInt64 { min(epoch, value & (1 &<< Self.counterBits &- 1)) }

    /// Returns a version of the same age in a later epoch, below those of that epoch's writes.
    public func restamped(in epoch: UInt64) -> Version {
        Version(epoch: epoch, counter: writtenEpoch)
    }

    /// Returns true if `lhs` is older than `rhs`.
    @inlinable
    public static func < (lhs: Version, rhs: Version) -> Bool {
        lhs.value < rhs.value
    }
}
