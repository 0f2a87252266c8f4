/// The nodes' lines of `kiln top`, in aligned columns, with as many fields as fit the terminal.
enum NodeLines {
    /// The shortest and the longest bar, in cells.
    private static let barWidths = 8...30
    /// The longest name that is shown, in cells.
    private static let nameLimit = 24

    /// A field, which is empty for a node that does not have it.
    private struct Field: Sendable {
        /// On a narrow terminal, the fields with the highest rank are dropped first.
        let rank: Int
        let text: @Sendable (LiveSnapshot.Node) -> String
    }

    private static let fields: [Field] = [
        Field(rank: 1) { "\(percentage($0.busy)) busy" },
        Field(rank: 2) { rateText($0.opsPerS) },
        Field(rank: 3) { node in
            let (soft, owed) = (node.softAnswers, node.owedDeletes)
            return soft > 0 || owed > 0 ? "\(soft) soft  \(owed) owed" : ""
        },
        Field(rank: 4) { "hits \(percentage($0.hitRatio))" },
        Field(rank: 5) { node in
            node.oneHopRatio.map { "one hop \(decimal($0 * 100, places: 0)) %" } ?? ""
        },
        Field(rank: 6) { "\(byteText($0.bytes)) of \(byteText($0.limitBytes))" },
        Field(rank: 7) { "\($0.connections) conns" },
        Field(rank: 0) { $0.state == "alive" ? "" : $0.state.uppercased() },
    ]

    /// Returns a line for each node, with a bar that shows the load of its busiest event loop.
    static func lines(_ nodes: [LiveSnapshot.Node], columns: Int) -> [String] {
        let names = nodes.map { printable($0.name) }
        let nameWidth = min(nameLimit, columns / 3, names.map(\.count).max() ?? 0)
        var shown = fields.map { field in
            (field: field, width: nodes.map { field.text($0).count }.max() ?? 0)
        }.filter { $0.width > 0 }
        // A space and two brackets surround the bar, and two spaces precede all but one field.
        var room: Int { columns - nameWidth - 2 - shown.reduce(0) { $0 + $1.width + 2 } }
        while room < barWidths.lowerBound,
            let last = shown.indices.max(by: { shown[$0].field.rank < shown[$1].field.rank })
        {
            shown.remove(at: last)
        }
        let width = min(barWidths.upperBound, room)
        return zip(nodes, names).map { node, name in
            let cells = shown.map { LiveTable.set($0.field.text(node), $0.width, isRight: true) }
            let filled = max(0, min(width, Int((node.busy * Double(width)).rounded())))
            let bar =
                String(repeating: "#", count: filled)
                + String(repeating: ".", count: width - filled)
            return "\(LiveTable.set(name, nameWidth, isRight: false)) [\(bar)] "
                + cells.joined(separator: "  ")
        }
    }
}

extension LiveSnapshot.Node {
    /// The load of the node's busiest event loop, 0 through 1.
    var busy: Double { loops.map(\.busy).max() ?? 0 }
}
