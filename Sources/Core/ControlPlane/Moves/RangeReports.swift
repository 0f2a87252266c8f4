// A leader's record of the items in each range.

import Placement
import Primitives

/// Each owner's latest report, and the expected item counts of moved ranges.
struct RangeReports: Sendable {
    private struct Entry: Sendable {
        let id: NodeID
        let report: RangeReport
        let at: Instant
    }

    /// The maximum number of owners tracked, equal to the maximum cluster size.
    private static let entryLimit = 1_024
    /// Reports expire after this time; owners report about every second.
    private static let reportLifetime: Duration = .seconds(5)
    /// The time for which a range that moved without its items is assumed to keep its item count.
    ///
    /// The new owner starts empty. Without this assumption it would look underused, and would be
    /// given more and more ranges.
    private static let expectationLifetime: Duration = .seconds(30)
    /// The time for which the last item counts are still used after a routing table change, which
    /// is safe because ranges move with their items.
    private static let countLifetime: Duration = .seconds(10)

    private var entries: [Entry] = []
    /// True if an owner has reported since the counts were last asked for.
    private var hasNews = false
    private var expected: [ArcMark: UInt64] = [:]
    private var expectedUntil = Instant(nanoseconds: 0)
    private var last: (counts: [RangeCount], at: Instant)?

    mutating func note(_ report: RangeReport, from id: NodeID, at now: Instant) {
        entries.removeAll { $0.id == id }
        if entries.count >= Self.entryLimit { entries.removeFirst() }
        entries.append(Entry(id: id, report: report, at: now))
        hasNews = true
    }

    /// Returns each range's item count; nil until all owners have reported, or if nothing is new.
    mutating func counts(_ topology: Topology, at now: Instant) -> [RangeCount]? {
        guard hasNews else { return nil }
        hasNews = false
        var counts: [RangeCount] = []
        for member in topology.members where member.weight > 0 {
            guard let entry = entries.first(where: { $0.id == member.id }),
                entry.report.bootID == member.bootID, entry.report.epoch == topology.epoch,
                now < entry.at.advanced(by: Self.reportLifetime)
            else { return nil }
            counts += entry.report.ranges
        }
        if now < expectedUntil {
            for index in counts.indices {
                counts[index].items = max(
                    counts[index].items, expected[counts[index].mark] ?? 0)
            }
        }
        last = (counts, now)
        return counts
    }

    /// Returns the last known item counts; empty if they are old or predate a split.
    func latest(at now: Instant) -> [RangeCount] {
        last.flatMap { now < $0.at.advanced(by: Self.countLifetime) ? $0.counts : nil } ?? []
    }

    /// Records the item counts expected after a pending change.
    mutating func expect(_ counts: [RangeCount], at now: Instant) {
        expected = [:]
        for count in counts { expected[count.mark] = count.items }
        expectedUntil = now.advanced(by: Self.expectationLifetime)
        // Discard the earlier reports, because they describe the ranges before this change.
        entries = []
        last = nil
    }
}
