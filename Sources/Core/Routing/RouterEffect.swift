// The actions that a router asks its event loop to carry out.
public import MemcacheProtocol
public import Primitives

/// An action for the event loop, which carries out effects in order before it reads more commands.
public enum RouterEffect: Equatable, Sendable {
    /// Stop reading commands from a connection; commands already read may still be executed.
    case pause(ConnectionNumber)
    /// Resume reading from a connection.
    case resume(ConnectionNumber)
    /// Check a connection's reply queue: replies are ready, or the connection may have to be
    /// closed.
    case reply(ConnectionNumber)
    /// Record the metrics of a finished request.
    case finished(FinishedRequest)
    /// Open the link with this number.
    case connect(link: Int)
    /// Close a link to a node that is no longer a member; the link's number can be reused.
    case disconnect(link: Int)
    /// Tell the control plane that a request to this node timed out.
    case suspect(link: Int)
    /// Close a link and reopen it.
    case hangUp(link: Int)
    /// Try at once to open a guest's closed link, because another owner hears its owner.
    case retry(link: Int)
    /// Open a guest's closed link through another owner, unless a direct connection is under way.
    case tunnel(link: Int, through: NodeID)
    /// Try direct connections for a link in a tunnel, and call `leaveTunnel` once one succeeds.
    case tryDirect(link: Int)
}

/// A forwarded request that has finished.
public struct FinishedRequest: Equatable, Sendable {
    /// The outcome of a request.
    public enum Result: UInt8, Sendable {
        /// The other node replied.
        case answered
        /// The request was not executed, and the client was told so.
        case refused
        /// The outcome is unknown, because the request timed out or the link broke.
        case silent
    }

    /// The times at which the client's command started and finished.
    public let beganAt, endedAt: Instant
    /// The number of reads that were batched into the request.
    public let readCount: Int32
    /// The number of keys that the request reads.
    public let readKeys: Int32
    /// The request's command.
    public let verb: Verb
    /// The outcome of the request.
    public let result: Result
    /// True if the request went to a holder instead of the owner.
    public let isToHolder: Bool
    /// True if the request was sent more than once.
    public let wasResent: Bool

    init(_ request: borrowing PendingRequest, _ result: Result, at end: Instant) {
        beganAt = request.beganAt
        endedAt = end
        readCount = request.readCount
        readKeys = Int32(truncatingIfNeeded: request.readKeys)
        verb = request.verb
        self.result = result
        isToHolder = request.isToHolder
        wasResent = request.attempts > 0
    }
}
