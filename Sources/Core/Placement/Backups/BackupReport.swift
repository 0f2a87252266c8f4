// What an owner's data plane tells its control plane about its backup.
public import Primitives

/// An owner's report on its backup, which it repeats while it applies.
public struct BackupReport: Equatable, Sendable {
    /// The state of a backup.
    public enum Status: UInt8, Sendable {
        /// The backup node has confirmed all items.
        case complete = 1
        /// The backup node confirms nothing, so the owner needs another.
        case stuck
        /// The owner has asked its backup node for each of its items.
        case counted
        /// A returning backup node has confirmed the keys that changed while it was away.
        case resumed
    }

    /// The backup's ID.
    public var id: UInt64
    /// The state being reported.
    public var status: Status
    /// The node that confirms nothing; nil in old log entries, which mean the backup node.
    public var node: NodeID?
    /// The result of a count, for each prefix.
    public var counts: [BackupCount]

    /// Creates a report on the backup `id`.
    public init(id: UInt64, _ status: Status, node: NodeID? = nil, counts: [BackupCount] = []) {
        self.id = id
        self.status = status
        self.node = node
        self.counts = counts
    }
}
