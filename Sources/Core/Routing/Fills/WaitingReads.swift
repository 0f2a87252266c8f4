// Reads that wait while another client fills their key (`mg key v N30 P500`).
//
//     begin ─▶ asked ─▶ a value, or a fill lease ─▶ reply
//                   └─▶ another client has the lease ─▶ waiting ─▶ the lease ends ─▶ asked again
//                                                              └─▶ timeout ─▶ miss
//
// The reads wait on the client's node, whichever node owns the key. That node is notified once when
// the lease ends, and then retries each of its clients' reads. Nothing waits at the owner, so
// requests on a link are always answered immediately.
internal import DataPlane
internal import Primitives

/// The reads on one event loop that wait for another client to fill a key, at most one per
/// connection.
struct WaitingReads: Sendable {
    /// The longest time that a read waits to be told that a fill lease has ended.
    ///
    /// The read is then retried anyway, because the key may have a new owner.
    private static let retryDelay = Interval.milliseconds(500)

    private var reads: [ConnectionNumber: WaitingRead] = [:]
    /// The connections waiting for a lease to end, keyed by the key's hash, in arrival order.
    private var waiting: [UInt64: [ConnectionNumber]] = [:]
    private var waitingCount = 0
    /// The connections whose reads should be retried, oldest first.
    private var ready: ArraySlice<ConnectionNumber> = []
    /// True if any read is waiting for a lease to end.
    var isWaiting: Bool { waitingCount > 0 }
    /// True if any read is ready to be retried.
    var hasReady: Bool { !ready.isEmpty }

    /// Reserves a reply slot for a read that may wait, and pauses the connection until it is
    /// answered.
    mutating func begin(
        _ read: WaitingRead, of connection: ConnectionNumber, _ responder: inout Responder
    ) {
        guard let queue = responder.replies.connections.find(connection) else { return }
        // This read may create a placeholder item, so later commands must not overtake it.
        if read.failure.isOfChange { queue.pointee.keys.markOrdered(read.hash) }
        var read = read
        read.slot = responder.reserveReply(read.hash, queue)
        responder.pause(queue, for: .fill)
        reads[connection] = read
    }

    /// Returns a connection's pending read, if it has one.
    func read(of connection: ConnectionNumber) -> WaitingRead? { reads[connection] }

    /// Removes a connection's read after it was answered or the connection closed.
    mutating func remove(_ connection: ConnectionNumber) {
        if !reads.isEmpty { reads.removeValue(forKey: connection) }
    }

    // MARK: Replies

    /// Completes a connection's read with `reply`.
    mutating func answer(
        _ connection: ConnectionNumber, with reply: [UInt8], _ responder: inout Responder
    ) {
        guard let read = reads.removeValue(forKey: connection) else { return }
        responder.tally.add(.getMiss)
        responder.replies.complete(read.slot, of: connection, with: reply)
    }

    /// Suspends a read because another client holds the fill lease, or answers it if it cannot
    /// wait.
    ///
    /// - Parameters:
    ///   - connection: The client's connection.
    ///   - reply: The reply to send if the wait times out.
    ///   - isHeld: True if a notification will arrive when the lease ends. If false, the read is
    ///     retried after a short delay.
    ///   - responder: The event loop's responder.
    mutating func lose(
        _ connection: ConnectionNumber, _ reply: [UInt8], isHeld: Bool,
        _ responder: inout Responder
    ) {
        guard var read = reads[connection] else { return }
        let now = responder.now
        guard read.mayWait, now < read.deadline, waitingCount < WaitReason.fill.limit.count else {
            return answer(connection, with: reply, &responder)
        }
        read.losingReply = reply
        let patience = isHeld ? Self.retryDelay : read.nextPause()
        read.state = .waiting(askAt: now + patience)
        reads[connection] = read
        waiting[read.hash.value, default: []].append(connection)
        waitingCount += 1
    }

