// The options with which a cluster's node shields its clients from faults and from a full cache.
internal import Routing

/// A node's settings for slow writes, interruptions, stops and the eviction of backed-up items.
public struct ResilienceSettings: Equatable, Sendable {
    /// The clients that get the first bytes of a late reply early (`--partial-replies`).
    public var partialReplies = PartialReplies.unix
    /// The wait of requests if all owners fall silent together (`--interruption-wait`).
    public var interruptionWaitMilliseconds = InterruptionWait.milliseconds.lowerBound
    /// The percentage of the memory in which backed-up items are not evicted (`--backup-reserve`).
    public var backupReservePercent = 50
    /// True if the node has the sessions that it finds backed up (`--auto-backup`).
    public var backsUpSessions = true
    /// True if a stopped node is expected back, and keeps its vote (`--keep-vote`).
    public var keepsVote = false
    /// The allowed percentages; indexes and buffers may take the other half of the memory.
    public static let backupReserveRange = 0...50
}
