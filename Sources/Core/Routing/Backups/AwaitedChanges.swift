// Watches the changes that held replies reveal, until the backup node has confirmed them.
import DataPlane
import Primitives

/// The changes of one shard that a reply waits for.
struct AwaitedChange: Equatable, Sendable {
    let shard: Int
    let number: UInt64
}

extension ShardInstance {
    /// Returns the changes that a reply about a key must wait for; nil if its state is confirmed.
    mutating func awaitedChange(of hash: KeyHash) -> AwaitedChange? {
        backups.source.awaitedChange(of: hash).map { AwaitedChange(shard: index, number: $0) }
    }
}

/// The changes that one event loop's held replies wait for, in the order of their commands.
struct AwaitedChanges {
    private struct Entry {
        let ticket: HeldReplyTable.Ticket
        let changes: [AwaitedChange]
        let end: Instant
    }

    /// The time without a serve lease after which a node gives up, because it is being replaced.
    private static let leaselessWait = Interval.milliseconds(1_500)

    /// True if a confirmation may have arrived.
    var isDue = false
    /// The end of the node's latest serve lease.
    var leaseEnd = Instant.distantPast
    private var entries: [Entry] = []
    /// The state of each shard's stream during a review.
    private var progress: [BackupSource.Progress?] = []

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }
    var tickets: [HeldReplyTable.Ticket] { entries.map(\.ticket) }

    /// Starts watching the changes of a reply.
    mutating func add(
        _ changes: [AwaitedChange], for ticket: HeldReplyTable.Ticket, at now: Instant
    ) {
        let end = now + (WaitReason.backup.timeout ?? .zero)
        assert(entries.last?.end ?? end <= end, "the first entry must be the first to time out")
        entries.append(Entry(ticket: ticket, changes: changes, end: end))
        isDue = true
    }

    /// Removes and returns the replies whose changes are confirmed or never will be.
    mutating func takeDue(_ host: any RouterHost, at now: Instant)
        -> [(ticket: HeldReplyTable.Ticket, isConfirmed: Bool)]
    {
        let isCutOff = !entries.isEmpty && leaseEnd + Self.leaselessWait <= now
        guard isDue || isCutOff || entries.first?.end ?? .distantFuture <= now else { return [] }
        isDue = false
        var progress = exchange(&self.progress, with: [])
        defer { self.progress = progress }
        progress.removeAll(keepingCapacity: true)
        progress.append(contentsOf: repeatElement(nil, count: host.count))
        func outcome(of change: AwaitedChange) -> BackupSource.Outcome {
            let known =
                progress[change.shard]
                ?? host.use(change.shard) { $0.backups.source.progress(awaitedBy: host.loop) }
            progress[change.shard] = known
            return known.outcome(through: change.number)
        }
        var due: [(ticket: HeldReplyTable.Ticket, isConfirmed: Bool)] = []
        entries.removeAll { entry in
            let worst = entry.changes.reduce(BackupSource.Outcome.confirmed) {
                max($0, outcome(of: $1))
            }
            guard worst != .unconfirmed || isCutOff || entry.end <= now else { return false }
            due.append((entry.ticket, worst == .confirmed))
            return true
        }
        return due
    }
}
