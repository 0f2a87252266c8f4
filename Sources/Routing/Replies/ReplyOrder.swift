// Replies leave in the order of a connection's commands, whoever gives them.
internal import DataPlane
public import Primitives

/// The replies of a connection, as its caller sees them.
public struct ReplyProgress: Equatable, Sendable {
    /// The name by which the caller knows the connection; 0 if it is closed.
    public var client: UInt = 0
    /// True if replies can be taken.
    public var hasReplies = false
    /// True if nothing more will come: a command that wants no answer has failed.
    public var mustClose = false
    /// True if no reply is left, nor waited for.
    public var isIdle = true
    /// True if so much waits that its client has to be given up.
    public var isTooLong = false
    /// The bytes that are kept more than when this was asked last.
    public var growth = 0
}

/// The replies of a loop's connections that wait for each other, a ``ReplyQueue`` for each.
///
/// A command that is answered elsewhere, or later, takes a place in its connection's queue. All
/// that comes behind it waits there until that place is filled.
public struct ReplyOrder: ~Copyable {
    /// Bytes of replies at which a client is given up, however many large values it has asked for.
    @inlinable
    public static var replyLimit: Int { 256 << 20 }

    /// Reads that a connection may have under way before the length of a reply is known.
    @inlinable
    public static var firstReads: Int { 32 }

    /// The time for which a node with a newer table waits: the table comes within a heartbeat or
    /// two, unless this node can't be told of it.
    static let tablePatience: Int64 = 300_000_000

    var connections = ConnectionTable()
    /// Connections whose replies the caller has yet to look at.
    private(set) var dirty: [ConnectionNumber] = []
    /// Open connections on which a silent command has failed.
    ///
    /// The caller must close them before it executes another command.
    public private(set) var cut: [ConnectionNumber] = []
    /// The end of the shortest wait for a newer table.
    private var tableDeadline: Instant?

    // MARK: Connections

    /// Begins to keep the replies of a connection in order.
    ///
    /// - Parameters:
    ///   - client: The name by which the caller knows it, which ``ReplyProgress`` tells; not 0.
    ///   - isPeer: True if another node is at its far end.
    /// - Returns: Its number.
    public mutating func connect(_ client: UInt, isPeer: Bool = false) -> ConnectionNumber {
        connections.open(client, isPeer: isPeer)
    }

    /// Forgets a connection and its replies.
    mutating func disconnect(_ connection: ConnectionNumber) {
        connections.close(connection)
        if !cut.isEmpty { cut.removeAll { $0 == connection } }
    }

    /// Discards all replies after that of a silent command that has failed.
    mutating func cut(_ queue: UnsafeMutablePointer<ReplyQueue>, behind slot: Int) {
        if !queue.pointee.isCut { cut.append(queue.pointee.number) }
        queue.pointee.cut(behind: slot)
    }

    /// Returns true if another node is at the far end of a connection.
    func isPeer(_ connection: ConnectionNumber?) -> Bool {
        connection.flatMap { connections.find($0) }?.pointee.isPeer ?? false
    }

    /// Returns the name by which the caller knows a connection; nil if it is closed.
    public func client(of connection: ConnectionNumber) -> UInt? {
        connections.find(connection).map { $0.pointee.client }
    }

    // MARK: Replies

    /// Adds a reply that this node has composed, behind those that are waited for.
    public mutating func append(_ reply: UnsafeRawBufferPointer, to connection: ConnectionNumber) {
        guard let queue = connections.find(connection) else { return }
        queue.pointee.append(reply)
        markDirty(queue)
    }

    /// Moves what is composed for a connection behind its replies that wait.
    @inline(__always)
    mutating func append(
        _ reply: inout ReplyBuffer, to connection: ConnectionNumber, _ host: any RouterHost
    ) {
        if reply.splices.isEmpty {
            append(reply.bytes.unsafeBytes, to: connection)
            return reply.removeAll()
        }
        // A large value among forwarded ones is copied: pins are for what is sent at once.
        reply.flat.withUnsafeBytes { append($0, to: connection) }
        host.drop(&reply)
    }

    /// Adds a frame for another node, behind its answers that wait.
    mutating func append(_ frame: PeerFrame, _ payload: [UInt8], to connection: ConnectionNumber) {
        var bytes = ByteWriter(capacity: PeerFrame.headerBytes + payload.count)
        frame.encode(with: payload, into: &bytes)
        append(bytes.unsafeBytes, to: connection)
    }

    /// Gives the reply that was reserved.
    mutating func complete(_ slot: Int, of connection: ConnectionNumber, with reply: [UInt8]) {
        guard let queue = connections.find(connection) else { return }
        reply.withUnsafeBytes { queue.pointee.complete(slot, with: $0) }
        markDirty(queue)
    }

    /// Returns true if a new reply must go through the connection's queue instead of to its socket.
    ///
    /// That is so while earlier replies are pending, and after a cut, when the queue discards it.
    public func hasOutstanding(_ connection: ConnectionNumber) -> Bool {
        connections.find(connection).map { !$0.pointee.isEmpty || $0.pointee.isCut } ?? false
    }

