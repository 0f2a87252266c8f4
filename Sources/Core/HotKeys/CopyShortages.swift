/// Explains why hot keys have fewer copies than the policy chose, and reports when they are back.
///
/// Its entries have the form of decisions, so that they appear wherever decisions are shown. They
/// change nothing.
public struct CopyShortages: Sendable {
    /// The number of copies that each key with a shortage had when it was last reported.
    private var reported: [UInt64: Int] = [:]

    /// Creates a record without shortages.
    public init() {}

    /// Returns an entry for each key whose shortage began, changed or ended since the last call.
    ///
    /// - Parameters:
    ///   - keys: All hot keys.
    ///   - slowNodes: The names of the nodes that get no copies at present.
    ///   - now: The time in nanoseconds on the node's clock.
    ///   - copies: Returns a key's copies on other nodes: those that it has, and those that it
    ///     would have if no node were slow.
    /// - Returns: The entries, in the order of `keys`.
    public mutating func changes(
        of keys: [PromotionPolicy.Tracked], slowNodes: [String], at now: Int64,
        copies: (PromotionPolicy.Tracked) -> (actual: Int, wanted: Int)
    ) -> [PromotionPolicy.Decision] {
        guard !slowNodes.isEmpty || !reported.isEmpty else { return [] }
        let previous = reported
        reported = [:]
        return keys.compactMap { key in
            let (actual, wanted) = copies(key)
            if actual < wanted { reported[key.hash] = actual }
            guard reported[key.hash] != previous[key.hash] else { return nil }
            let cause =
                actual < wanted
                ? "no copies on \(slowNodes.joined(separator: ", ")) for now:"
                    + " too slow to confirm an invalidation"
                : "copies are no longer withheld from a slow node"
            return PromotionPolicy.Decision(
                at: now, hash: key.hash, key: key.key, action: actual > 0 ? .promote : .holdBack,
                copies: actual + 1, reason: "\(cause); heat \(Int((key.heat * 100).rounded())) %")
        }
    }
}
