// The owner's part in resuming a backup; `Topology+Resuming` has the rules.
import Placement
import Primitives

/// The backed-up keys of one shard that have changed since a backup node was removed.
struct MissedChanges {
    /// The number of keys beyond which the list is dropped, and all items must be sent.
    static let limit = 20_000

    private enum Stage {
        case impossible, listing, queueing
        /// All keys are queued, as the changes up to this number.
        case queued(lastChange: UInt64)
    }

    /// The epoch of the removal that the list is for.
    private var since: UInt64 = 0
    private var stage = Stage.impossible
    private var keys = ChangedKeys()

    /// The number of the last change of the list, once all of them are queued.
    var lastChange: UInt64? { if case .queued(let last) = stage { last } else { nil } }

    /// Follows the plan that takes effect; `unconfirmed` are the changes that a node may lack.
    mutating func follow(
        _ plan: BackupPlan, after previous: BackupPlan?,
        unconfirmed: ArraySlice<UnconfirmedChanges.Entry>
    ) {
        guard let role = plan.suspended else {
            (stage, keys) = (.impossible, ChangedKeys())
            return
        }
        if role.since > since {
            // An owner that has had no backup node since the removal has recorded no changes.
            let isUnbroken = previous.map { $0.table.epoch < role.since } ?? false
            (since, stage, keys) = (role.since, isUnbroken ? .listing : .impossible, ChangedKeys())
            for entry in unconfirmed { record(entry.key.span.bytes) }
        }
        // From now on the node gets all changes, as any other backup node does.
        if case .listing = stage, plan.nodes.contains(role.node) { stage = .queueing }
    }

    /// Lists a changed key while its backup node is away.
    @inline(__always)
    mutating func record(_ key: RawSpan) {
        guard case .listing = stage else { return }
        keys.insert(key.withUnsafeBytes { Array($0) })
        if keys.count > Self.limit { (stage, keys) = (.impossible, ChangedKeys()) }
    }

    /// Returns the next key to queue as a change; `latest` is the number of the previous change.
    mutating func takeNext(after latest: UInt64) -> [UInt8]? {
        guard case .queueing = stage else { return nil }
        guard let key = keys.next else {
            stage = .queued(lastChange: latest)
            return nil
        }
        keys.removeNext()
        return key
    }
}
