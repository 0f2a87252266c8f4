// Limits the size of the replies that one event loop awaits from other nodes.
//
// Owners reply at full speed, and a reply is buffered until all earlier replies to its client have
// arrived. Each client has a window of its own (`ReplyQueue`), but hundreds of clients together
// could still fill the memory. So a read is forwarded only while the expected replies fit into the
// loop's window. Otherwise its client is paused, and clients resume in the order in which they were
// paused. A paused read has not been sent, so its timeout has not started.
internal import Primitives

/// The forwarded reads of one event loop, and the clients that wait to forward more.
struct ReadWindow: Sendable {
    /// A connection's place in the queue of clients that wait for the window.
    enum Turn {
        /// The connection is not in the queue.
        case none
        case waiting
        /// It was resumed in this event loop iteration, and has not asked again yet.
        case called
        /// It was resumed, and has forwarded reads.
        case served
        /// It was served and has more reads, so it moves to the end of the queue.
        case unfinished
        /// It left the queue without asking again, and may still skip the queue once.
        case excused
    }

    /// The limits of the window's size, in bytes.
    ///
    /// The smallest fills a link of 8 Gbit/s whose round trip takes a millisecond.
    static let sizeRange = 1 << 20...16 << 20
    /// The window's size is the loop's share of the node's memory divided by this.
    private static let memoryDivisor = 16
    /// The number of reads that always fit, however large their replies are.
    static let leastReads = 4
    /// The reply size that is assumed until replies have arrived, in bytes.
    static let firstReplyBytes = 16 << 10
    /// The smallest reply size that is assumed, which limits the harm if values suddenly grow.
    static let leastReplyBytes = 512
    /// The number of replies over which their size is averaged.
    private static let averagedReplies = 64
    /// The number of times that buffered replies can halve the window.
    private static let mostHalvings = 4
    /// The maximum number of clients resumed in one event loop iteration.
    static let callLimit = 128
    /// The time without a reply after which a link's reads no longer count toward the window.
    ///
    /// A node that hangs therefore delays reads from other nodes only this long.
    static let silenceLimit = Interval.milliseconds(100)
    /// The time between two checks for silent links while clients wait.
    private static let checkInterval = Interval.milliseconds(20)

    /// The window's size in bytes.
    var limitBytes: Int
    /// A moving average of the reply size per key.
    private var usualBytes = Self.firstReplyBytes
    /// The reads in flight at the start of this iteration, plus those admitted since.
    private var awaited = 0
    /// The waiting clients in order; the first `calledCount` were resumed in this iteration.
    private var waiting: [ConnectionNumber] = []
    private var calledCount = 0
    /// True until a resumed client has been admitted, which guarantees progress.
    private var owesRead = false
    /// True if the next iteration can resume clients.
    private var canCall = false

    /// Creates the window of an event loop whose share of the node's memory is `memoryBytes`.
    init(memoryBytes: Int = 0) {
        limitBytes = min(
            max(memoryBytes / Self.memoryDivisor, Self.sizeRange.lowerBound),
            Self.sizeRange.upperBound)
    }

    // MARK: Size

    /// Records the total size of the replies to `count` reads.
    @inline(__always)
    mutating func recordReplies(_ bytes: Int, count: Int) {
        let counted = count <= Self.averagedReplies ? bytes : bytes / count * Self.averagedReplies
        let replaced = usualBytes * min(count, Self.averagedReplies)
        usualBytes += (counted - replaced) / Self.averagedReplies
    }

    private var expectedBytes: Int { max(usualBytes, Self.leastReplyBytes) }

    /// Returns true if a window that holds `reads` has room for another.
    ///
    /// `heldBytes` is the size of the replies that are buffered behind awaited ones. The window is
    /// halved for each time that they exceed it.
    @inline(__always)
    private func hasRoom(after reads: Int, _ heldBytes: Int) -> Bool {
        let halvings = heldBytes < limitBytes ? 0 : min(heldBytes / limitBytes, Self.mostHalvings)
        return reads < Self.leastReads || reads * expectedBytes < limitBytes >> halvings
    }

    /// Counts the reads in flight on the links that reply, and marks the links that lag.
    private mutating func count(_ links: borrowing LinkTable, at now: Instant) {
        awaited = 0
        for number in links.active {
            guard let open = links[number]?.pointee.state.open else { continue }
            let reads = open.pointee.awaitedReads
            let silence = now - open.pointee.progressAt
            let isSilent = silence >= Self.silenceLimit
            if !isSilent { awaited += reads }
            // A silent link gets one window of its own, after which only its clients wait.
            open.pointee.isLagging = isSilent && !hasRoom(after: reads, 0)
        }
    }

    // MARK: Admission

    /// Returns true if a read would be admitted at once, even after `others`.
    @inline(__always)
    func isFree(beside others: Int, _ heldBytes: Int) -> Bool {
        waiting.isEmpty && hasRoom(after: awaited &+ others, heldBytes)
    }

    /// Counts a read that is forwarded because its copy is missing.
    mutating func addRead() { awaited += 1 }

    /// Returns true if a connection may forward a read of one key; otherwise it is queued.
    @inline(__always)
    mutating func admit(_ queue: UnsafeMutablePointer<ReplyQueue>, heldBytes: Int) -> Bool {
        guard isFree(beside: 0, heldBytes) else { return admitInTurn(queue, heldBytes) }
        awaited += 1
        return true
    }