    /// Handles the owner's reply to a request that may win a fill lease.
    ///
    /// - Parameters:
    ///   - request: The request, as returned by ``Forwarder/receive(_:_:over:at:_:)``.
    ///   - reply: The owner's reply.
    ///   - responder: The event loop's responder.
    /// - Returns: True if the caller should ask the owner to report when the other client's lease
    ///   ends.
    mutating func handleReply(
        _ request: PendingRequest, _ reply: PeerReply,
        _ responder: inout Responder
    ) -> Bool {
        // If this request is not the connection's waiting read, deliver its reply unchanged.
        guard request.waitsForFill, let read = reads[request.connection],
            read.slot == request.slot
        else {
            responder.complete(request, with: reply.bytes)
            return false
        }
        let text = reply.shaped(for: read)
        guard reply.fill != .lost else {
            lose(request.connection, text, isHeld: true, &responder)
            return true
        }
        remove(request.connection)
        text.withUnsafeBytes { responder.complete(request, with: $0) }
        return false
    }

    /// Returns the key that a connection waits for.
    func key(of connection: ConnectionNumber) -> [UInt8]? { reads[connection]?.key }

    /// Makes a waiting read accept the owner's next reply, even if the key is still not filled.
    mutating func askOnceMore(_ connection: ConnectionNumber) { reads[connection]?.mayWait = false }

    /// Answers a waiting read at once, because its client has stopped sending.
    ///
    /// This does nothing if the read is in flight to the owner, whose reply will answer it.
    mutating func giveUp(_ connection: ConnectionNumber, _ responder: inout Responder) {
        guard let read = reads[connection], case .waiting = read.state else { return }
        stopWaiting(connection, read.hash)
        answer(connection, with: read.losingReply, &responder)
    }

    private mutating func stopWaiting(_ connection: ConnectionNumber, _ hash: KeyHash) {
        guard var others = waiting[hash.value],
            let place = others.firstIndex(of: connection)
        else { return }
        others.remove(at: place)
        waiting[hash.value] = others.isEmpty ? nil : others
        waitingCount -= 1
    }

    // MARK: Other clients' leases

    /// Schedules all waiting reads of a key for a retry, because its lease has ended.
    mutating func leaseHasEnded(_ hash: KeyHash) {
        guard let connections = waiting.removeValue(forKey: hash.value) else { return }
        waitingCount -= connections.count
        for connection in connections { reads[connection]?.state = .ready }
        ready += connections
    }

    /// Schedules an early retry of a key's waiting reads, after the owner reported no fill lease.
    ///
    /// Without a lease, the owner will never send the notification that the reads are waiting for.
    mutating func leaseIsUnknown(_ hash: KeyHash, at now: Instant) {
        for connection in waiting[hash.value] ?? [] {
            guard var read = reads[connection], case .waiting(let askAt) = read.state else {
                continue
            }
            let soon = now + read.pause
            // This method runs once per waiting read and visits all of them each time. Skip reads
            // that are already rescheduled, so that their backoff doubles only once.
            guard soon < askAt else { continue }
            read.state = .waiting(askAt: soon)
            _ = read.nextPause()
            reads[connection] = read
        }
    }

    /// Returns the next connection whose read should be retried, answering any that have timed out.
    mutating func nextReady(
        at now: Instant, _ responder: inout Responder
    ) -> ConnectionNumber? {
        while let connection = ready.popFirst() {
            guard let read = reads[connection], case .ready = read.state else { continue }
            if ask(connection, read, at: now, &responder) { return connection }
        }
        return nil
    }

    /// Returns the connections whose retry time has come, and answers the reads that have timed
    /// out.
    mutating func takeDue(
        at now: Instant, _ responder: inout Responder
    ) -> [ConnectionNumber] {
        var due: [ConnectionNumber] = []
        for (hash, connections) in waiting {
            let left = connections.filter { connection in
                guard let read = reads[connection], case .waiting(let askAt) = read.state else {
                    return false
                }
                return askAt > now && read.deadline > now
            }
            guard left.count < connections.count else { continue }
            due += connections.filter { !left.contains($0) }
            waiting[hash] = left.isEmpty ? nil : left
        }
        waitingCount -= due.count
        return due.sorted().filter { connection in
            reads[connection].map { ask(connection, $0, at: now, &responder) } ?? false
        }
    }

    /// Marks a waiting read as sent to the owner and returns true.
    ///
    /// If the read has timed out, this answers it instead and returns false.
    private mutating func ask(
        _ connection: ConnectionNumber, _ read: WaitingRead, at now: Instant,
        _ responder: inout Responder
    ) -> Bool {
        guard now < read.deadline else {
            answer(connection, with: read.losingReply, &responder)
            return false
        }
        reads[connection]?.state = .asked
        return true
    }
}
