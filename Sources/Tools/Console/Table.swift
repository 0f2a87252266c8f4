/// A text table with headings; each column is as wide as its content.
public struct Table: Sendable {
    /// The width below which a shortened key would be hard to recognize.
    private static let leastKeyWidth = 20

    private var columns: [(title: String, isRight: Bool)]
    private var rows: [[String]] = []

    /// Creates an empty table; a heading that begins with `>` aligns its column on the right.
    public init(_ headings: [String]) {
        columns = headings.map {
            $0.hasPrefix(">") ? (String($0.dropFirst()), true) : ($0, false)
        }
    }

    /// Creates a table with a row for each of `parts`, and escapes the cells.
    public init<Part>(_ headings: [String], of parts: [Part], cells: (Part) -> [String]) {
        self.init(headings)
        for part in parts { append(cells(part)) }
    }

    /// Adds a row with one cell per column, and escapes the cells.
    public mutating func append(_ cells: [String]) {
        precondition(
            cells.count == columns.count,
            "a row has \(cells.count) cells, but the table has \(columns.count) columns")
        rows.append(cells.map { printable($0) })
    }

    /// Adds a row without escaping its cells, which the caller must already have escaped.
    public mutating func append(printable cells: [String]) {
        precondition(
            cells.count == columns.count,
            "a row has \(cells.count) cells, but the table has \(columns.count) columns")
        rows.append(cells)
    }

    /// Returns the table for a terminal of `width`, or unchanged if that is nil.
    ///
    /// The column titled `key` is shortened first. If that is not enough, the columns in `optional`
    /// are dropped, in that order.
    func fitted(to width: Int?, shortening key: String, dropping optional: [String] = []) -> Table {
        guard let width, let place = columns.firstIndex(where: { $0.title == key }) else {
            return self
        }
        var table = self
        let widths = widths
        let others = widths.reduce(0, +) - widths[place] + 2 * (widths.count - 1)
        if width - others < min(widths[place], Self.leastKeyWidth),
            let dropped = columns.firstIndex(where: { $0.title == optional.first })
        {
            table.columns.remove(at: dropped)
            for row in rows.indices { table.rows[row].remove(at: dropped) }
            return table.fitted(to: width, shortening: key, dropping: Array(optional.dropFirst()))
        }
        let limit = max(width - others, Self.leastKeyWidth)
        for row in rows.indices where rows[row][place].count > limit {
            table.rows[row][place] = LiveTable.set(rows[row][place], limit, isRight: false)
        }
        return table
    }

    private var widths: [Int] {
        rows.reduce(columns.map(\.title.count)) { widths, row in
            zip(widths, row).map { max($0, $1.count) }
        }
    }

    /// Returns the table as text, with headings in bold if `styled`.
    public func text(styled: Bool) -> String {
        let widths = widths
        let heading = line(columns.map(\.title), widths)
        var text = styled ? "\u{1B}[1m\(heading)\u{1B}[0m\n" : "\(heading)\n"
        for row in rows { text += line(row, widths) + "\n" }
        return text
    }

    private func line(_ cells: [String], _ widths: [Int]) -> String {
        var text = ""
        for (index, cell) in cells.enumerated() {
            let padding = String(repeating: " ", count: widths[index] - cell.count)
            let isLast = index == cells.count - 1
            text += columns[index].isRight ? padding + cell : isLast ? cell : cell + padding
            if !isLast { text += "  " }
        }
        return text
    }
}
