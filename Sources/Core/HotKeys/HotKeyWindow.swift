// Merges the last second's reports from all event loops into one list.
public import Primitives

/// The request rates of all event loops over the last second, kept as four sub-windows of 250 ms.
///
/// Event loops add their reports as they produce them, and ``close(at:)`` ends the current
/// sub-window. A cluster merges the reports of its nodes in the same way.
public struct HotKeyWindow: Sendable {
    /// The request rates of one frequently used key.
    public struct Key: Equatable, Sendable {
        /// The key's hash.
        public var hash: UInt64
        /// The key's bytes.
        public var key: [UInt8]
        /// The key's reads, writes and bytes per second.
        public var rates: KeyCounts
        /// The key's share of all operations, 0 through 1.
        public var share: Double
        /// The key's share of all bytes, 0 through 1.
        public var byteShare: Double
        /// The time when the key first entered a list of top keys, in nanoseconds on the node's
        /// clock.
        public var firstSeen: Int64

        /// Creates a key with its rates.
        public init(
            hash: UInt64, key: [UInt8], rates: KeyCounts, share: Double, byteShare: Double,
            firstSeen: Int64
        ) {
            self.hash = hash
            self.key = key
            self.rates = rates
            self.share = share
            self.byteShare = byteShare
            self.firstSeen = firstSeen
        }
    }

    /// The merged rates of one or more sub-windows.
    public struct Summary: Equatable, Sendable {
        /// The end of the last sub-window, in nanoseconds on the node's clock.
        public var end: Int64 = 0
        /// The length of the period that the rates are averaged over.
        public var milliseconds = 0
        /// The per-second rates of all requests.
        public var total = KeyCounts()
        /// The top keys, sorted by decreasing operation rate.
        public var keys: [Key] = []
        /// For each loop, the fraction of its last sub-window in which it was busy.
        public var loops: [Double] = []
        /// The number of requests per sample on the event loop that samples least often.
        public var samplingPeriod = 1.0

        /// Creates an empty summary.
        public init() {}
    }

    /// One sub-window's request counts, summed over all event loops.
    private struct SubWindow {
        var nanoseconds: Int64
        var total = KeyCounts()
        /// Sorted by hash.
        var keys: [LoopReport.Key] = []

        mutating func add(_ report: LoopReport, factor: Double, _ keys: inout [LoopReport.Key]) {
            total.add(report.total.scaled(by: factor))
            for var key in report.keys {
                key.counts = key.counts.scaled(by: factor)
                keys.append(key)
            }
        }
    }

    /// The number of sub-windows in a window.
    public static let subWindows = 4
    /// The minimum share of the traffic for a key to be reported, because a rarer key may have been
    /// sampled only by chance.
    public static let shownShare = 0.0005

    /// The time in nanoseconds for which an event loop's previous report is reused if its next
    /// report is late.
    private static let silenceNanoseconds: Int64 = 400_000_000

    private var closed: [SubWindow] = []
    /// For each loop, its reports since the last ``close(at:)`` and its most recent report.
    private var loops: [(open: [LoopReport], last: LoopReport?)] = []

    /// Creates a window without reports.
    public init() {}

    /// Adds a loop's report to the current sub-window.
    public mutating func add(_ report: LoopReport, loop: Int) {
        while loops.count <= loop { loops.append(([], nil)) }
        loops[loop].open.append(report)
    }

    /// Ends the current sub-window and returns two summaries.
    ///
    /// `latest` covers that sub-window and drives promotion decisions. `window` covers the last
    /// second and is for display.
    public mutating func close(at now: Instant) -> (latest: Summary, window: Summary) {
        var merged = SubWindow(nanoseconds: HotKeyDetector.subWindowNanoseconds)
        var keys: [LoopReport.Key] = []
        for loop in loops.indices {
            var reports = loops[loop].open
            // If a loop's report is late, assume that its traffic has not changed.
            if reports.isEmpty, let last = loops[loop].last,
                now.nanoseconds - last.end < Self.silenceNanoseconds
            {
                reports = [last]
            }
            if let latest = loops[loop].open.last { loops[loop].last = latest }
            loops[loop].open.removeAll()
            // Loops do not end their sub-windows at exactly the same time, so counts are scaled to
            // the standard length.
            let time = reports.reduce(0) { $0 + max($1.end - $1.start, 1) }
            let factor = Double(merged.nanoseconds) / Double(max(time, 1))
            for report in reports { merged.add(report, factor: factor, &keys) }
        }
        merged.keys = Self.merge(keys)
        closed.append(merged)
        if closed.count > Self.subWindows { closed.removeFirst() }
        return (summary(of: [merged], at: now), summary(of: closed, at: now))
    }

    private func summary(of parts: [SubWindow], at now: Instant) -> Summary {
        var summary = Summary()
        summary.end = now.nanoseconds
        summary.loops = loops.map { $0.last?.busyShare ?? 0 }
        summary.samplingPeriod = loops.reduce(1) { max($0, $1.last?.samplingPeriod ?? 1) }
        let nanoseconds = parts.reduce(0) { $0 + $1.nanoseconds }
        summary.milliseconds = Int(nanoseconds / 1_000_000)
        let perSecond = 1e9 / Double(max(nanoseconds, 1))
        for part in parts {
            summary.total.add(part.total)
        }
        summary.total = summary.total.scaled(by: perSecond)
        let all = max(summary.total.operations, 1e-9)
        let bytes = max(summary.total.bytes, 1e-9)
        for key in Self.merge(parts.flatMap(\.keys)) {
            var rates = key.counts.scaled(by: perSecond)
            // Add the sampling error: two standard deviations when one request in `period` is
            // sampled.
            let period = summary.samplingPeriod
            if period > 1 {
                rates.error += 2 * (key.counts.operations * period).squareRoot() * perSecond
            }
            let (share, byteShare) = (rates.operations / all, rates.bytes / bytes)
            guard share >= Self.shownShare || byteShare >= Self.shownShare else { continue }
            summary.keys.append(
                Key(
                    hash: key.hash, key: key.key, rates: rates, share: min(share, 1),
                    byteShare: min(byteShare, 1), firstSeen: key.firstSeen))
        }
        summary.keys.sort {
            $0.rates.operations != $1.rates.operations
                ? $0.rates.operations > $1.rates.operations : $0.hash < $1.hash
        }
        return summary
    }

    /// Sums the counts of equal keys and returns the keys sorted by hash.
    private static func merge(_ keys: [LoopReport.Key]) -> [LoopReport.Key] {
        var merged: [LoopReport.Key] = []
        for key in keys.sorted(by: { $0.hash < $1.hash }) {
            if let last = merged.indices.last, merged[last].hash == key.hash {
                merged[last].counts.add(key.counts)
                merged[last].firstSeen = min(merged[last].firstSeen, key.firstSeen)
            } else {
                merged.append(key)
            }
        }
        return merged
    }
}
