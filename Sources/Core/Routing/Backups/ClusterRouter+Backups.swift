// The router's entry points for backups.
import DataPlane
import Placement
import Primitives

extension ClusterRouter {
    /// Returns true if the cluster backs up a key, so that its commands wait for an owner.
    @inline(__always)
    public func isBackedUp(_ key: UnsafeRawBufferPointer) -> Bool {
        precautions.contains(.backups) && backups.prefixes.contains(key.bytes)
    }

    /// True while the node sends or keeps backups, or is giving them up.
    public var hasBackups: Bool { backups.plan != nil }

    /// True if a backup node may lack a change, so that a restart now would count as a crash.
    public var hasUnconfirmedChanges: Bool {
        !host.allSatisfy { !$0.backups.source.hasUnconfirmedChanges }
    }

    /// Does the periodic work for backups; call this on every tick.
    public mutating func tendBackups() {
        backups.tend(host, &forwarder)
        reviewPrecautions()
    }

    /// The replies that wait for a confirmation, and the reads taken as a backup node so far.
    public var backupCounts: (held: Int, reads: UInt64) {
        (backups.awaited.count, backups.readCount)
    }

    /// Sends changes to the backup node, and reports those that it has confirmed or never will.
    @inline(never)
    mutating func finishBackupTurn() {
        backups.send(host, &forwarder, &responder.effects)
        for (ticket, isConfirmed) in backups.awaited.takeDue(host, at: now.instant) {
            end(.backup, of: ticket, isMet: isConfirmed)
        }
        if !backups.awaited.isEmpty { forwarder.faults.hasSlowReplies = true }
    }
}
