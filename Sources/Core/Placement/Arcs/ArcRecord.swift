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
    /// The lowest valid version of backed-up keys, if it is below ``minVersion``.
    ///
    /// Their items stay valid when a backup node takes over, and when the others are discarded.
    public var minBackedUpVersion: Version?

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

    /// The lowest version that is valid for any key of the arc.
    var lowestVersion: Version { minBackedUpVersion ?? minVersion }

    /// Returns the lowest version that counts on the node that backs up the arc.
    func bound(in backup: Backup) -> Version {
        Version(epoch: max(epoch, backup.since), counter: 0)
    }

    /// Returns a record with the same minimum versions, for another mark and perhaps a new epoch.
    func moved(to mark: ArcMark, epoch: UInt64? = nil) -> ArcRecord {
        var record = self
        (record.mark, record.epoch) = (mark, epoch ?? self.epoch)
        return record
    }

    /// Returns the record of the arc after its backup node has taken it over in `epoch`.
    func promoted(bound: Version, in epoch: UInt64) -> ArcRecord {
        var record = ArcRecord(mark, startingAt: epoch)
        record.minBackedUpVersion = max(lowestVersion, bound)
        return record
    }

    /// Raises the epoch and both minimum versions to at least those of `other`.
    mutating func raise(to other: ArcRecord) {
        let lowest = max(lowestVersion, other.lowestVersion)
        (epoch, minVersion) = (max(epoch, other.epoch), max(minVersion, other.minVersion))
        minBackedUpVersion = lowest < minVersion ? lowest : nil
    }

    /// Returns true if the two records are equal apart from their marks.
    func agrees(with other: ArcRecord) -> Bool {
        epoch == other.epoch && minVersion == other.minVersion
            && minBackedUpVersion == other.minBackedUpVersion
    }
}
