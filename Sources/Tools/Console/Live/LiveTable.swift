/// The hot-key table of `kiln top`, with as many columns as fit the terminal.
struct LiveTable {
    /// A column: its heading, its width, its alignment, and its content.
    private struct Column: Sendable {
        var title: String
        var width: Int
        var isRight = true
        /// On a narrow terminal, the columns with the highest rank are dropped first.
        var rank: Int
        var text: @Sendable (HotKeyRow, [Double]) -> String
    }

    private let chosen: [Column]
    private let keyWidth: Int

    /// The minimum width of the key's column.
    private static let leastKeyWidth = 16

    private static let all: [Column] = [
        Column(title: "#", width: 3, rank: 0) { row, _ in "\(row.rank)" },
        Column(title: "OPS/S", width: 9, rank: 0) { row, _ in count(row.opsPerS) },
        Column(title: "+-", width: 6, rank: 9) { row, _ in count(row.error) },
        Column(title: "SHARE", width: 7, rank: 1) { row, _ in percentage(row.share) },
        Column(title: "R/W", width: 7, rank: 6) { row, _ in mix(row) },
        Column(title: "BYTES/S", width: 9, rank: 5) { row, _ in byteText(row.bytesPerS) },
        Column(title: "SIZE", width: 9, rank: 8) { row, _ in row.sizeText },
        Column(title: "TTL", width: 7, rank: 10) { row, _ in row.ttlS.map { "\($0)s" } ?? "-" },
        Column(title: "STATE", width: 9, isRight: false, rank: 2) { row, _ in
            // Append marks only to short state names, so that the text fits the column.
            guard row.state.count < 6 else { return row.state }
            return row.state + (row.pinned == true ? "+pin" : "") + (row.isLockFree ? "*" : "")
        },
        Column(title: "TREND", width: LiveState.trendLength, rank: 4) { _, trend in
            sparkline(trend)
        },
        Column(title: "COPIES", width: 6, rank: 3) { row, _ in
            row.copies.isEmpty && row.state != "hot" ? "-" : "\(row.copies.count)"
        },
        Column(title: "OWNER", width: 21, isRight: false, rank: 7) { row, _ in
            printable(row.owner)
        },
    ]

    /// Chooses the columns for a terminal of `columns` cells.
    ///
    /// Columns are dropped until the longest of `keys` fits, or has half of the terminal.
    init(columns: Int, keys: [String]) {
        let longest = keys.map { listed($0).count }.max() ?? 0
        let wanted = max(Self.leastKeyWidth, min(longest, columns / 2))
        var chosen = Self.all
        func used() -> Int { chosen.reduce(0) { $0 + $1.width + 1 } }
        while columns - used() < wanted,
            let last = chosen.indices.max(by: { chosen[$0].rank < chosen[$1].rank }),
            chosen[last].rank > 0
        {
            chosen.remove(at: last)
        }
        keyWidth = max(1, columns - used())
        self.chosen = chosen
    }

    /// The line of column headings.
    var heading: String {
        line(key: "KEY") { $0.title }
    }

    /// Returns the table line for one hot key.
    func line(_ row: HotKeyRow, trend: [Double]) -> String {
        line(key: printable(listed(row.key))) { $0.text(row, trend) }
    }

    /// Builds a table line, inserting `key` as the second column.
    private func line(key: String, _ cell: (Column) -> String) -> String {
        var text = ""
        for (index, column) in chosen.enumerated() {
            text += Self.set(cell(column), column.width, isRight: column.isRight)
            if index < chosen.count - 1 { text += " " }
            if index == 0 { text += Self.set(key, keyWidth, isRight: false) + " " }
        }
        return text
    }

    /// Pads `text` to `width` cells, or cuts out its middle, because keys often differ at the end.
    static func set(_ text: String, _ width: Int, isRight: Bool) -> String {
        guard text.count <= width else {
            return "\(text.prefix((width - 1) / 2))~\(text.suffix(width / 2))"
        }
        let space = String(repeating: " ", count: width - text.count)
        return isRight ? space + text : text + space
    }

    private static func count(_ value: Double) -> String {
        switch value.magnitude {
        case ..<99_999.5: decimal(value, places: 0)
        case ..<9_999_500: "\(threeDigits(value / 1e3))k"
        default: "\(threeDigits(value / 1e6))M"
        }
    }

    private static func mix(_ row: HotKeyRow) -> String {
        let all = row.readsPerS + row.writesPerS
        guard all > 0 else { return "-" }
        let reads = Int((row.readsPerS / all * 100).rounded())
        return "\(reads)/\(100 - reads)"
    }

    /// Draws values as bars of eight heights; the highest value has a full bar.
    private static func sparkline(_ values: [Double]) -> String {
        let bars = Array("\u{2581}\u{2582}\u{2583}\u{2584}\u{2585}\u{2586}\u{2587}\u{2588}")
        guard let most = values.max(), most > 0 else { return "" }
        return String(values.map { bars[max(0, min(7, Int($0 / most * 7.999)))] })
    }
}
