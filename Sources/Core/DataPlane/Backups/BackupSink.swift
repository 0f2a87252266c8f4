// The backup node's side of its backups, for one shard.
import Placement
import Primitives
import Storage

/// The state of one shard while it keeps other owners' items.
struct BackupSink {
    private struct Stream: Hashable {
        let owner: NodeID
        let number: Int
    }

    private static let bucketsPerStep = 96

    /// The plan of the newest table that any event loop has installed.
    private(set) var plan: BackupPlan?
    /// The latest attempt of each stream.
    private var attempts: [Stream: UInt32] = [:]
    /// The scan that frees the items of earlier backups, and the lists that chose them.
    private var sweep: (bucket: Int, hold: ScanHold?, lists: [BackupList])?

    /// True if the shard has items of earlier backups to free, and may do so now.
    ///
    /// A node that was removed waits, because it may get its own items back.
    var isSweeping: Bool {
        guard sweep != nil, let table = plan?.table, plan?.isListed == true,
            let own = table.ownIndex
        else { return false }
        return !table.topology.previousOwners.contains { $0.id == table.topology.members[own].id }
    }

    /// Takes a newer table's plan, and returns true if one of the backups has changed or ended.
    mutating func install(_ newer: BackupPlan) -> Bool {
        defer { plan = newer }
        guard let former = plan, !former.incoming.allSatisfy(newer.incoming.contains) else {
            return false
        }
        attempts = attempts.filter { stream, _ in
            former.incoming.contains { $0.owner == stream.owner && newer.incoming.contains($0) }
        }
        let list = former.table.topology.ring.backups
        sweep = (0, nil, (sweep?.lists.filter { $0 != list }.suffix(3) ?? []) + [list])
        return true
    }

    /// Returns true if a message belongs to the current attempt of a backup in this node's table.
    mutating func accepts(_ header: HandOffHeader, from owner: NodeID) -> Bool {
        let stream = Stream(owner: owner, number: header.stream)
        guard plan?.incoming.contains(where: { $0.owner == owner && $0.id == header.id }) == true
        else { return false }
        let latest = attempts[stream] ?? 0
        if header.attempt > latest { attempts[stream] = header.attempt }
        return header.attempt >= latest
    }

    /// Frees the next few items that this node neither owns nor backs up any more.
    mutating func stepSweep(_ store: inout Store, at now: Instant) {
        guard isSweeping, let plan, let (bucket, _, lists) = sweep else { return }
        let last = min(store.scanEnd, bucket + Self.bucketsPerStep)
        var leaving: [Item] = []
        let next = store.visit(buckets: min(bucket, last)..<last, at: now) { item in
            let key = item.keyBytes
            guard lists.contains(where: { $0.contains(key.bytes) }) else { return true }
            let hash = KeyHash(of: key.bytes)
            let isNeeded =
                plan.table.isOwn(plan.table.route(key.bytes, hash))
                || plan.keeps(item.attributes.version, key.bytes, hash)
                || plan.table.isMoving(key.bytes, hash)
            if !isNeeded { leaving.append(item) }
            return true
        }
        store.remove(all: leaving)
        sweep = next < store.scanEnd ? (next, store.scanHold, lists) : nil
    }
}

/// Both sides of a shard's backups.
public struct ShardBackups {
    /// The stream of this node's own chosen keys.
    public var source = BackupSource()
    var sink = BackupSink()
    /// The number of states that this shard has stored as a backup node.
    public internal(set) var storedCount: UInt64 = 0

    /// True if the shard has items of earlier backups to free.
    public var isSweeping: Bool { sink.isSweeping }
}