    /// Returns the number of bytes that are kept for a connection.
    public func byteCount(of connection: ConnectionNumber) -> Int {
        connections.find(connection).map { $0.pointee.byteCount } ?? 0
    }

    /// Has the caller look at the replies of a connection before its turn ends.
    public mutating func review(_ connection: ConnectionNumber) {
        if let queue = connections.find(connection) { markDirty(queue) }
    }

    @inline(__always)
    mutating func markDirty(_ queue: UnsafeMutablePointer<ReplyQueue>) {
        guard !queue.pointee.isDirty else { return }
        queue.pointee.isDirty = true
        dirty.append(queue.pointee.number)
    }

    /// Appends an effect for each connection whose replies the caller has to look at.
    mutating func flush(effects: inout [RouterEffect]) {
        for connection in dirty {
            guard let queue = connections.find(connection) else { continue }
            queue.pointee.isDirty = false
            effects.append(.reply(connection))
        }
        dirty.removeAll(keepingCapacity: true)
    }

    /// Tells how far the replies of a connection are.
    public mutating func progress(of connection: ConnectionNumber) -> ReplyProgress {
        guard let queue = connections.find(connection) else { return ReplyProgress() }
        return progress(queue)
    }

    @inline(__always)
    private func progress(_ queue: UnsafeMutablePointer<ReplyQueue>) -> ReplyProgress {
        ReplyProgress(
            client: queue.pointee.client, hasReplies: queue.pointee.hasReady,
            mustClose: queue.pointee.isCut, isIdle: queue.pointee.isEmpty,
            isTooLong: queue.pointee.byteCount > Self.replyLimit,
            growth: queue.pointee.takeGrowth())
    }

    /// Appends the replies of a connection that may leave next to `output`: a megabyte at a time.
    public mutating func takeReplies(
        of connection: ConnectionNumber, into output: inout ByteWriter
    ) -> ReplyProgress {
        guard let queue = connections.find(connection) else { return ReplyProgress() }
        queue.pointee.takeReady(into: &output)
        return progress(queue)
    }

    // MARK: Commands that wait

    /// Returns the number of reads that a connection may still have sent to other nodes.
    public func readRoom(of connection: ConnectionNumber) -> Int {
        connections.find(connection).map { $0.pointee.room } ?? Self.firstReads
    }

    /// Returns true if so many replies wait that no further command may be read.
    public func isFull(_ connection: ConnectionNumber) -> Bool {
        connections.find(connection)?.pointee.isFull ?? false
    }

    /// Lets no further command be read of connections that wait for replies, before all have come.
    mutating func pauseAllWaiting(effects: inout [RouterEffect]) {
        for queue in connections.queues where queue.pointee.waitingCount > 0 {
            queue.pointee.pauseUntilAnswered()
            effects.append(.pause(queue.pointee.number))
        }
    }

    /// Returns true if a connection that is paused may go on.
    mutating func mayResume(_ connection: ConnectionNumber) -> Bool {
        connections.find(connection)?.pointee.mayResume() ?? true
    }

    /// Returns true if a connection may wait for something of a key: what comes after it goes the
    /// same way, so that it can't be overtaken.
    public func mustFollow(_ hash: KeyHash, of connection: ConnectionNumber) -> Bool {
        guard let queue = connections.find(connection) else { return false }
        return queue.pointee.keys.mayWait(for: hash) || queue.pointee.keys.isOrdered(hash)
    }

    /// Returns true if a read of a key may be answered by a node that holds a copy: nothing else of
    /// its connection is waited for, as that would go to the owner and keep its order there.
    func mayAskHolder(_ hash: KeyHash, of connection: ConnectionNumber) -> Bool {
        guard let queue = connections.find(connection) else { return true }
        return queue.pointee.isEmpty && !queue.pointee.keys.isOrdered(hash)
    }

    // MARK: Nodes that are ahead

    /// Lets all that another node asks wait until this one has its table; returns false if that has
    /// taken too long.
    mutating func pauseForTable(_ queue: UnsafeMutablePointer<ReplyQueue>, at now: Instant) -> Bool
    {
        guard queue.pointee.pauseForTable(at: now, patience: Self.tablePatience) else {
            return false
        }
        let deadline = queue.pointee.pausedForTable ?? now
        tableDeadline = min(tableDeadline ?? deadline, deadline)
        return true
    }

    /// Lets nodes go on whose wait for a table is over by `now`.
    mutating func resumeForTable(at now: Instant, effects: inout [RouterEffect]) {
        guard let first = tableDeadline, now >= first else { return }
        tableDeadline = nil
        for queue in connections.queues {
            guard let deadline = queue.pointee.pausedForTable else { continue }
            if now >= deadline {
                queue.pointee.endPauseForTable()
                effects.append(.resume(queue.pointee.number))
            } else {
                tableDeadline = min(tableDeadline ?? deadline, deadline)
            }
        }
    }

    // MARK: Binary clients

    /// Notes that the next reply to be expected is one to a binary request; nil takes that back, as
    /// nothing was asked.
    public mutating func awaitResponse(
        _ response: AwaitedResponse?, of connection: ConnectionNumber
    ) {
        connections.find(connection)?.pointee.awaitNext(response)
    }
}
