// What an owner's data plane tells its control plane about its backup.

/// An owner's report on its backup, which it repeats while it applies.
public struct BackupReport: Equatable, Sendable {
    /// The state of a backup.
    public enum Status: UInt8, Sendable {
        /// The backup node has confirmed all items.
        case complete = 1
        /// The backup node confirms nothing, so the owner needs another.
        case stuck
    }

    /// The backup's ID.
    public var id: UInt64
    /// The state being reported.
    public var status: Status

    /// Creates a report on the backup `id`.
    public init(id: UInt64, _ status: Status) { (self.id, self.status) = (id, status) }
}
