// Holders that had nothing to answer with: a read that is refused costs a round trip more than one
// that goes to the owner at once.
internal import Primitives

/// Nodes that had no copy of a hot key a moment ago.
///
/// Each of them fetches the key when it is asked, which takes less than the time that is noted
/// here; one that has no room for it is asked now and then.
struct HolderRefusals {
    private static let limit = 64
    private static let pauseNanoseconds: Int64 = 10_000_000

    private var known: [(hash: UInt64, holder: NodeID, until: Instant)] = []

    /// A holder has refused a read of a key.
    mutating func note(_ hash: UInt64, by holder: NodeID, at now: Instant) {
        known.removeAll { now >= $0.until || $0.hash == hash && $0.holder == holder }
        guard known.count < Self.limit else { return }
        known.append((hash, holder, now.advanced(by: .nanoseconds(Self.pauseNanoseconds))))
    }

    /// Returns true if a holder refused a key just now.
    func contains(_ hash: UInt64, by holder: NodeID, at now: Instant) -> Bool {
        known.contains { $0.hash == hash && $0.holder == holder && now < $0.until }
    }
}