    @inline(never)
    private mutating func admitInTurn(
        _ queue: UnsafeMutablePointer<ReplyQueue>, _ heldBytes: Int
    ) -> Bool {
        switch queue.pointee.readTurn {
        case .waiting, .unfinished: return false
        case .none:
            // Leave half of the window to the clients that were just resumed.
            guard waiting.count == calledCount && hasRoom(after: 2 * awaited, heldBytes) else {
                waiting.append(queue.pointee.number)
                queue.pointee.readTurn = .waiting
                return false
            }
        case .excused:
            waiting.insert(queue.pointee.number, at: calledCount)
            calledCount += 1
            fallthrough
        case .called:
            let isAdmitted = owesRead || hasRoom(after: awaited, heldBytes)
            queue.pointee.readTurn = isAdmitted ? .served : .waiting
            guard isAdmitted else { return false }
            owesRead = false
        case .served:
            guard hasRoom(after: awaited, heldBytes) else {
                queue.pointee.readTurn = .unfinished
                return false
            }
        }
        awaited += 1
        return true
    }

    // MARK: Event loop iterations

    /// Counts the reads in flight, and resumes waiting clients if there is room.
    @inline(__always)
    mutating func beginTurn(
        _ links: borrowing LinkTable, _ connections: borrowing ConnectionTable, at now: Instant,
        effects: inout [RouterEffect]
    ) {
        if waiting.isEmpty && links.active.isEmpty { return awaited = 0 }
        resumeWaiting(links, connections, at: now, effects: &effects)
    }

    /// Resumes the clients that have waited longest, once half of the window is free.
    private mutating func resumeWaiting(
        _ links: borrowing LinkTable, _ connections: borrowing ConnectionTable, at now: Instant,
        effects: inout [RouterEffect]
    ) {
        if calledCount > 0 { dismissCalled(connections) }
        count(links, at: now)
        guard !waiting.isEmpty, hasRoom(after: 2 * awaited, connections.heldBytes) else { return }
        owesRead = true
        var resumed = 0
        while calledCount < waiting.count && resumed < Self.callLimit
            && hasRoom(after: awaited + resumed, connections.heldBytes)
        {
            let connection = waiting[calledCount]
            calledCount += 1
            guard let queue = connections.find(connection) else { continue }
            queue.pointee.readTurn = .called
            if queue.pointee.unpause(.window, &effects) { resumed += 1 }
        }
    }

    /// Updates the queue after the iteration's commands have run.
    mutating func finishTurn(
        _ links: borrowing LinkTable, _ connections: borrowing ConnectionTable, at now: Instant
    ) {
        guard !waiting.isEmpty else { return }
        dismissCalled(connections)
        count(links, at: now)
        canCall = hasRoom(after: 2 * awaited, connections.heldBytes)
    }

    /// Removes the resumed clients from the queue, except those that found no room.
    private mutating func dismissCalled(_ connections: borrowing ConnectionTable) {
        var kept = 0
        for place in 0..<calledCount {
            let connection = waiting[place]
            guard let queue = connections.find(connection) else { continue }
            switch queue.pointee.readTurn {
            case .waiting:
                waiting[kept] = connection
                kept += 1
            case .unfinished:
                waiting.append(connection)
                queue.pointee.readTurn = .waiting
            case .called: queue.pointee.readTurn = .excused
            case .served, .none, .excused: queue.pointee.readTurn = .none
            }
        }
        waiting.removeSubrange(kept..<calledCount)
        calledCount = 0
        owesRead = false
    }

    /// Returns the time by which the clients that wait must be checked.
    func nextDeadline(after now: Instant) -> Instant {
        guard !waiting.isEmpty else { return .distantFuture }
        return canCall ? now : now + Self.checkInterval
    }

    /// Describes a mismatch between the queue and the connections, or returns nil if there is none.
    func brokenInvariant(_ connections: borrowing ConnectionTable) -> String? {
        var heldBytes = 0
        for queue in connections.queues {
            heldBytes += queue.pointee.keptBytes
            let number = queue.pointee.number
            let turn = queue.pointee.readTurn
            let places = waiting.count { $0 == number }
            guard places != (turn == .none || turn == .excused ? 0 : 1) else { continue }
            return "\(number) is \(turn), but has \(places) places in the read window's queue"
        }
        guard heldBytes != connections.heldBytes else { return nil }
        return "\(heldBytes) bytes are held, but \(connections.heldBytes) counted"
    }
}

extension ClusterRouter {
    /// Sizes the read window for an event loop whose share of the node's memory is `memoryBytes`.
    public mutating func sizeReadWindow(memoryBytes: Int) {
        responder.readWindow = ReadWindow(memoryBytes: memoryBytes)
    }

    /// Shrinks the empty buffers of reply queues and links that a burst of requests has grown.
    public mutating func releaseIdleBuffers() {
        responder.replies.releaseIdleBuffers()
        forwarder.links.releaseIdleBuffers()
    }

    /// Returns true if a connection may forward a read of one key, and otherwise pauses it.
    @inline(__always)
    mutating func admitsRead(of connection: ConnectionNumber) -> Bool {
        guard let queue = responder.replies.connections.find(connection) else { return true }
        if responder.readWindow.admit(queue, heldBytes: responder.replies.connections.heldBytes) {
            return true
        }
        responder.pause(queue, for: .window)
        return false
    }
}
