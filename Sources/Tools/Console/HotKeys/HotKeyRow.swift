/// A hot key as reported by a node.
struct HotKeyRow: Decodable, Equatable, Sendable {
    /// A node that holds a copy, and the reads per second that it serves from the copy.
    struct Holder: Decodable, Equatable, Sendable {
        var node: String
        let readsPerS: Double
        /// The holder's name if it is a near node.
        var nearName: String?
    }

    /// The key's position in the list of hot keys, starting at 1.
    let rank: Int
    /// The key, percent-encoded by the node if it is not printable.
    let key: String
    /// The node that owns the key.
    var owner: String
    /// The key's classification by the hot-key policy, such as `hot`, `write-hot` or `warm`.
    let state: String
    /// The key's rates per second; ``opsPerS`` may be overestimated by up to ``error``.
    let opsPerS, error, readsPerS, writesPerS, bytesPerS: Double
    /// The key's share of all operations, 0 through 1.
    let share: Double
    /// The value's size; nil if unknown.
    let valueBytes: Int?
    /// Seconds until the item expires; nil if it never does, or if unknown.
    let ttlS: Int?
    /// The names of the nodes that hold a copy.
    let copies: [String]
    /// The nodes that hold a copy, each with its read rate.
    var holders: [Holder]?
    /// The fraction of the key's reads that are served from copies instead of by its owner.
    let benefit: Double?
    /// True if the key is pinned, so that it has copies regardless of its traffic.
    let pinned: Bool?
    /// The fraction of the key's reads that threads serve from their own copies, without a lock.
    var lockFreeShare: Double?

    /// True if most reads of the key take no lock.
    var isLockFree: Bool { lockFreeShare ?? 0 >= 0.5 }

    /// The key's state for display, followed by ", pinned" and ", lock-free" if they apply.
    var stateText: String {
        state + (pinned == true ? ", pinned" : "") + (isLockFree ? ", lock-free" : "")
    }

    /// The value's size with a unit.
    var sizeText: String { valueBytes.map { byteText(Double($0)) } ?? "-" }

    /// Returns the row with the names of its nodes in place of their addresses.
    func using(_ names: MemberNames) -> HotKeyRow {
        var row = self
        row.owner = names[owner]
        row.holders = holders?.map { $0.using(names) }
        return row
    }
}

extension HotKeyRow.Holder {
    /// Returns the holder with its name in place of its address.
    func using(_ names: MemberNames) -> Self {
        var holder = self
        holder.node = names[node]
        return holder
    }
}

/// Formats the nodes that hold copies, with their read rates: `n2 1200/s, n3 900/s`.
func holderText(_ holders: [HotKeyRow.Holder]) -> String {
    holders.isEmpty
        ? "none"
        : holders.map { "\(printable($0.nearName ?? $0.node)) \(rateText($0.readsPerS))" }.joined(
            separator: ", ")
}
