// A shard's part in a quick return, in which the source sends only the keys that have changed and
// the target purges nothing. docs/internals/failover.md has the rules.
import Placement
import Primitives

/// The source's state of a hand-off that may be a quick return.
enum QuickSending: Sendable {
    /// The hand-off is an ordinary one.
    case impossible
    /// The shard waits until the target has to confirm every change of a backed-up key.
    case awaitingRole
    /// The target is being offered these changed keys.
    case offered(ChangedKeys)
    /// The target has accepted, and these keys are still to be queued.
    case queueing(ChangedKeys)
    /// All keys are queued, the backed-up ones as the changes up to this number.
    case queued(lastChange: UInt64)

    /// True if the shard has a list, and the target has not declined it.
    var hasList: Bool {
        switch self {
        case .impossible, .awaitingRole: false
        case .offered, .queueing, .queued: true
        }
    }
}

extension ShardInstance {
    /// The most keys that one step queues, and the most that wait in the backups' queue.
    private static let queueLimit = 256

    /// True if the shard has removed no item for which it was away, except by eviction.
    public var hasItemsOfAbsence: Bool {
        mutating get { backups.sink.hasItemsOfAbsence }
    }

    /// Lets the shard receive without a purge.
    public mutating func keepAllItems(_ id: UInt64) {
        if sink?.id == id { sink?.keepsAll = true }
    }

    /// Takes the next step of a quick return; false if the hand-off must not send anything yet.
    mutating func continueQuickReturn(at place: Int) -> Bool {
        switch handOffs[place].quick {
        case .impossible, .offered, .queued: break
        case .awaitingRole:
            let hasPlan = backups.sink.plan?.table.epoch ?? 0 >= handOffs[place].id
            guard handOffs[place].moved.backedUp.isEmpty || hasPlan && !backups.source.isChanging
            else { return false }
            let keys = handOffs[place].moved.inheritedSince.flatMap { changes.takeList(since: $0) }
            handOffs[place].quick = keys.map { .offered($0) } ?? .impossible
        case .queueing(var keys):
            handOffs[place].quick = .impossible
            queue(&keys, at: place)
            let last = backups.source.latestChange
            handOffs[place].quick = keys.isEmpty ? .queued(lastChange: last) : .queueing(keys)
        }
        return true
    }

    /// Has the next keys sent, each by the stream that also carries its later changes.
    private mutating func queue(_ keys: inout ChangedKeys, at place: Int) {
        while let key = keys.next, handOffs[place].waitingKeyCount < Self.queueLimit,
            backups.source.unconfirmedCount < Self.queueLimit
        {
            let hash = KeyHash(of: key.span.bytes)
            if handOffs[place].moved.contains(key.span.bytes, hash) {
                handOffs[place].recordChange(key.span.bytes)
            } else if handOffs[place].arcs.contains(key.span.bytes, hash) {
                backups.source.recordChange(key.span.bytes, hash, in: epoch)
            }
            keys.removeNext()
        }
    }

    /// Returns true once the target of a quick return has confirmed the listed backed-up keys.
    public mutating func hasSentList(_ id: UInt64) -> Bool {
        guard case .queued(let last)? = handOffs.first(where: { $0.id == id })?.quick else {
            return false
        }
        return backups.source.hasConfirmed(through: last)
    }
}
