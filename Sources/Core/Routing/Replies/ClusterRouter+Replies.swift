// Decides which replies may leave, and when a connection is cut.
//
// A `noreply` or quiet command that fails has no reply that could say so, and its client takes any
// later reply as proof that the command succeeded. The router therefore cuts the connection: it
// discards all later replies, and the event loop closes the connection. After a forwarded command
// it first reads the commands that are waiting, and otherwise it executes nothing more.
public import DataPlane
internal import MemcacheProtocol
public import Primitives

/// The fate of the replies that an event loop has built for a connection.
public enum ReplyDelivery: Equatable, Sendable {
    /// The replies are still in the buffer, and may be sent now.
    case send
    /// The replies were moved to the connection's queue; if that is full, it is paused.
    case queued(isFull: Bool)
}

extension ClusterRouter {
    /// Returns the number of a connection's reply queue, creating the queue if needed.
    @inlinable @inline(__always)
    public mutating func queue(of connection: inout RoutedConnection) -> ConnectionNumber {
        if isActive, let queue = connection.queue { return queue }
        activate()
        return number(of: &connection)
    }

    /// Like ``queue(of:)``, for a caller that lets nothing wait.
    @usableFromInline
    mutating func number(of connection: inout RoutedConnection) -> ConnectionNumber {
        if let queue = connection.queue { return queue }
        let queue = responder.replies.connect(connection.client, isPeer: connection.isPeer)
        if connection.takesPartialReplies {
            responder.replies.connections.find(queue)?.pointee.slowReply = .waiting
        }
        connection.queue = queue
        return queue
    }

    /// Makes the event loop run the router's turns, which a standalone node does not at first.
    @usableFromInline
    mutating func activate() {
        if !isActive { readLease(at: now) }
        isActive = true
    }

    /// Removes a connection, ends its fill leases, and returns the change in buffered bytes.
    public mutating func disconnect(_ connection: inout RoutedConnection) -> Int {
        connection.queue.take().map { disconnect($0) } ?? 0
    }

    /// Decides whether a connection's buffered replies may be sent now, and queues them if not.
    @inlinable @inline(__always)
    public mutating func release(
        _ reply: inout ReplyBuffer, of connection: RoutedConnection
    ) -> ReplyDelivery {
        guard isActive, let queue = connection.queue, responder.replies.hasOutstanding(queue) else {
            return .send
        }
        return enqueue(&reply, of: queue)
    }

    @usableFromInline
    mutating func enqueue(_ reply: inout ReplyBuffer, of connection: ConnectionNumber)
        -> ReplyDelivery
    {
        holdBack(&reply, of: connection)
        let queue = responder.replies.connections.find(connection)
        queue?.pointee.pauseIfFull(&responder.effects)
        return .queued(isFull: queue?.pointee.isFull == true)
    }

    /// Moves `reply` into the connection's queue, behind the replies that are still pending.
    public mutating func holdBack(_ reply: inout ReplyBuffer, of connection: ConnectionNumber) {
        if reply.count > 0 { responder.replies.append(&reply, to: connection, host) }
    }

    /// Makes the connection's next reply slot produce the response to a binary request.
    mutating func awaitResponse(
        _ head: BinaryHead, _ key: UnsafeRawBufferPointer, of connection: ConnectionNumber,
        behind reply: inout ReplyBuffer
    ) {
        holdBack(&reply, of: connection)
        responder.replies.review(connection)
        responder.replies.awaitResponse(AwaitedResponse(head, key: key), of: connection)
    }

    /// Lets large replies from other nodes go to their clients without being copied to a queue.
    ///
    /// `send` returns the number of bytes that the client's socket has taken.
    public mutating func sendLargeReplies(
        by send: @escaping (UnsafeRawBufferPointer, _ client: UInt) -> Int
    ) {
        responder.replies.sendAtOnce = send
    }

    // MARK: Reply queues

    /// Returns the caller's identifier for a connection, or nil if it is closed.
    public func client(of connection: ConnectionNumber) -> UInt? {
        responder.replies.client(of: connection)
    }

    /// Returns true if a new reply must go through the connection's queue instead of to its socket.
    public func hasOutstanding(_ connection: ConnectionNumber) -> Bool {
        responder.replies.hasOutstanding(connection)
    }

    /// Returns the number of bytes queued for a connection.
    public func byteCount(of connection: ConnectionNumber) -> Int {
        responder.replies.byteCount(of: connection)
    }

    /// Returns how many more reads a connection may forward.
    public func readRoom(of connection: ConnectionNumber) -> Int {
        responder.replies.readRoom(of: connection)
    }

    /// Asks for a `reply` effect for a connection before the current iteration ends.
    public mutating func review(_ connection: ConnectionNumber) {
        activate()
        responder.replies.review(connection)
    }

    /// Returns the state of a connection's queue, and resumes the connection if it has drained.
    public mutating func progress(of connection: ConnectionNumber) -> ReplyProgress {
        reviewPauses(of: connection)
        return responder.replies.progress(of: connection)
    }

    /// Appends up to a megabyte of a connection's ready replies to `output`.
    public mutating func takeReplies(
        of connection: ConnectionNumber, into output: inout ByteWriter
    ) -> ReplyProgress {
        let progress = responder.replies.takeReplies(of: connection, into: &output)
        reviewPauses(of: connection)
        return progress
    }

    // MARK: Cutting

    /// The connections that the event loop must close before it executes another command.
    ///
    /// The replies that are ready in their queues may still be sent.
    @inlinable
    public var cutConnections: [ConnectionNumber] { responder.replies.cut }

    /// True if there are ``cutConnections``.
    @inlinable
    public var hasCutConnections: Bool { !responder.replies.cut.isEmpty }

    /// The connections that will be cut after an iteration in which they forward nothing.
    public var lingeringConnections: [ConnectionNumber] {
        responder.replies.lingering.map(\.connection)
    }

    /// True if there are ``lingeringConnections``.
    public var hasLingeringConnections: Bool { !responder.replies.lingering.isEmpty }

    /// Returns true if none of a connection's requests awaits its reply.
    public func isDrained(_ connection: ConnectionNumber) -> Bool {
        responder.replies.connections.find(connection)?.pointee.isDrained ?? true
    }

    /// Keeps a lingering connection for another iteration, because it has unread commands.
    public mutating func postponeCut(of connection: ConnectionNumber) {
        responder.replies.postponeCut(of: connection)
    }

    /// Cuts a connection whose `noreply` or quiet command has just failed.
    public mutating func cutOff(
        _ connection: inout RoutedConnection, behind reply: inout ReplyBuffer
    ) {
        let number = queue(of: &connection)
        holdBack(&reply, of: number)
        guard let queue = responder.replies.connections.find(number) else { return }
        responder.replies.cut(queue, behind: queue.pointee.nextNumber - 1)
    }

    /// Answers a client's text or meta command for a key that no node can serve now.
    ///
    /// - Returns: False if the connection was cut.
    mutating func refuse(
        _ command: PeerCommand, of connection: inout RoutedConnection,
        behind reply: inout ReplyBuffer
    ) -> Bool {
        if command.failure.refuse(repeating: command.echo, into: &reply.bytes) { return true }
        cutOff(&connection, behind: &reply)
        return false
    }
}
