/// Draws a ``LiveState`` as lines of text for a terminal of a given size.
///
/// It uses only the 16 standard colours, and none if `styled` is false.
struct LiveScreen {
    let columns: Int
    let lines: Int
    let styled: Bool

    /// The minimum terminal size, below which the screen shows only the size required.
    static let leastColumns = 40
    static let leastLines = 8

    /// Returns the whole screen: exactly ``lines`` strings, none longer than ``columns`` cells.
    func draw(_ state: LiveState) -> [String] {
        guard columns >= Self.leastColumns && lines >= Self.leastLines else {
            let text = clipped("\(Self.leastColumns)x\(Self.leastLines) needed")
            return [text] + Array(repeating: "", count: max(0, lines - 1))
        }
        var drawn = [title(state)]
        if let snapshot = state.snapshot {
            drawn += warning(snapshot.down) + nodes(snapshot) + nearNodes(snapshot)
            drawn += advice(snapshot.hotKeyWarning)
        }
        drawn.append("")
        let events = eventLines(state)
        let room = lines - drawn.count - events.count - 1
        drawn += body(state, room: room)
        drawn += Array(repeating: "", count: max(0, lines - drawn.count - events.count - 1))
        drawn = Array(drawn.prefix(lines - events.count - 1)) + events
        drawn.append(footer(state))
        return drawn
    }

    // MARK: Around the table

    private func title(_ state: LiveState) -> String {
        var text = "kiln top  \(printable(state.server))"
        if let snapshot = state.snapshot {
            text += "  \(timeOfDay(snapshot.timeUnixS))"
            text += "  window \(decimal(Double(snapshot.windowMs) / 1000, places: 1)) s"
            if let share = snapshot.protectedShare {
                text += "  backups \(BackupAnswer.percent(share))"
            }
        }
        text += "  by \(state.order.rawValue)"
        if !state.filter.isEmpty { text += "  filter \(printable(state.filter))" }
        if state.isPaused { text += "  PAUSED" }
        return style(padded(text), .reversed)
    }

    /// Returns a line that names the members that are down, or no line if there are none.
    private func warning(_ down: [LiveSnapshot.DownMember]) -> [String] {
        guard !down.isEmpty else { return [] }
        let names = down.map { printable("\($0.name) is \($0.state)") }.joined(separator: ", ")
        let text = "\(counted(down.count, "node")) DOWN: \(names) (see `kiln members`)"
        return [style(padded(text), .alarm)]
    }

    /// Returns one line per node, with a bar showing the load of its busiest event loop.
    ///
    /// The lines take up at most a third of the screen.
    private func nodes(_ snapshot: LiveSnapshot) -> [String] {
        let shown = Array(snapshot.nodes.filter { $0.near == nil }.prefix(max(1, lines / 3)))
        return zip(shown, NodeLines.lines(shown, columns: columns)).map { node, line in
            let needsAttention = node.busy >= 0.9 || node.owedDeletes > 0
            let colour: Style = node.state != "alive" ? .red : needsAttention ? .yellow : .plain
            return style(clipped(line), colour)
        }
    }

    /// Returns a warning about hot keys, broken into lines that take up at most an eighth of the
    /// screen.
    private func advice(_ warning: String?) -> [String] {
        var wrapped: [String] = []
        for word in printable(warning ?? "").split(separator: " ") {
            if let last = wrapped.last, last.count + word.count < columns {
                wrapped[wrapped.count - 1] += " \(word)"
            } else {
                wrapped.append(String(word))
            }
        }
        return wrapped.prefix(lines / 8).map { style(clipped($0), .yellow) }
    }

    /// Returns the table of near nodes, which takes up at most a fifth of the screen.
    private func nearNodes(_ snapshot: LiveSnapshot) -> [String] {
        let table = NearTable.lines(snapshot.nodes, limit: max(1, lines / 5)).map(clipped)
        return table.prefix(1).map { style($0, .bold) } + table.dropFirst()
    }

    private func eventLines(_ state: LiveState) -> [String] {
        guard let snapshot = state.snapshot, lines >= 16, !snapshot.events.isEmpty else {
            return []
        }
        let count = lines >= 30 ? 6 : 3
        let events = snapshot.events.prefix(count).map {
            "\(timeOfDay($0.timeUnixS))  \(printable($0.text))"
        }
        return (["Events (heat is \(Self.heat))"] + events).map { style(clipped($0), .dim) }
    }

