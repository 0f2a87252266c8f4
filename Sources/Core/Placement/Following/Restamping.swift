// When a crossing begins or ends, all records of an owner merge into one, which has the highest
// minimum version. To keep its older items, the owner first gives them new versions. Correctness
// does not depend on that: an item that is skipped becomes a miss.
public import Primitives

/// The work that lets an owner keep its items when its arc records are merged.
public struct Restamping: Equatable, Sendable {
    /// The minimum version of the merged record; valid items below it need a new version.
    public let floor: Version
    /// The latest epoch in which one of the owner's records changed.
    ///
    /// A scan counts only if it ran under the table of this epoch or a later one.
    public let epoch: UInt64

    /// Creates the restamping for an owner's records, or returns nil if merging invalidates no
    /// item.
    init?(_ records: [ArcRecord]) {
        guard let floor = records.map(\.minVersion).max(),
            let backedUp = records.map(\.lowestVersion).max(),
            records.contains(where: { $0.minVersion < floor || $0.lowestVersion < backedUp })
        else { return nil }
        self.floor = floor
        epoch = records.reduce(0) { max($0, $1.lastChange) }
    }
}

extension ArcRecord {
    /// The latest epoch in which the arc changed its owner or its minimum version.
    var lastChange: UInt64 { max(epoch, minVersion.epoch) }

    /// Returns the record that replaces all `records` of one owner, or nil if there are none.
    static func merging(_ records: [ArcRecord]) -> ArcRecord? {
        guard var merged = records.first else { return nil }
        guard records.contains(where: { !$0.agrees(with: merged) }) else { return merged }
        for record in records { merged.raise(to: record) }
        // A minimum version from the record's own epoch means that the owner started empty then,
        // which late answers rely on. Restamped items are older than that.
        merged.epoch = max(merged.epoch, merged.minVersion.epoch + 1)
        return merged
    }
}
