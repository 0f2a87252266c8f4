// Clients' requests about the cluster's locks, and the answers.

/// A client's request about one lock; any node takes it.
public struct LockRequest: Equatable, Sendable {
    /// The action that a client asks for.
    public enum Action: Equatable, Sendable {
        /// Have it for `seconds` from each renewal on; wait for it so long where it is held.
        case acquire(opaque: [UInt8], seconds: Int, waitMilliseconds: Int)
        /// Have it for another `seconds`.
        case renew(token: UInt64, seconds: Int)
        /// Give it back.
        case release(token: UInt64)
        /// Take it away from whoever holds it.
        case seize
    }

    /// The lock's name.
    public var name: [UInt8]
    /// The client's connection, by a number no other one has in this life of the node.
    public var session: UInt64
    /// The action.
    public var action: Action

    /// Puts a request together.
    public init(name: [UInt8], session: UInt64, action: Action) {
        self.name = name
        self.session = session
        self.action = action
    }
}

/// The answer to a request about a lock.
public enum LockAnswer: Equatable, Sendable {
    /// The client holds it, by this fencing token.
    case held(token: UInt64)
    /// Somebody else has it, and the client's wait is over.
    case taken
    /// It is released, or taken away.
    case done
    /// Nobody holds such a lock, or no longer.
    case notFound
    /// It is held with another token.
    case otherToken
    /// There are as many locks, or waiters, as there may be.
    case tooMany
}

/// To the leader: a holder is still there.
public struct LockRenewal: Equatable, Sendable {
    /// The life of the sender's name.
    public var life: UInt64
    /// The request that the answer is for.
    public var request: UInt64
    /// The lock's name.
    public var name: [UInt8]
    /// The holder's token.
    public var token: UInt64
    /// The time for which it is to last from now on; 0 for as long as before.
    public var seconds: Int
}

/// The leader's answer, once a quorum has confirmed that it leads.
public struct LockVerdict: Equatable, Sendable {
    /// The leader's finding about a renewal.
    public enum Finding: UInt8, Equatable, Sendable {
        /// The holder's time begins anew.
        case renewed = 1
        /// Nobody holds that lock any more.
        case notFound
        /// Somebody else does.
        case otherToken
        /// The holder's time is another one than before: that has to be agreed on.
        case needsEntry
    }

    /// The life of the asker's name that it is for.
    public var life: UInt64
    /// The request that it answers.
    public var request: UInt64
    /// The finding.
    public var finding: Finding
}
