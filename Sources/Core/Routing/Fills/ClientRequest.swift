// A read waits for a fill only while it belongs to its connection's last request. Threads or a
// proxy may share the connection, and the next request must not be held up.
//
// A request is one command, or quiet reads up to the command that has a reply in any case.
public import MemcacheProtocol
public import DataPlane
internal import Primitives

/// The part that a command, or one key of a retrieval, has in its client's request.
public enum RequestPart: UInt8, Sendable {
    /// A quiet read, or a key that other keys of its line follow.
    case inner
    /// Any other plain read, or a no-op.
    case last
    /// A command that no read may wait in front of.
    case other

    /// Returns the part of a whole command, which is not a retrieval of the text protocol.
    @inlinable
    public init(_ command: Command, isQuiet: Bool) {
        self = !command.mayBeginFill ? .other : isQuiet ? .inner : .last
    }
}

/// A connection's last request.
struct ClientRequest {
    /// The request's first reply slot.
    var firstSlot = 0
    /// The time at which its first waiting read arrived; all its reads share one limit.
    var waitsSince: Instant?
}

extension RoutedConnection {
    /// Records that a command was forwarded or waits, so that the next ones must be reported.
    @inlinable @inline(__always)
    public mutating func noteOutstanding(_ part: RequestPart) { lastPart = part }

    /// True if ``ClusterRouter/noteCommand(_:of:)`` must be called before the next command.
    @inlinable @inline(__always)
    public var mayWaitForFill: Bool { lastPart != .other }

    /// True if the next command may continue a request; otherwise its part does not matter.
    @inlinable @inline(__always)
    public var isInRequest: Bool { lastPart == .inner }
}

extension ClusterRouter {
    /// Ends a connection's waits for fills if a command begins another request.
    @inlinable @inline(__always)
    public mutating func noteCommand(_ part: RequestPart, of connection: inout RoutedConnection) {
        connection.lastPart = connection.isInRequest ? part : .other
        if connection.lastPart == .other, let queue = connection.queue {
            endClientRequest(of: queue)
        }
    }

    /// Like ``noteCommand(_:of:)``, for input that arrives while the connection is paused.
    public mutating func noteUnreadInput(of connection: inout RoutedConnection) {
        if connection.lastPart == .last { noteCommand(.other, of: &connection) }
    }

    @usableFromInline
    mutating func endClientRequest(of connection: ConnectionNumber) {
        guard let queue = responder.replies.connections.find(connection) else { return }
        let hasWaited = queue.pointee.keys.request.waitsSince != nil
        queue.pointee.keys.request = ClientRequest(firstSlot: queue.pointee.nextNumber)
        if hasWaited { fills.reads.giveUp(connection, &responder) }
    }
}
