// The lock commands in the Raft log.

/// A change of the cluster's locks.
public enum LockCommand: Equatable, Sendable {
    /// Grants a lock, or queues the claim if the lock is held and `waits` is true.
    case acquire([UInt8], LockClaim, waits: Bool)
    /// Cancels the request of a client that has stopped waiting, which removes it from the queue or
    /// releases its lock.
    case withdraw([UInt8], LockCaller)
    /// Renews a lock with a new TTL.
    case renew([UInt8], token: UInt64, seconds: Int, LockCaller)
    /// Releases a lock.
    case release([UInt8], token: UInt64, LockCaller)
    /// Expires the locks whose timers ran out on the leader.
    case expire([EndedLock])
    /// Records the remaining time of locks whose holders the leader of `term` has not heard from.
    case age([AgedLock], term: UInt64)
    /// Forcibly releases a lock, whoever holds it.
    case seize([UInt8], LockCaller)

    /// The maximum number of locks in one `expire` or `age` command.
    static let endedLimit = 256

    /// The requesting client; nil for the leader's own commands.
    var caller: LockCaller? {
        switch self {
        case .acquire(_, let claim, _): claim.caller
        case .withdraw(_, let caller), .renew(_, _, _, let caller), .release(_, _, let caller),
            .seize(_, let caller):
            caller
        case .expire, .age: nil
        }
    }
}

/// A lock that was not renewed within its TTL.
public struct EndedLock: Equatable, Sendable {
    /// The lock's name.
    public var name: [UInt8]
    /// The lock's ``Lock/stamp``; the command has no effect if that has changed.
    public var stamp: UInt64
}

/// A lock whose holder the leader has not heard from.
public struct AgedLock: Equatable, Sendable {
    /// The name of the lock.
    public var name: [UInt8]
    /// The lock's ``Lock/stamp``; the command has no effect if that has changed.
    public var stamp: UInt64
    /// The lock's remaining time, on the leader's clock.
    public var milliseconds: Int
}
