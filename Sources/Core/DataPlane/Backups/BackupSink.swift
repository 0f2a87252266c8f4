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

    /// The plan of the newest table that any event loop has installed.
    private(set) var plan: BackupPlan?
    /// The latest attempt of each stream.
    private var attempts: [Stream: UInt32] = [:]
    /// The sweep that frees the items of earlier backups.
    private var sweep = Sweep()
    /// The lists that chose those items; empty if there are none to free.
    private var previousLists: [BackupList] = []

    /// False if the shard may have removed items that a quick return would count on.
    var hasItemsOfAbsence = true

    /// True if the node is a member, and no item is left that it may get back.
    private var isSettled: Bool {
        guard let table = plan?.table, plan?.isListed == true, let own = table.ownIndex else {
            return false
        }
        return !table.topology.previousOwners.contains { $0.id == table.topology.members[own].id }
    }

    /// True if the shard has items of earlier backups to free, and may do so now.
    ///
    /// A node that was removed waits, because it may get its own items back.
    var isSweeping: Bool { !previousLists.isEmpty && isSettled }

    /// Takes a newer table's plan, and returns true if one of the backups has changed or ended.
    mutating func install(_ newer: BackupPlan) -> Bool {
        defer {
            plan = newer
            if isSettled { hasItemsOfAbsence = true }
        }
        guard let former = plan, !former.incoming.allSatisfy(newer.incoming.contains) else {
            return false
        }
        attempts = attempts.filter { stream, _ in
            former.incoming.contains { $0.owner == stream.owner && newer.incoming.contains($0) }
        }
        let list = former.table.topology.ring.backups
        sweep = Sweep()
        previousLists = previousLists.filter { $0 != list }.suffix(3) + [list]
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
        guard isSweeping, let plan else { return }
        sweep.step(&store, at: now) { [previousLists] item in
            let key = item.keyBytes
            guard previousLists.contains(where: { $0.contains(key.bytes) }) else { return .keep }
            let hash = KeyHash(of: key.bytes)
            let isNeeded =
                plan.table.isOwn(plan.table.route(key.bytes, hash))
                || plan.keeps(item.attributes.version, key.bytes, hash)
                || plan.table.isMoving(key.bytes, hash)
            return isNeeded ? .keep : .remove
        }
        if sweep.isDone { previousLists = [] }
    }
}

/// Both sides of a shard's backups.
public struct ShardBackups {
    /// The stream of this node's own backed-up keys.
    public var source = BackupSource()
    var sink = BackupSink()
    /// The receipts of recent forwarded writes, of both sides.
    public internal(set) var receipts = WriteReceipts()
    /// The number of states that this shard has stored as a backup node.
    public internal(set) var storedCount: UInt64 = 0

    /// True if the shard has items of earlier backups to free.
    public var isSweeping: Bool { sink.isSweeping }
}