    private func footer(_ state: LiveState) -> String {
        if let problem = state.problem { return style(padded(printable(problem)), .red) }
        if state.isEditingFilter {
            return style(
                padded("filter: \(printable(state.filter))_   enter: done  esc: clear"), .reversed)
        }
        return style(
            padded("q quit  s/o/b/w sort  / filter  p pause  enter detail  ? help"), .reversed)
    }

    // MARK: The middle

    private func body(_ state: LiveState, room: Int) -> [String] {
        switch state.overlay {
        case .none: return table(state, room: room)
        case .help:
            let hasNearNodes = state.snapshot?.nodes.contains { $0.near != nil } ?? false
            return (Self.help + (hasNearNodes ? NearTable.help : [])).map(clipped)
        case .detail(let key):
            guard let row = state.snapshot?.hotKeys.first(where: { $0.key == key }) else {
                return [clipped("\(printable(key)) is no longer among the hot keys")]
            }
            return detail(row, trend: state.trends[key] ?? []).map(clipped)
        }
    }

    private static let heat = "a key's traffic, where 100 % is an average node's"

    private static let help = [
        "  o, b, w    sort by operations, bytes or writes per second; s: next order",
        "  /          filter keys by substring; esc: clear the filter",
        "  p, space   pause or resume updates",
        "  up, down   select a key; enter: show its details",
        "  ?          this page",
        "  q, ctrl-C  quit",
        "",
        "  +-         the error bound of OPS/S",
        "  R/W        reads and writes, in percent of the key's operations",
        "  STATE      * means that most reads take no lock",
        "  COPIES     the number of nodes besides the owner that serve the key",
        "  heat       \(heat)",
        "  one hop    the share of a node's client requests that it does not forward",
        "  TREND      the last 8 samples, newest on the right",
        "  [###...]   the load of a node's busiest event loop; 100% is saturated",
    ]

    private func detail(_ row: HotKeyRow, trend: [Double]) -> [String] {
        [
            "  key        \(printable(listed(row.key)))",
            "  state      \(row.stateText)",
            "  owner      \(printable(row.owner))",
            "  copies     \(holderText(row.holders ?? []));"
                + " \(percentage(row.benefit ?? 0)) of the reads",
            "  ops        \(rateText(row.opsPerS))"
                + " (+- \(threeDigits(row.error))), \(percentage(row.share)) of all",
            "  reads      \(rateText(row.readsPerS))",
            "  writes     \(rateText(row.writesPerS))",
            "  bytes      \(byteText(row.bytesPerS))/s",
            "  value      \(row.sizeText)",
            "  ttl        \(row.ttlS.map { "\($0) s" } ?? "-")",
            "  trend      \(trend.map { threeDigits($0) }.joined(separator: " "))",
            "",
            "  any key: back",
        ]
    }

    private func table(_ state: LiveState, room: Int) -> [String] {
        let rows = state.rows
        let shown = LiveTable(columns: columns, keys: rows.map(\.key))
        guard room > 1 else { return [] }
        var drawn = [style(shown.heading, .bold)]
        let first = max(0, min(state.selection - (room - 2), rows.count - (room - 1)))
        for (index, row) in rows.enumerated().dropFirst(first).prefix(room - 1) {
            let line = shown.line(row, trend: state.trends[row.key] ?? [])
            let colour: Style =
                index == state.selection
                ? .reversed
                : row.state == "hot" ? .red : row.state == "write-hot" ? .yellow : .plain
            drawn.append(style(line, colour))
        }
        if rows.isEmpty {
            drawn.append(
                clipped(state.snapshot == nil ? "  waiting for the node" : "  no hot keys"))
        }
        return drawn
    }

    // MARK: Text

    private enum Style: String {
        case plain = ""
        case bold = "1"
        case dim = "2"
        case reversed = "7"
        case red = "31"
        case yellow = "33"
        case alarm = "1;7;31"
    }

    private func style(_ text: String, _ style: Style) -> String {
        styled && style != .plain ? "\u{1B}[\(style.rawValue)m\(text)\u{1B}[0m" : text
    }

    private func clipped(_ text: String) -> String {
        text.count <= columns ? text : String(text.prefix(columns))
    }

    private func padded(_ text: String) -> String {
        padded(text, to: columns)
    }

    private func padded(_ text: String, to width: Int) -> String {
        text.count >= width
            ? String(text.prefix(width))
            : text + String(repeating: " ", count: width - text.count)
    }
}
