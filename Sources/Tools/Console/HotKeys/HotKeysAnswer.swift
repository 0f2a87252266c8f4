/// The answer to `kiln hotkeys`.
struct HotKeysAnswer: ClusterAnswer {
    let windowMs: Int
    let opsPerS: Double
    var hotKeys: [HotKeyRow]
    /// The nodes that did not reply, so their hot keys are missing from the list.
    var silent: [String]?
    var columns: Int?

    mutating func fit(to columns: Int) { self.columns = columns }

    mutating func use(_ names: MemberNames) {
        hotKeys = hotKeys.map { $0.using(names) }
        silent = silent?.map { names[$0] }
    }

    /// A row per key, the hottest first.
    var rows: Table? {
        Table(
            [
                ">#", "KEY", ">OPS/S", ">+-", ">SHARE", ">READS/S", ">WRITES/S", ">BYTES/S",
                ">SIZE", ">TTL", "STATE", "OWNER", ">COPIES", ">BENEFIT",
            ], of: hotKeys
        ) { row in
            [
                "\(row.rank)", listed(row.key), decimal(row.opsPerS, places: 0),
                decimal(row.error, places: 0), percentage(row.share),
                decimal(row.readsPerS, places: 0), decimal(row.writesPerS, places: 0),
                byteText(row.bytesPerS), row.sizeText, row.ttlS.map { "\($0)s" } ?? "-",
                row.stateText, row.owner, row.copies.isEmpty ? "-" : "\(row.copies.count)",
                row.copies.isEmpty ? "-" : percentage(row.benefit ?? 0),
            ]
        }.fitted(
            to: columns, shortening: "KEY",
            dropping: ["+-", "TTL", "SIZE", "READS/S", "BENEFIT", "OWNER"])
    }

    func text(after head: [(name: String, value: String)], styled: Bool) -> String {
        let window = decimal(Double(windowMs) / 1000, places: 1)
        var summary =
            "\(counted(hotKeys.count, "key")), \(rateText(opsPerS)) in total, over \(window) s\n"
        if let silent, !silent.isEmpty {
            summary += "no answer from \(printable(silent.joined(separator: ", ")))\n"
        }
        return hotKeys.isEmpty
            ? "no hot keys; \(summary)" : (rows?.text(styled: styled) ?? "") + summary
    }
}
