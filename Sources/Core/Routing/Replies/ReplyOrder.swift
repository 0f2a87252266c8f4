// Ensures that a connection's replies are sent in command order, whichever node produces them.
internal import DataPlane
public import Primitives

/// The state of a connection's reply queue, as reported to the event loop.
public struct ReplyProgress: Equatable, Sendable {
    /// The event loop's identifier for the connection, or 0 if it is closed.
    public var client: UInt = 0
    /// True if replies are ready to send.
    public var hasReplies = false
    /// True if the connection must be closed because a command that expects no reply has failed.
    public var mustClose = false
    /// True if no replies are buffered or awaited.
    public var isIdle = true
    /// True if so many bytes are buffered that the client must be disconnected.
    public var isTooLong = false
    /// The change in buffered bytes since the last report.
    public var growth = 0
}

/// The reply queues of an event loop's connections, one ``ReplyQueue`` each.
///
/// A command that cannot be answered immediately reserves a slot in its connection's queue. All
/// later replies wait until that slot is filled.
public struct ReplyOrder: ~Copyable {
    /// The maximum size of a client's buffered replies, above which the client is disconnected.
    @inlinable
    public static var replyLimit: Int { 256 << 20 }

    /// The size of a client's unread replies from which it gets no more values.
    @inlinable
    public static var backlogBytes: Int { 1 << 20 }

    /// The number of reads that a connection may have in flight before any reply size is known.
    @inlinable
    public static var firstReads: Int { 32 }

    var connections = ConnectionTable()
    /// The connections whose queues have changed since the last flush.
    @usableFromInline private(set) var dirty: [ConnectionNumber] = []
    /// The connections on which a `noreply` or quiet command has failed.
    ///
    /// The caller must close them before it executes another command.
    public private(set) var cut: [ConnectionNumber] = []
    /// The connections that are cut once they are idle.
    ///
    /// `idleAt` is the next reply number at the end of the last iteration, if it was idle then.
    private(set) var lingering: [(connection: ConnectionNumber, idleAt: Int?)] = []

    /// Sends bytes to a client at once, and returns the number that its socket has taken.
    var sendAtOnce: ((UnsafeRawBufferPointer, _ client: UInt) -> Int)?

    // MARK: Connections

    /// Creates a reply queue for a connection.
    ///
    /// - Parameters:
    ///   - client: The caller's nonzero identifier for the connection, returned in
    ///     ``ReplyProgress``.
    ///   - isPeer: True if the connection is a link from another node.
    /// - Returns: The connection's number.
    mutating func connect(_ client: UInt, isPeer: Bool = false) -> ConnectionNumber {
        connections.open(client, isPeer: isPeer)
    }

    /// Removes a connection and discards its replies.
    mutating func disconnect(_ connection: ConnectionNumber) {
        connections.close(connection)
        if !cut.isEmpty { cut.removeAll { $0 == connection } }
        if !lingering.isEmpty { lingering.removeAll { $0.connection == connection } }
    }

    /// Frees the buffers of the queues that are empty.
    mutating func releaseIdleBuffers() {
        for queue in connections.queues { queue.pointee.releaseIdleBuffers() }
    }

    /// Marks a connection to be closed, and discards its replies after a failed quiet command.
    mutating func cut(_ queue: UnsafeMutablePointer<ReplyQueue>, behind slot: Int) {
        let number = queue.pointee.number
        if !cut.contains(number) { cut.append(number) }
        lingering.removeAll { $0.connection == number }
        queue.pointee.cut(behind: slot)
    }

    /// Discards a connection's replies after a failed quiet command, but closes it only later.
    ///
    /// The commands that it has already sent are still read, so that none of its writes is lost.
    mutating func cutWhenIdle(_ queue: UnsafeMutablePointer<ReplyQueue>, behind slot: Int) {
        if !queue.pointee.isCut { lingering.append((queue.pointee.number, nil)) }
        queue.pointee.cut(behind: slot)
    }

    /// Counts this iteration as one in which a lingering connection was not idle.
    mutating func postponeCut(of connection: ConnectionNumber) {
        guard let place = lingering.firstIndex(where: { $0.connection == connection }) else {
            return
        }
        lingering[place].idleAt = nil
    }

    /// Cuts the lingering connections that have forwarded nothing for a whole iteration.
    @inline(never)
    mutating func cutIdle() {
        for place in lingering.indices.reversed() {
            guard let queue = connections.find(lingering[place].connection) else { continue }
            let isIdle = queue.pointee.isDrained && queue.pointee.pauses.isEmpty
            guard isIdle, lingering[place].idleAt == queue.pointee.nextNumber else {
                lingering[place].idleAt = isIdle ? queue.pointee.nextNumber : nil
                continue
            }
            cut(queue, behind: queue.pointee.nextNumber)
            markDirty(queue)
        }
    }

    /// Returns true if a connection is a link from another node.
    func isPeer(_ connection: ConnectionNumber?) -> Bool {
        connection.flatMap { connections.find($0) }?.pointee.isPeer ?? false
    }

    /// Returns the caller's identifier for a connection, or nil if it is closed.
    public func client(of connection: ConnectionNumber) -> UInt? {
        connections.find(connection).map { $0.pointee.client }
    }

    // MARK: Replies

    /// Appends a locally built reply after any awaited replies.
    public mutating func append(_ reply: UnsafeRawBufferPointer, to connection: ConnectionNumber) {
        guard let queue = connections.find(connection) else { return }
        queue.pointee.append(reply)
        markDirty(queue)
    }

