/// The state of the `kiln top` display: the user's choices and the latest data.
///
/// Key presses and new snapshots update the state, and ``LiveScreen`` draws it.
struct LiveState: Sendable {
    /// The order of the hot keys.
    enum Order: String, CaseIterable, Sendable {
        case operations = "ops"
        case bytes
        case writes

        /// The next sort order, wrapping around after the last one.
        var next: Order {
            let all = Order.allCases
            return all[((all.firstIndex(of: self) ?? 0) + 1) % all.count]
        }
    }

    /// A help or detail page that temporarily replaces the hot-key table.
    enum Overlay: Equatable, Sendable {
        case none
        case help
        case detail(key: String)
    }

    /// The address of the server, for the title.
    let server: String
    var order = Order.operations
    /// Only keys that contain this substring are shown.
    var filter = ""
    /// True while key presses edit ``filter``.
    var isEditingFilter = false
    var isPaused = false
    var overlay = Overlay.none
    /// The index of the selected row in ``rows``.
    var selection = 0
    var hasEnded = false
    /// The error of the last poll; nil if it succeeded.
    var problem: String?
    private(set) var snapshot: LiveSnapshot?
    /// The recent operations per second of each listed key, oldest first.
    private(set) var trends: [String: [Double]] = [:]

    /// The number of samples in each key's trend sparkline.
    static let trendLength = 8
    /// The maximum filter length in bytes, enough for a 250-byte key that is fully percent-encoded.
    static let filterLimit = 750

    /// Creates a screen without data.
    init(server: String) {
        self.server = server
    }

    /// The rows to show, in order.
    var rows: [HotKeyRow] {
        let matching = (snapshot?.hotKeys ?? []).filter {
            filter.isEmpty || $0.key.contains(filter)
        }
        return matching.enumerated().sorted { left, right in
            let (first, second) = (value(left.element), value(right.element))
            return first != second ? first > second : left.offset < right.offset
        }.map(\.element)
    }

    private func value(_ row: HotKeyRow) -> Double {
        switch order {
        case .operations: row.opsPerS
        case .bytes: row.bytesPerS
        case .writes: row.writesPerS
        }
    }

    /// Stores the result of a successful poll, unless the display is paused.
    mutating func update(_ new: LiveSnapshot) {
        problem = nil
        guard !isPaused else { return }
        var kept: [String: [Double]] = [:]
        for row in new.hotKeys {
            let points = (trends[row.key] ?? []) + [row.opsPerS]
            kept[row.key] = Array(points.suffix(Self.trendLength))
        }
        trends = kept
        snapshot = new
        selection = min(selection, max(0, rows.count - 1))
    }

    /// Handles a key press.
    mutating func press(_ key: LiveKey) {
        if key == .interrupt {
            hasEnded = true
        } else if isEditingFilter {
            edit(key)
        } else if overlay != .none {
            if key == .character("q") { hasEnded = true } else { overlay = .none }
        } else {
            command(key)
        }
    }

    private mutating func edit(_ key: LiveKey) {
        switch key {
        case .enter: isEditingFilter = false
        case .escape:
            filter = ""
            isEditingFilter = false
        case .backspace: if !filter.isEmpty { filter.removeLast() }
        case .character(let character):
            if filter.utf8.count < Self.filterLimit { filter.append(character) }
        default: break
        }
        selection = 0
    }

    private mutating func command(_ key: LiveKey) {
        switch key {
        case .character("q"): hasEnded = true
        case .character("?"), .character("h"): overlay = .help
        case .character("p"), .character(" "): isPaused.toggle()
        case .character("s"): choose(order.next)
        case .character("o"): choose(.operations)
        case .character("b"): choose(.bytes)
        case .character("w"): choose(.writes)
        case .character("/"): isEditingFilter = true
        case .escape: filter = ""
        case .up, .character("k"): select(selection - 1)
        case .down, .character("j"): select(selection + 1)
        case .pageUp: select(selection - 10)
        case .pageDown: select(selection + 10)
        case .enter:
            let rows = rows
            if rows.indices.contains(selection) { overlay = .detail(key: rows[selection].key) }
        default: break
        }
    }

    private mutating func choose(_ new: Order) {
        order = new
        selection = 0
    }

    private mutating func select(_ row: Int) {
        selection = max(0, min(row, rows.count - 1))
    }
}
