/// The table of near nodes in `kiln top`.
struct NearTable {
    /// The longest name that is shown in full.
    private static let nameLimit = 20

    static let help = [
        "  LOCAL      the share of a machine's reads that its near node answered",
        "  MEMORY     the share that programs read from shared memory",
        "  SAVED      the bytes that did not cross the network",
        "  DELAYED    writes that waited for this near node, and their mean wait",
    ]

    /// Returns a heading and at most `limit` rows, or no lines if there are no near nodes.
    ///
    /// If not all nodes fit, it shows those that delay writes most.
    static func lines(_ nodes: [LiveSnapshot.Node], limit: Int) -> [String] {
        let all = nodes.compactMap { node in node.near.map { (state: node.state, near: $0) } }
        guard !all.isEmpty else { return [] }
        let shown = all.sorted { ($1.near.delay, $0.near.name) < ($0.near.delay, $1.near.name) }
            .prefix(limit).sorted { $0.near.name < $1.near.name }
        let title = shown.count < all.count ? "NEAR (\(shown.count) of \(all.count))" : "NEAR NODE"
        let headings = [title, ">READS", ">LOCAL", ">MEMORY", ">SAVED", ">COPIES", "DELAYED"]
        let table = Table(headings, of: shown) { state, near in
            [
                near.name.count > nameLimit
                    ? "~" + near.name.suffix(nameLimit - 1) : near.name,
                state == "alive" ? near.readsPerS.map(rateText) ?? "-" : state.uppercased(),
                percentage(near.localShare), percentage(near.sharedMemoryShare),
                near.savedBytesPerS.map { "\(byteText($0))/s" } ?? "-",
                near.copies.map { "\($0)" } ?? "-",
                near.writeDelayMs.map {
                    "\(rateText(near.delayedWritesPerS)), \(duration(nanoseconds: $0 * 1e6))"
                } ?? "-",
            ]
        }
        return table.text(styled: false).split(separator: "\n").map(String.init)
    }
}

extension LiveSnapshot.Near {
    /// The milliseconds that writes wait for this node in each second.
    fileprivate var delay: Double { delayedWritesPerS * (writeDelayMs ?? 0) }
}
