// Detects a hot key whose copies take no load because all its requests arrive at one node.
internal import Coherence
internal import HotKeys
internal import Primitives

/// The node at which nearly all reads of a hot key arrive.
///
/// A node with the item or a copy serves its clients' reads itself, and any other node spreads them
/// over all holders. So if one node serves nearly all reads, they arrived there.
enum KeyArrival: Equatable {
    case owner
    case holder(NodeID)

    /// The share of a key's reads above which one node counts as the only one.
    private static let shareLimit = 0.95
    /// The nanoseconds after a promotion until the measuring window has only reads that copies
    /// could serve.
    private static let settlingTime: Int64 = 2_000_000_000

    /// Returns nil unless one node serves nearly all reads although others have copies.
    init?(
        _ tracked: PromotionPolicy.Tracked?, _ key: CoherenceMessage.Account.Key,
        settings: PromotionSettings, at now: Instant
    ) {
        guard let tracked, tracked.state == .hot, !key.holders.isEmpty,
            now.nanoseconds - tracked.since >= Self.settlingTime,
            // A pinned key may have too few reads to load any node.
            key.reads >= settings.promoteOperationsPerSecond * settings.demoteShare
        else { return nil }
        if let holder = key.holders.first(where: { $0.reads >= Self.shareLimit * key.reads }) {
            self = .holder(holder.node)
        } else if key.holders.reduce(0, { $0 + $1.reads }) <= (1 - Self.shareLimit) * key.reads {
            self = .owner
        } else {
            return nil
        }
    }

    /// The sentence that tells an operator what would help.
    static let advice =
        "clients that hash keys send this key to one node, so its other copies take no load;"
        + " run a near node on each application machine (kiln near), or connect through a load"
        + " balancer"
}
