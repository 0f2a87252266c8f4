import FoundationEssentials

/// Formats and parses dates, always in UTC.
public enum DateText {
    private static let style = Date.ISO8601FormatStyle().year().month().day()
        .dateTimeSeparator(.space).time(includingFractionalSeconds: false)

    /// Formats a date in seconds since 1970: `2026-12-22 07:05:09`.
    public static func text(_ unixSeconds: Int64) -> String {
        Date(timeIntervalSince1970: Double(unixSeconds)).formatted(style)
    }

    /// Parses a duration such as `90s`, `30m`, `2h` or `7d`; nil for any other text.
    public static func seconds(in text: String) -> Int64? {
        let units: [Character: Int64] = ["s": 1, "m": 60, "h": 3_600, "d": 86_400]
        guard let unit = text.last.flatMap({ units[$0] }), let count = Int64(text.dropLast()),
            (0...1_000_000).contains(count)
        else { return nil }
        return count * unit
    }

    /// Parses a time in the past.
    ///
    /// - Parameters:
    ///   - text: `90s`, `30m`, `2h` or `7d` ago; a date such as `2026-12-22`, optionally with a
    ///     time, as in `2026-12-22 07:05` or `2026-12-22T07:05:09Z`; or only a time such as
    ///     `07:05`, which means its latest occurrence.
    ///   - now: Seconds since 1970.
    /// - Returns: Seconds since 1970; nil for any other text.
    public static func read(_ text: String, now: Int64) -> Int64? {
        if let seconds = seconds(in: text) { return now - seconds }
        let isTime = text.contains(":") && !text.contains("-")
        var whole = (isTime ? Self.text(now).prefix(11) : "") + text.replacing("T", with: " ")
        if whole.last == "Z" { whole.removeLast() }
        guard [10, 16, 19].contains(whole.utf8.count) else { return nil }
        whole += " 00:00:00".suffix(19 - whole.utf8.count)
        // Reject dates such as April 31, which the parser would roll over.
        guard let date = try? Date(String(whole), strategy: style), date.formatted(style) == whole
        else { return nil }
        let seconds = Int64(date.timeIntervalSince1970)
        return isTime && seconds > now ? seconds - 86_400 : seconds
    }
}

/// Formats the time of day, in UTC, of a date in seconds since 1970: `07:05:09`.
func timeOfDay(_ unixSeconds: Int64) -> String { String(DateText.text(unixSeconds).suffix(8)) }
