/// One line of a `stats` reply.
public struct Statistic: Equatable, Sendable {
    /// The words that start such a line, including those of `detail dump` and `cachedump`.
    private static let firstWords: [Substring] = ["STAT", "PREFIX", "ITEM"]

    /// The statistic's name, as sent by the server.
    public var name: String
    /// The statistic's value, as sent by the server.
    public var value: String
}

extension Statistic {
    /// Parses a line without its ending, or fails if it is not a statistic.
    public init?(line: String) {
        let words = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
        guard words.count >= 2, Self.firstWords.contains(words[0]) else { return nil }
        name = String(words[1])
        value = words.count > 2 ? String(words[2]) : ""
    }
}