    /// Moves the contents of `reply` into a connection's queue, after any awaited replies.
    @inline(__always)
    mutating func append(
        _ reply: inout ReplyBuffer, to connection: ConnectionNumber, _ host: any RouterHost
    ) {
        if reply.splices.isEmpty {
            append(reply.bytes.unsafeBytes, to: connection)
            return reply.removeAll()
        }
        // Copy the values out of their shards, because a queued reply must not pin shard memory.
        reply.flat.withUnsafeBytes { append($0, to: connection) }
        host.drop(&reply)
    }

    /// Appends a frame to the queue of a link from another node.
    mutating func append(_ frame: PeerFrame, _ payload: [UInt8], to connection: ConnectionNumber) {
        var bytes = ByteWriter(capacity: PeerFrame.headerBytes + payload.count)
        frame.encode(with: payload, into: &bytes)
        append(bytes.unsafeBytes, to: connection)
    }

    /// Fills a reserved reply slot.
    mutating func complete(_ slot: Int, of connection: ConnectionNumber, with reply: [UInt8]) {
        guard let queue = connections.find(connection) else { return }
        reply.withUnsafeBytes { queue.pointee.complete(slot, with: $0) }
        markDirty(queue)
    }

    /// Returns true if a new reply must go through the connection's queue instead of to its socket.
    ///
    /// That is the case while earlier replies are pending. It is also the case after a command that
    /// expects no reply has failed, because the queue then discards all later replies.
    public func hasOutstanding(_ connection: ConnectionNumber) -> Bool {
        connections.find(connection).map { !$0.pointee.isEmpty || $0.pointee.isCut } ?? false
    }

    /// Returns the number of bytes buffered for a connection.
    public func byteCount(of connection: ConnectionNumber) -> Int {
        connections.find(connection).map { $0.pointee.byteCount } ?? 0
    }

    /// Makes the event loop check a connection's reply queue before the current iteration ends.
    public mutating func review(_ connection: ConnectionNumber) {
        if let queue = connections.find(connection) { markDirty(queue) }
    }

    @inline(__always)
    mutating func markDirty(_ queue: UnsafeMutablePointer<ReplyQueue>) {
        guard !queue.pointee.isDirty else { return }
        queue.pointee.isDirty = true
        dirty.append(queue.pointee.number)
    }

    /// Emits an effect for each connection whose queue has changed.
    mutating func flush(effects: inout [RouterEffect]) {
        for connection in dirty {
            guard let queue = connections.find(connection) else { continue }
            queue.pointee.isDirty = false
            effects.append(.reply(connection))
        }
        dirty.clear()
    }

    /// Returns the state of a connection's queue.
    public mutating func progress(of connection: ConnectionNumber) -> ReplyProgress {
        guard let queue = connections.find(connection) else { return ReplyProgress() }
        return progress(queue)
    }

    @inline(__always)
    private func progress(_ queue: UnsafeMutablePointer<ReplyQueue>) -> ReplyProgress {
        let isLingering = queue.pointee.isCut && lingers(queue.pointee.number)
        return ReplyProgress(
            client: queue.pointee.client, hasReplies: queue.pointee.hasReady,
            mustClose: queue.pointee.isCut && !isLingering,
            isIdle: queue.pointee.isEmpty && !isLingering,
            isTooLong: queue.pointee.byteCount > Self.replyLimit,
            growth: queue.pointee.takeGrowth())
    }

    @inline(never)
    private func lingers(_ connection: ConnectionNumber) -> Bool {
        lingering.contains { $0.connection == connection }
    }

    /// Appends up to a megabyte of a connection's ready replies to `output`.
    public mutating func takeReplies(
        of connection: ConnectionNumber, into output: inout ByteWriter
    ) -> ReplyProgress {
        guard let queue = connections.find(connection) else { return ReplyProgress() }
        queue.pointee.takeReady(into: &output)
        return progress(queue)
    }

    // MARK: Limits and order

    /// Returns how many more reads a connection may forward.
    public func readRoom(of connection: ConnectionNumber) -> Int {
        connections.find(connection).map { $0.pointee.room } ?? Self.firstReads
    }

    /// Returns true if a connection may have a pending command on a key.
    ///
    /// Later commands on the key must then take the same route, so that they cannot overtake it.
    public func mustFollow(_ hash: KeyHash, of connection: ConnectionNumber) -> Bool {
        guard let queue = connections.find(connection) else { return false }
        return queue.pointee.keys.mayWait(for: hash) || queue.pointee.keys.isOrdered(hash)
    }

    /// Returns true if a read may be sent to a holder of a copy instead of the key's owner.
    ///
    /// This is allowed only if the connection has nothing else pending, because a holder cannot
    /// keep the read in order with commands sent to the owner.
    func mayAskHolder(_ hash: KeyHash, of connection: ConnectionNumber) -> Bool {
        guard let queue = connections.find(connection) else { return true }
        return queue.pointee.isEmpty && !queue.pointee.keys.isOrdered(hash)
    }

    // MARK: Binary clients

    /// Arranges for the connection's next reply to be converted to a binary protocol response.
    mutating func awaitResponse(_ response: AwaitedResponse, of connection: ConnectionNumber) {
        connections.find(connection)?.pointee.awaitNext(response)
    }
}
