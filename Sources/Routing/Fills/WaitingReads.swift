// Reads that wait for the value another client fetches (`mg key v N30 P500`).
//
//     begin ─▶ asked ─▶ the value, or the right to fetch it ─▶ the reply
//                   └─▶ another client has that right ─▶ waiting ─▶ its lease ends ─▶ asked again
//                                                              └──▶ the time is up ─▶ a miss
//
// The client's node keeps them, whoever owns the key: it is told once when the lease has ended, and
// then asks again for each of its clients. So nothing waits at the owner, and a link's requests are
// answered at once.
internal import DataPlane
internal import Primitives

/// One loop's reads that wait for other clients' values; a connection has one at most.
struct WaitingReads: Sendable {
    /// The number of reads that may wait; further ones are answered at once.
    private static let limit = 1 << 14
    /// The time after which a silent owner is asked again: it may be another one by now.
    private static let patienceNanoseconds: Int64 = 500_000_000

    private var reads: [ConnectionNumber: WaitingRead] = [:]
    /// The connections that wait for the end of a lease, by the key's hash, in their order.
    private var waiting: [UInt64: [ConnectionNumber]] = [:]
    private var waitingCount = 0
    /// The connections whose reads are to be asked for again, the oldest first.
    private var ready: ArraySlice<ConnectionNumber> = []
    /// True if reads wait for the end of leases.
    var isWaiting: Bool { waitingCount > 0 }
    /// True if reads are to be asked for again.
    var hasReady: Bool { !ready.isEmpty }

    /// Keeps a place for the reply of a read that may wait; the connection's further commands come
    /// after it.
    mutating func begin(
        _ read: WaitingRead, of connection: ConnectionNumber, _ forwarder: inout Forwarder
    ) {
        guard let queue = forwarder.replies.connections.find(connection) else { return }
        // It may leave a mark for the client that fills the key.
        if read.failure.isOfChange { queue.pointee.keys.markOrdered(read.hash) }
        var read = read
        read.slot = forwarder.reserveReply(read.hash, queue)
        queue.pointee.pauseUntilAnswered()
        forwarder.effects.append(.pause(connection))
        reads[connection] = read
    }

    /// Returns the read of a connection that waits, or whose owner is being asked.
    func read(of connection: ConnectionNumber) -> WaitingRead? { reads[connection] }

    /// Forgets the read of a connection, which has been answered or closed.
    mutating func forget(_ connection: ConnectionNumber) {
        if !reads.isEmpty { reads.removeValue(forKey: connection) }
    }

    // MARK: Answers

    /// Gives a client its reply.
    mutating func answer(
        _ connection: ConnectionNumber, with reply: [UInt8], _ forwarder: inout Forwarder
    ) {
        guard let read = reads.removeValue(forKey: connection) else { return }
        forwarder.replies.complete(read.slot, of: connection, with: reply)
    }

    /// Lets a client wait, if it has the time, as another one fetches the value.
    ///
    /// - Parameters:
    ///   - connection: The client's connection.
    ///   - reply: Its reply when the time is up.
    ///   - isHeld: True if the end of the other one's lease will be told. If nobody had one when
    ///     that was asked for, the owner is asked again a little later.
    ///   - forwarder: The loop's forwarder.
    mutating func lose(
        _ connection: ConnectionNumber, _ reply: [UInt8], isHeld: Bool,
        _ forwarder: inout Forwarder
    ) {
        guard var read = reads[connection] else { return }
        let now = forwarder.now
        guard read.mayWait, now < read.deadline, waitingCount < Self.limit else {
            return answer(connection, with: reply, &forwarder)
        }
        read.losingReply = reply
        let patience = isHeld ? Self.patienceNanoseconds : read.takePause()
        read.state = .waiting(askAt: now.advanced(by: .nanoseconds(patience)))
        reads[connection] = read
        waiting[read.hash.value, default: []].append(connection)
        waitingCount += 1
    }

