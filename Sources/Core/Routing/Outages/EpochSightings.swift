// Evidence that a node had not yet taken over a key at a given time.
internal import Primitives

/// The latest times at which one node is known to have still used each of its recent tables.
///
/// An owner that starts empty in some epoch stores nothing before it has that epoch's table. So its
/// items are all newer than a command if it still had an older table after that command arrived.
/// Comparing epochs alone would not prove this, because this node's table may be out of date.
struct EpochSightings: Sendable {
    /// The number of epochs remembered; an outage spans few.
    private static let limit = 8

    private var sightings: [(epoch: UInt64, time: Instant)] = []

    /// Records that the node used the table of `epoch` at or after `time`.
    mutating func note(_ epoch: UInt64, at time: Instant) {
        if sightings.last?.epoch == epoch { sightings.removeLast() }
        if sightings.count == Self.limit { sightings.removeFirst() }
        sightings.append((epoch, time))
    }

    /// Returns true if the node is known to have got the table of `epoch` only after `time`.
    func reached(_ epoch: UInt64, after time: Instant) -> Bool {
        sightings.contains { $0.epoch < epoch && $0.time >= time }
    }
}
