// Tells the control plane when a node's items are all sent, and how many the backup node lacks.
import DataPlane
import Placement
import Primitives

/// The reports of one event loop, each of which it repeats in case its proposal is lost.
struct BackupReporter {
    private static let repeatInterval = Interval.seconds(1)
    /// The shortest time between two counts that differ, because each is an entry in the log.
    private static let countInterval = Interval.milliseconds(250)
    /// The same for counts that differ little.
    private static let closeCountInterval = Interval.seconds(10)

    /// The latest report, the time at which it was first made, and the time of its repetition.
    private var latest: (report: BackupReport, since: Instant, due: Instant)?

    /// Makes or repeats the report that is due, if any.
    mutating func report(_ plan: BackupPlan, _ host: any RouterHost, at now: Instant) {
        guard let id = plan.outgoing?.id, let report = dueReport(id, plan, host) else { return }
        if isNews(report, at: now) { latest = (report, now, now) }
        guard let (report, _, due) = latest, now >= due else { return }
        latest?.due = now + Self.repeatInterval
        host.notify(.backup(report))
    }

    private func dueReport(_ id: UInt64, _ plan: BackupPlan, _ host: any RouterHost)
        -> BackupReport?
    {
        guard host.allSatisfy({ $0.backups.source.completedID == id }) else {
            let isResumed = host.allSatisfy { $0.backups.source.resumedID == id }
            return isResumed ? BackupReport(id: id, .resumed) : nil
        }
        return plan.incompleteNodes.isEmpty ? count(id, host) : BackupReport(id: id, .complete)
    }

    private func count(_ id: UInt64, _ host: any RouterHost) -> BackupReport? {
        var sums: [BackupCount]?
        for shard in 0..<host.count {
            guard let counts = host.use(shard, { $0.backups.source.counts }) else { return nil }
            sums = sums.map { zip($0, counts).map(+) } ?? counts
        }
        return sums.map { BackupReport(id: id, .counted, counts: $0) }
    }

    private func isNews(_ report: BackupReport, at now: Instant) -> Bool {
        guard let (old, since, _) = latest, old.id == report.id, old.status == report.status else {
            return true
        }
        let isClose = old.counts.elementsEqual(report.counts) { $0.isClose(to: $1) }
        return old != report
            && now >= since + (isClose ? Self.closeCountInterval : Self.countInterval)
    }
}
