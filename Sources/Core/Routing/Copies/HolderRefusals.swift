// Tracks the nodes that were asked for a hot key but had no copy. Reads avoid them briefly, because
// a refused read costs an extra round trip.
internal import Primitives

/// The nodes that recently had no copy of a hot key.
///
/// Such a node is skipped for a short time, which is normally enough for it to fetch the copy. A
/// node that has no space for the copy is therefore asked only occasionally.
struct HolderRefusals {
    private static let limit = 64
    private static let pauseLength = Interval.milliseconds(10)

    private var known: [(hash: UInt64, holder: NodeID, until: Instant)] = []

    /// Records that a holder refused a read of a key.
    mutating func note(_ hash: UInt64, by holder: NodeID, at now: Instant) {
        known.removeAll { now >= $0.until || $0.hash == hash && $0.holder == holder }
        guard known.count < Self.limit else { return }
        known.append((hash, holder, now + Self.pauseLength))
    }

    /// Returns true if a holder refused the key recently.
    func contains(_ hash: UInt64, by holder: NodeID, at now: Instant) -> Bool {
        known.contains { $0.hash == hash && $0.holder == holder && now < $0.until }
    }
}
