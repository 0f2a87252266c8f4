internal import HotKeys

/// A hot key query, parsed from the arguments of `kiln hotkeys` or `kiln top`.
package struct HotKeyQuestion: Equatable, Sendable {
    /// The order of the list.
    package enum Order: String, CaseIterable, Sendable {
        case operations = "ops"
        case bytes
        case writes
    }

    /// The maximum number of keys to list.
    package var count = 20
    /// The sort order.
    package var order = Order.operations
    /// Lists only keys whose names contain this string.
    package var filter = ""
    /// Prefix patterns ending in `*`; the keys that match a pattern are summed into one row.
    package var groups: [String] = []
    /// The seconds of history to report, or 0 for the latest measurement window.
    package var historySeconds = 0
    /// True if `kiln status` asks.
    package var isForStatus = false

    /// True if the query filters or groups by name, so every key's name must be formatted first.
    var asksForNames: Bool { !filter.isEmpty || !groups.isEmpty }

    /// The maximum number of keys in one reply.
    static let countLimit = 1000
    /// The maximum number of groups in one query.
    static let groupLimit = 64

    /// Parses the arguments, or returns nil and an error message if one is invalid.
    package static func read(_ words: some Sequence<String>) -> (
        question: HotKeyQuestion?, problem: String
    ) {
        var question = HotKeyQuestion()
        for word in words {
            let parts = word.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let value = parts.count == 2 ? String(parts[1]) : ""
            switch parts[0] {
            case "n":
                guard let count = Int(value), (1...countLimit).contains(count) else {
                    return (nil, "n: 1 through \(countLimit)")
                }
                question.count = count
            case "sort":
                guard let order = Order(rawValue: value) else {
                    return (nil, "sort: ops, bytes or writes")
                }
                question.order = order
            case "filter": question.filter = asListed(value)
            case "group":
                let patterns = value.split(separator: ",").map(String.init)
                question.groups = patterns.map(asListed)
                guard (1...groupLimit).contains(patterns.count),
                    patterns.allSatisfy({ $0.hasSuffix("*") && !$0.dropLast().contains("*") })
                else { return (nil, "group: prefixes that end in *, at most \(groupLimit)") }
            case "history":
                guard let seconds = Int(value), (1...HotKeyHistory.seconds).contains(seconds) else {
                    return (nil, "history: 1 through \(HotKeyHistory.seconds) seconds")
                }
                question.historySeconds = seconds
            default: return (nil, "unknown word; n, sort, filter, group and history are known")
            }
        }
        return (question, "")
    }

    /// Normalizes percent-encoded text so that it can be compared with displayed key names.
    ///
    /// Text with an incomplete escape stays unchanged, because a user of `kiln top` may still be
    /// typing it.
    private static func asListed(_ text: String) -> String {
        percentDecoded(text).map(percentEncoded) ?? text
    }

    package init() {}
}
