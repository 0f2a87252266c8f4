// A connection as the router sees it.
public import Primitives

/// The router's handle for a client connection or an incoming link; the connection stores it.
///
/// A connection gets a reply queue only when one of its commands first has to wait, so connections
/// whose keys are all local cost the router nothing.
public struct RoutedConnection: Sendable {
    /// The event loop's nonzero identifier for the connection, returned in ``ReplyProgress``.
    let client: UInt
    /// True if the connection is a link from another node.
    public let isPeer: Bool
    /// True if the client may get the first bytes of a late reply early.
    let takesPartialReplies: Bool
    /// The number of the connection's reply queue, or nil if it has none.
    public internal(set) var queue: ConnectionNumber?
    /// The time at which the event loop last received bytes from the connection.
    public var lastInput = Instant(nanoseconds: .max / 2)
    /// The key of the last command that this node did not serve itself, if that was a read.
    var lastRead = KeyHash(value: 0)
    /// The client, as the owners of its keys know it.
    public var caller = Caller.nobody
    /// The part of the last command, while a read of its request may wait for a fill.
    @usableFromInline var lastPart = RequestPart.other
    /// True if the next command is a read that was paused to share a fetch.
    var hasFetchWait = false

    /// Creates the handle of a new connection, which the event loop identifies by `client`.
    public init(_ client: UInt, isPeer: Bool = false, takesPartialReplies: Bool = false) {
        self.client = client
        self.isPeer = isPeer
        self.takesPartialReplies = takesPartialReplies
    }

    /// Returns true if the client has been silent for long enough to have timed out.
    public func hasWaitedLong(at now: Instant) -> Bool {
        now - lastInput >= StallWatch.timeout
    }
}
