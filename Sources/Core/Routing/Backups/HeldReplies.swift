// The replies that wait until the backup node has confirmed the state that they reveal.
import DataPlane
import Primitives

/// The changes of one shard that a reply waits for.
struct AwaitedChange: Sendable {
    let shard: Int
    let number: UInt64
}

extension ShardInstance {
    /// Returns the changes that a reply about a key must wait for; nil if its state is confirmed.
    mutating func awaitedChange(of hash: KeyHash) -> AwaitedChange? {
        backups.source.awaitedChange(of: hash).map { AwaitedChange(shard: index, number: $0) }
    }
}

/// One event loop's replies that wait for a confirmation, in the order of their commands.
struct HeldReplies {
    /// A reply and its destination.
    enum Reply {
        /// The bytes for a client's reply slot; `text` is the command if it only reads.
        case slot(PendingRequest, [UInt8], text: [UInt8]?)
        /// The frame that answers another node's request.
        case frame(ConnectionNumber, identifier: UInt64, [UInt8])
        /// The result of a command that has waited for copies first.
        case deferred(DeferredResult)
    }

    private struct Entry {
        let reply: Reply
        let change: AwaitedChange
        /// The changes of further shards, for a request with several keys.
        let others: [AwaitedChange]
        let end: Instant
    }

    /// The size above which a held reply pauses its connection.
    static let smallBytes = 1 << 10

    /// True if a confirmation may have arrived.
    var isDue = false
    /// The changes that the command, or the peer's request, being executed must wait for.
    var current: [AwaitedChange] = []
    private var entries: [Entry] = []
    /// The state of each shard's stream during a review.
    private var progress: [BackupSource.Progress?] = []

    var isEmpty: Bool { entries.isEmpty }
    var count: Int { entries.count }

    /// The requests of the clients that have waited since `time` or longer.
    func requests(since time: Instant) -> [PendingRequest] {
        entries.lazy.compactMap { entry in
            if case .slot(let request, _, _) = entry.reply { request } else { nil }
        }.prefix { $0.beganAt <= time }.map { $0 }
    }

    /// Holds a reply until the ``current`` changes are confirmed.
    mutating func add(_ reply: Reply, at now: Instant) {
        guard let change = current.popLast() else { preconditionFailure("a reply awaits nothing") }
        let end = now + (WaitReason.backup.timeout ?? .zero)
        entries.append(
            Entry(reply: reply, change: change, others: current.isEmpty ? [] : current, end: end))
        current.removeAll(keepingCapacity: true)
        isDue = true
    }

    /// Removes and returns the replies that are confirmed or never will be.
    mutating func takeDue(_ host: any RouterHost, at now: Instant)
        -> [(reply: Reply, isConfirmed: Bool)]
    {
        guard isDue || entries.first?.end ?? .distantFuture <= now else { return [] }
        isDue = false
        var (due, progress) = ([(reply: Reply, isConfirmed: Bool)](), self.progress)
        self.progress = []
        progress.removeAll(keepingCapacity: true)
        progress.append(contentsOf: repeatElement(nil, count: host.count))
        func outcome(of change: AwaitedChange) -> BackupSource.Outcome {
            let known =
                progress[change.shard]
                ?? host.use(change.shard) { $0.backups.source.progress(awaitedBy: host.loop) }
            progress[change.shard] = known
            return known.outcome(through: change.number)
        }
        entries.removeAll { entry in
            let worst = entry.others.reduce(outcome(of: entry.change)) { max($0, outcome(of: $1)) }
            guard worst != .unconfirmed || entry.end <= now else { return false }
            due.append((entry.reply, worst == .confirmed))
            return true
        }
        self.progress = progress
        return due
    }
}
