/// Decides how much memory is faulted in ahead of the items, from how fast the cache grows.
package struct PrefaultLead {
    /// The lead of a cache that grows slowly or not at all; it spares clients page faults.
    package static let leastBytes = 4 << 20
    /// The bounds of a fast-growing cache's lead, which is three times its latest growth.
    private static let fastLead = (least: 8 << 20, most: 32 << 20)
    /// The growth between two updates that counts as fast.
    private static let fastBytes = 1 << 20
    /// The number of updates for which the larger lead stays after fast growth.
    private static let heldUpdates = 3

    private var usedBytes = 0
    private var remainingUpdates = 0
    private var heldBytes = 0

    /// Creates the lead of an empty cache.
    package init() {}

    /// Records the memory in use and returns the lead in bytes; call it ten times a second.
    package mutating func update(usedBytes used: Int) -> Int {
        let isFast = used - usedBytes >= Self.fastBytes
        if isFast {
            let wanted = min(max(3 * (used - usedBytes), Self.fastLead.least), Self.fastLead.most)
            heldBytes = remainingUpdates > 0 ? max(heldBytes, wanted) : wanted
        }
        usedBytes = used
        remainingUpdates = isFast ? Self.heldUpdates : max(0, remainingUpdates - 1)
        return remainingUpdates > 0 ? heldBytes : Self.leastBytes
    }
}
