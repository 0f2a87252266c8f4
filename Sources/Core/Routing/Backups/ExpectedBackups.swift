// A node starts with the table of its snapshot, which may be older than the list of backups.
//
// By that table, a read of a backed-up key would miss, and a write would not wait for an owner.
// So these commands wait until the node has caught up. A near node starts without any table, and
// remembers only the prefixes.
public import Placement
import Primitives

/// The prefixes that this process found in its log, and the time since which their keys wait.
struct ExpectedBackups {
    var list = BackupList()
    fileprivate var firstWait: Instant?
    /// The time until which all keys wait, because a joining node is replaying the cluster's log.
    fileprivate var replayEnd = Instant.distantPast

    /// Records a table; the first that lists a new node has the prefixes of its admission.
    mutating func install(_ table: RoutingTable, isFirst: Bool, at now: Instant) {
        if isFirst { replayEnd = now + .seconds(1) }
        if table.ownIndex != nil { replayEnd = .distantPast }
    }
}

extension ClusterRouter {
    /// Returns true if a key is probably backed up, although this loop's table does not list it.
    @inline(never)
    public func isExpectedAsBackedUp(_ key: UnsafeRawBufferPointer) -> Bool {
        (outages.isReopening || gate == nil)
            && (now.instant < backups.expected.replayEnd
                || backups.expected.list.contains(key.bytes))
            && !isBackedUp(key)
    }

    /// Sets the prefixes that were backed up when this near node last had a table.
    public mutating func expect(backups list: BackupList) { backups.expected.list = list }

    /// Pauses a client briefly, or returns false if commands have waited as long as for an owner.
    @inline(never)
    mutating func waitsForCurrentTable(isRead: Bool, _ connection: inout RoutedConnection) -> Bool {
        let began = backups.expected.firstWait ?? now.instant
        backups.expected.firstWait = began
        guard now.instant < began + (isRead ? Timing.backedUpReadWait : Timing.longWriteWait) else {
            return false
        }
        let number = queue(of: &connection)
        responder.pause(number, for: .arcs, on: 0)
        return true
    }
}