    /// Takes the answer of a key's owner to a request by which a client may get the right to fill.
    ///
    /// - Parameters:
    ///   - request: The request, as ``Forwarder/receive(_:_:over:at:)`` returned it.
    ///   - reply: The answer.
    ///   - forwarder: The loop's forwarder.
    /// - Returns: True if the owner is to tell when the other client's lease has ended.
    mutating func take(
        _ request: PendingRequest, _ reply: PeerReply,
        _ forwarder: inout Forwarder
    ) -> Bool {
        // The answer to another read must not be taken for this one's.
        guard request.waitsForFill, let read = reads[request.connection],
            read.slot == request.slot
        else {
            forwarder.complete(request, with: reply.bytes)
            return false
        }
        let text = reply.shaped(for: read)
        guard reply.fill != .lost else {
            lose(
                request.connection, text, isHeld: true, &forwarder)
            return true
        }
        forget(request.connection)
        text.withUnsafeBytes { forwarder.complete(request, with: $0) }
        return false
    }

    /// Makes the owner's next answer to a read its last.
    mutating func askOnceMore(_ connection: ConnectionNumber) { reads[connection]?.mayWait = false }

    /// Ends the wait of a client that says nothing more.
    ///
    /// If the owner is being asked, its answer is the last.
    mutating func giveUp(_ connection: ConnectionNumber, _ forwarder: inout Forwarder) {
        guard let read = reads[connection], case .waiting = read.state else { return }
        remove(connection, read.hash)
        answer(connection, with: read.losingReply, &forwarder)
    }

    private mutating func remove(_ connection: ConnectionNumber, _ hash: KeyHash) {
        guard var others = waiting[hash.value],
            let place = others.firstIndex(of: connection)
        else { return }
        others.remove(at: place)
        waiting[hash.value] = others.isEmpty ? nil : others
        waitingCount -= 1
    }

    // MARK: Leases of others

    /// Has all reads of a key asked for again, as the lease has ended.
    mutating func leaseHasEnded(_ hash: KeyHash) {
        guard let connections = waiting.removeValue(forKey: hash.value) else { return }
        waitingCount -= connections.count
        for connection in connections { reads[connection]?.state = .ready }
        ready += connections
    }

    /// Notes that the owner knows of no lease for a key: it will not tell of an end.
    mutating func leaseIsUnknown(_ hash: KeyHash, at now: Instant) {
        for connection in waiting[hash.value] ?? [] {
            guard var read = reads[connection], case .waiting(let askAt) = read.state else {
                continue
            }
            let soon = now.advanced(by: .nanoseconds(read.pause))
            // Each of them has asked for word, and each word comes for all.
            guard soon < askAt else { continue }
            read.state = .waiting(askAt: soon)
            _ = read.takePause()
            reads[connection] = read
        }
    }

    /// Takes the next read whose lease has ended, to be asked for again; one whose time is up is
    /// answered.
    mutating func nextReady(
        at now: Instant, _ forwarder: inout Forwarder
    ) -> ConnectionNumber? {
        while let connection = ready.popFirst() {
            guard let read = reads[connection], case .ready = read.state else { continue }
            if ask(connection, read, at: now, &forwarder) { return connection }
        }
        return nil
    }

    /// Takes the reads whose owners have been silent for long, to be asked for again; those whose
    /// time is up are answered.
    mutating func takeDue(
        at now: Instant, _ forwarder: inout Forwarder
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
            reads[connection].map { ask(connection, $0, at: now, &forwarder) } ?? false
        }
    }

    /// Returns true if a read is to be asked for again; else it is answered, as its time is up.
    private mutating func ask(
        _ connection: ConnectionNumber, _ read: WaitingRead, at now: Instant,
        _ forwarder: inout Forwarder
    ) -> Bool {
        guard now < read.deadline else {
            answer(connection, with: read.losingReply, &forwarder)
            return false
        }
        reads[connection]?.state = .asked
        return true
    }
}
