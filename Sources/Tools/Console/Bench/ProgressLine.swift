// The progress line, which is rewritten while a benchmark runs.
public import LoadGenerator

/// The progress line of a running benchmark.
public enum ProgressLine {
    /// The control sequence that erases the current line (ECMA-48, CR and EL).
    public static let erased = "\r\u{1B}[K"

    /// The maximum width of the progress line, because a line that wraps cannot be overwritten in
    /// place.
    private static let widthLimit = 100

    /// Returns terminal output that replaces the current progress line with one for `snapshot`.
    public static func overwriting(_ snapshot: ProgressSnapshot) -> String {
        erased + String(text(snapshot).prefix(widthLimit))
    }

    static func text(_ snapshot: ProgressSnapshot) -> String {
        if let all = snapshot.keysToLoad {
            let share = all == 0 ? 1 : Double(snapshot.loadedKeys) / Double(all)
            return "loading keys: \(snapshot.loadedKeys) of \(all) (\(percentage(share)))"
        }
        var parts: [String] = []
        if !snapshot.phase.isEmpty { parts.append(printable(snapshot.phase)) }
        parts.append(position(snapshot))
        parts.append(rateText(snapshot.lastSecondRate))
        if let ratio = snapshot.hitRatio { parts.append("hits \(percentage(ratio))") }
        if let mean = snapshot.meanNanoseconds { parts.append("mean \(duration(mean))") }
        if snapshot.errors > 0 { parts.append("errors \(snapshot.errors)") }
        return parts.joined(separator: "  ")
    }

    private static func position(_ snapshot: ProgressSnapshot) -> String {
        if let planned = snapshot.plannedRequests {
            return "\(snapshot.requests) of \(planned)"
        }
        let elapsed = decimal(snapshot.elapsedSeconds, places: 0)
        guard let planned = snapshot.plannedSeconds else { return "\(elapsed) s" }
        return "\(elapsed)/\(threeDigits(planned)) s"
    }
}
