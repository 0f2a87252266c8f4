package import Coherence
package import HotKeys
package import Primitives

/// One line of a hot key list: a key, or a group of keys.
package struct HotKeyRow: Sendable {
    /// The display name.
    package var name: String
    /// The key, or nil for a group.
    package var key: HotKeyWindow.Key?
    package var rates: KeyCounts
    package var share: Double
    /// The number of keys summed in this row.
    package var keyCount = 1
    /// The details that the key's owner reported.
    package var facts: CoherenceMessage.Account.Key?
    /// The key's owner, or nil for a group or on a standalone node.
    package var owner: NodeID?

    /// Returns the sorted rows that answer `question`.
    ///
    /// A history can hold tens of thousands of keys, so names are formatted only for the rows
    /// returned, unless the query filters or groups by name.
    package static func rows(
        _ summary: HotKeyWindow.Summary, _ question: HotKeyQuestion,
        name: (HotKeyWindow.Key) -> String
    ) -> [HotKeyRow] {
        let asksForNames = question.asksForNames
        var rows: [HotKeyRow] = []
        var places: [Int?] = question.groups.map { _ in nil }
        for key in summary.keys {
            let shown = asksForNames ? name(key) : ""
            guard question.filter.isEmpty || shown.contains(question.filter) else { continue }
            let row = HotKeyRow(name: shown, key: key, rates: key.rates, share: key.share)
            guard let group = question.groups.firstIndex(where: { shown.hasPrefix($0.dropLast()) })
            else {
                rows.append(row)
                continue
            }
            if let place = places[group] {
                rows[place].add(row)
            } else {
                places[group] = rows.count
                rows.append(row)
                rows[rows.count - 1].name = question.groups[group]
                rows[rows.count - 1].key = nil
            }
        }
        var first = sorted(rows, by: question.order).prefix(question.count)
        guard !asksForNames else { return Array(first) }
        for index in first.indices { first[index].name = first[index].key.map(name) ?? "" }
        return Array(first)
    }

    private mutating func add(_ row: HotKeyRow) {
        rates.add(row.rates)
        share += row.share
        keyCount += 1
    }

    private static func sorted(
        _ rows: [HotKeyRow], by order: HotKeyQuestion.Order
    ) -> [HotKeyRow] {
        // Ties keep their existing order, which is by operations, highest first.
        let ordered = rows.indices.sorted { left, right in
            let (one, other) = (rows[left].value(order), rows[right].value(order))
            return one != other ? one > other : left < right
        }
        return ordered.map { rows[$0] }
    }

    /// Returns the value that the list is sorted by.
    private func value(_ order: HotKeyQuestion.Order) -> Double {
        switch order {
        case .operations: rates.operations
        case .bytes: rates.bytes
        case .writes: rates.writes
        }
    }
}
