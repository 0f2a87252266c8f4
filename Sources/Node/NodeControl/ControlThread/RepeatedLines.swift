// Suppresses repeated log lines: the first few are logged, and the rest are counted.
internal import Primitives

/// Recent log lines and their repeat counts.
struct RepeatedLines {
    /// A tracked log line.
    struct Line {
        let text: String
        let isWarning: Bool
        /// Repetitions that were not logged.
        var count = 0
        /// Repetitions that were logged.
        fileprivate var logged = 1
        fileprivate var due: Instant
    }

    /// The number of times a line is logged before further repeats are only counted.
    static let repeatLimit = 3
    /// The maximum number of lines tracked; untracked lines are always logged.
    static let limit = 64
    /// The time for which repetitions are counted before their number is logged.
    private static let window: Duration = .seconds(60)

    private var lines: [Line] = []

    /// Records a line and returns true if it should be logged.
    mutating func shouldLog(_ text: String, isWarning: Bool, at now: Instant) -> Bool {
        guard let place = lines.firstIndex(where: { $0.text == text }) else {
            if lines.count < Self.limit {
                lines.append(
                    Line(text: text, isWarning: isWarning, due: now.advanced(by: Self.window)))
            }
            return true
        }
        guard lines[place].logged >= Self.repeatLimit else {
            lines[place].logged += 1
            return true
        }
        lines[place].count += 1
        return false
    }

    /// Returns the suppressed lines whose window has ended, and starts a new window for them.
    mutating func takeDue(at now: Instant) -> [Line] {
        guard lines.contains(where: { now >= $0.due }) else { return [] }
        let due = lines.filter { now >= $0.due && $0.count > 0 }
        lines.removeAll { now >= $0.due && $0.count == 0 }
        for place in lines.indices where now >= lines[place].due {
            lines[place].count = 0
            lines[place].due = now.advanced(by: Self.window)
        }
        return due
    }
}
