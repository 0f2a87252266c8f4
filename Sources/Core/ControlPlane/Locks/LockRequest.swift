// Clients' requests about the cluster's locks, and the answers.

/// A client's request about one lock, which any node accepts.
public struct LockRequest: Equatable, Sendable {
    /// The action that a client asks for.
    public enum Action: Equatable, Sendable {
        /// Acquire the lock with a TTL of `seconds`, waiting up to `waitMilliseconds` if it is
        /// held.
        case acquire(opaque: [UInt8], seconds: Int, waitMilliseconds: Int)
        /// Renew the lock for `seconds`.
        case renew(token: UInt64, seconds: Int)
        /// Release the lock.
        case release(token: UInt64)
        /// Forcibly release the lock, whoever holds it.
        case seize
    }

    /// The lock's name.
    public var name: [UInt8]
    /// The number of the client's connection, unique within the node's process.
    public var session: UInt64
    /// The operation to perform on the lock.
    public var action: Action

    /// Creates a request.
    public init(name: [UInt8], session: UInt64, action: Action) {
        self.name = name
        self.session = session
        self.action = action
    }
}

/// The answer to a request about a lock.
public enum LockAnswer: Equatable, Sendable {
    /// The client holds the lock, with this fencing token.
    case held(token: UInt64)
    /// Another client holds the lock, and the wait has timed out.
    case taken
    /// The lock was released, by its holder or by force.
    case done
    /// The lock is not held.
    case notFound
    /// The lock is held with a different token.
    case otherToken
    /// The limit on locks or waiters is reached.
    case tooMany
}

/// A lock renewal, sent to the leader.
public struct LockRenewal: Equatable, Sendable {
    /// The sender's boot ID.
    public var bootID: UInt64
    /// The request number, which the answer repeats.
    public var request: UInt64
    /// The lock's name.
    public var name: [UInt8]
    /// The holder's token.
    public var token: UInt64
    /// The new TTL; 0 keeps the current one.
    public var seconds: Int
}

/// The leader's reply to a lock renewal, sent once a quorum has confirmed its leadership.
public struct LockVerdict: Equatable, Sendable {
    /// The result of a lock renewal.
    public enum Finding: UInt8, Equatable, Sendable {
        /// The lock's timer was restarted.
        case renewed = 1
        /// The lock is no longer held.
        case notFound
        /// The lock is held with a different token.
        case otherToken
        /// The renewal needs a Raft entry, because it changes the TTL or the lock's remaining time
        /// is already recorded in the log.
        case needsEntry
    }

    /// The boot ID of the node that asked.
    public var bootID: UInt64
    /// The request number of the renewal being answered.
    public var request: UInt64
    /// The result of the renewal.
    public var finding: Finding
}
