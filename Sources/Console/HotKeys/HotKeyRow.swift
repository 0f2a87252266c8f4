/// A hot key as reported by a node.
struct HotKeyRow: Decodable, Equatable, Sendable {
    /// A node with a copy, and the reads a second that it answers from it.
    struct Holder: Decodable, Equatable, Sendable {
        let node: String
        let readsPerS: Double
    }

    /// Its position in the node's list, from 1.
    let rank: Int
    /// The key, percent-encoded by the node if it is not printable.
    let key: String
    /// The node that owns it.
    let owner: String
    /// Its state in the promotion policy: `hot`, `write-hot`, `warm` and so on.
    let state: String
    /// Its rates in the window; ``error`` is how much ``opsPerS`` may be too high.
    let opsPerS, error, readsPerS, writesPerS, bytesPerS: Double
    /// Its share of all operations, 0 through 1.
    let share: Double
    /// The value's size; nil if unknown.
    let valueBytes: Int?
    /// Seconds until the item expires; nil if it never does, or if unknown.
    let ttlS: Int?
    /// Nodes with a copy.
    let copies: [String]
    /// The same nodes with the reads that each answers.
    let holders: [Holder]?
    /// The share of all reads that copies answer instead of the owner, 0 through 1.
    let benefit: Double?
    /// True if it is pinned, so that it has copies whatever its traffic.
    let pinned: Bool?

    /// The state, with a mark for a pinned key.
    var stateText: String { pinned == true ? "\(state), pinned" : state }

    /// The value's size with a unit.
    var sizeText: String { valueBytes.map { byteText(Double($0)) } ?? "-" }
}

/// Returns the nodes with copies of a key, and the reads that each answers: `n2 1200/s, n3 900/s`.
func holderText(_ holders: [HotKeyRow.Holder]) -> String {
    holders.isEmpty
        ? "none"
        : holders.map { "\(printable($0.node)) \(rateText($0.readsPerS))" }.joined(separator: ", ")
}
