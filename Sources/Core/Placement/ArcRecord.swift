// Records an arc's history. The current owner is derived from the ring and the overrides instead.
public import Primitives

/// Records when an arc got its current owner, and which item versions in it may still be served.
///
/// Records are kept separately from the ring's points because adjacent arcs merge when a member
/// leaves, and each part has to keep its own history.
public struct ArcRecord: Hashable, Sendable, Marked {
    /// The mark of the arc that the record covers.
    ///
    /// On a ring, the record covers the positions after the previous mark up to this one. Under
    /// `range`, it covers the keys from this mark to the next.
    public var mark: ArcMark
    /// The epoch in which the arc got its current owner.
    ///
    /// Every item version issued in the arc since then has this epoch or a later one.
    public var epoch: UInt64
    /// The lowest item version that may be served in the arc.
    ///
    /// An item with a lower version is a miss, because it was stored under an earlier owner or
    /// before a flush.
    public var minVersion: Version

    /// Creates a record.
    public init(_ mark: ArcMark, epoch: UInt64, minVersion: Version) {
        self.mark = mark
        self.epoch = epoch
        self.minVersion = minVersion
    }

    /// Creates the record of an arc whose owner starts without items at `epoch`.
    init(_ mark: ArcMark, startingAt epoch: UInt64) {
        self.init(mark, epoch: epoch, minVersion: Version(epoch: epoch, counter: 0))
    }

    /// Returns true if the two records are equal apart from their marks.
    func agrees(with other: ArcRecord) -> Bool {
        epoch == other.epoch && minVersion == other.minVersion
    }
}
