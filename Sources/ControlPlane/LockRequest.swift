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
        /// Break the lock, whoever holds it.
        case seize
    }

    /// The lock's name.
    public var name: [UInt8]
    /// The number of the client's connection, unique within the node's process.
    public var session: UInt64
    /// The action.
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
    /// The lock was released or broken.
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

/// The leader's answer, once a quorum has confirmed that it leads.
public struct LockVerdict: Equatable, Sendable {
    /// The leader's finding about a renewal.
    public enum Finding: UInt8, Equatable, Sendable {
        /// The lock's timer was restarted.
        case renewed = 1
        /// The lock is no longer held.
        case notFound
        /// The lock is held with a different token.
        case otherToken
        /// The renewal must go through the log, because the TTL changes or the lock was aged.
        case needsEntry
    }

    /// The boot ID of the node that asked.
    public var bootID: UInt64
    /// The request that it answers.
    public var request: UInt64
    /// The finding.
    public var finding: Finding
}
