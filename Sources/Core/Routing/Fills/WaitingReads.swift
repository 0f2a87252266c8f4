// Reads that wait while another client fills their key: plain reads, and `mg key v N30 P500`.
//
//     asked ─▶ a value, or a fill lease ─▶ reply
//           └▶ another client has the lease ─▶ waiting ─▶ the lease ends ─▶ asked again
//                                                      └▶ given up ─▶ the reply that was kept
//
// The reads wait on the client's node, whichever node owns the key. That node is notified once when
// the lease ends, and then asks again for each of its clients. Nothing waits at the owner, so
// requests on a link are always answered immediately.
internal import DataPlane
internal import Primitives

/// The reads on one event loop that wait for another client to fill a key.
struct WaitingReads: Sendable {
    /// The most reads of one connection that wait; further ones get their replies.
    static let connectionLimit = 64
    /// The longest time that a meta get waits to be told that a fill lease has ended.
    ///
    /// It is then asked again anyway, because the key may have a new owner.
    private static let retryDelay = Interval.milliseconds(500)

    private var reads: [ConnectionNumber: [WaitingRead]] = [:]
    /// The reads that wait for a lease to end, keyed by the key's hash.
    private var waiting: [UInt64: Set<WaitingRead.ID>] = [:]
    /// The reads that should be asked again, oldest first.
    private var ready: ArraySlice<WaitingRead.ID> = []
    private var size = (count: 0, bytes: 0)
    /// The waits that were given up since the caller last took the number.
    var givenUp = 0

    /// True if any read is waiting for a lease to end.
    var isWaiting: Bool { !waiting.isEmpty }
    /// True if any read is ready to be asked again.
    var hasReady: Bool { !ready.isEmpty }
    /// All reads, in no particular order.
    var all: some Sequence<WaitingRead> { reads.values.joined() }

    /// Returns true if a connection's further read of this size may wait.
    func hasRoom(for bytes: Int, of connection: ConnectionNumber) -> Bool {
        let limit = WaitReason.fill.limit
        return size.count < limit.count && size.bytes + bytes <= limit.bytes
            && reads[connection]?.count ?? 0 < Self.connectionLimit
    }

    /// Returns a read, unless it has been answered.
    subscript(id: WaitingRead.ID) -> WaitingRead? { reads[id.connection]?.first { $0.id == id } }

    /// Returns true if one of a connection's plain reads waits.
    func hasPlainRead(of connection: ConnectionNumber) -> Bool {
        reads[connection]?.contains { $0.route != .requested } ?? false
    }

    // MARK: Adding and removing

    /// Adds a read in its state.
    mutating func insert(_ read: WaitingRead) {
        reads[read.request.connection, default: []].append(read)
        size = (size.count + 1, size.bytes + read.byteCount)
        switch read.state {
        case .asked: break
        case .waiting: for hash in read.hashes { waiting[hash.value, default: []].insert(read.id) }
        case .ready: ready.append(read.id)
        }
    }

    /// Removes and returns a read.
    @discardableResult
    mutating func take(_ id: WaitingRead.ID) -> WaitingRead? {
        guard let place = reads[id.connection]?.firstIndex(where: { $0.id == id }),
            let read = reads[id.connection]?.remove(at: place)
        else { return nil }
        if reads[id.connection]?.isEmpty == true { reads[id.connection] = nil }
        size = (size.count - 1, size.bytes - read.byteCount)
        for hash in read.hashes {
            waiting[hash.value]?.remove(id)
            if waiting[hash.value]?.isEmpty == true { waiting[hash.value] = nil }
        }
        return read
    }

    /// Removes a connection's reads after they were answered or the connection closed.
    mutating func remove(_ connection: ConnectionNumber) {
        guard !reads.isEmpty else { return }
        for read in reads[connection] ?? [] { take(read.id) }
    }

    // MARK: Giving up

    /// Answers a read that was removed with the reply that it has kept.
    mutating func giveUp(_ read: WaitingRead, _ responder: inout Responder) {
        givenUp += 1
        read.losingReply.withUnsafeBytes { responder.complete(read.request, with: $0) }
    }

    /// Answers a connection's waiting plain reads at once.
    mutating func giveUp(_ connection: ConnectionNumber, _ responder: inout Responder) {
        for read in reads[connection] ?? [] where read.route != .requested {
            take(read.id)
            giveUp(read, &responder)
        }
    }

    /// Answers all waiting plain reads at once.
    mutating func giveUpAll(_ responder: inout Responder) {
        for connection in reads.keys.sorted() { giveUp(connection, &responder) }
    }

    /// Makes a connection's meta get accept the owner's next reply, or answers it if `isAtOnce`.
    ///
    /// A read that is in flight to the owner is answered by that owner's reply.
    mutating func endRequestedWait(
        of connection: ConnectionNumber, isAtOnce: Bool, _ responder: inout Responder
    ) {
        guard var read = reads[connection]?.first(where: { $0.route == .requested }) else { return }
        take(read.id)
        if isAtOnce, case .waiting = read.state { return giveUp(read, &responder) }
        read.mayWait = false
        insert(read)
    }

    // MARK: Meta gets

    /// Suspends a meta get because another client holds the fill lease, or answers it if it cannot
    /// wait.
    ///
    /// - Parameters:
    ///   - id: The read.
    ///   - reply: The reply to send if the wait times out.
    ///   - isHeld: True if a notification will arrive when the lease ends. If false, the read is
    ///     asked again after a short delay.
    ///   - responder: The event loop's responder.
    mutating func lose(
        _ id: WaitingRead.ID, _ reply: [UInt8], isHeld: Bool, _ responder: inout Responder
    ) {
        guard var read = take(id) else { return }
        let now = responder.now
        read.losingReply = reply
        guard read.mayWait, now < read.deadline, hasRoom(for: read.byteCount, of: id.connection)
        else { return giveUp(read, &responder) }
        read.state = .waiting(until: now + (isHeld ? Self.retryDelay : read.nextPause()))
        insert(read)
    }

    /// Schedules an early retry of a key's meta gets, after the owner reported no fill lease.
    ///
    /// Without a lease, the owner will never send the notification that the reads are waiting for.
    mutating func leaseIsUnknown(_ hash: KeyHash, at now: Instant) {
        for id in (waiting[hash.value] ?? []).sorted() {
            // This method runs once per waiting read and visits all of them each time. Skip reads
            // that are already rescheduled, so that their backoff doubles only once.
            guard let known = self[id], known.route == .requested,
                case .waiting(let until) = known.state, now + known.pause < until,
                var read = take(id)
            else { continue }
            read.state = .waiting(until: now + read.nextPause())
            insert(read)
        }
    }

    // MARK: Asking again

    /// Makes the reads of a key ready to be asked again, because its lease has ended.
    mutating func leaseHasEnded(_ hash: KeyHash) {
        for id in (waiting[hash.value] ?? []).sorted() { makeReady(id) }
    }

    /// Makes a read ready, and gives it the reply of the fetch that it has shared, if any.
    mutating func makeReady(
        _ id: WaitingRead.ID, after fetch: SharedFetch? = nil, roomEnd: Instant = .distantPast
    ) {
        guard var read = take(id) else { return }
        (read.sharedReply, read.roomEnd) = (fetch?.reply, roomEnd)
        read.state = .ready
        insert(read)
    }

    /// Gives up the reads whose time is over, or makes them ready if they may still wait.
    ///
    /// - Returns: The time at which the next read's time is over.
    mutating func step(at now: Instant, _ responder: inout Responder) -> Instant {
        var (due, next): ([WaitingRead], Instant) = ([], .distantFuture)
        for read in all {
            guard case .waiting(let until) = read.state, case let end = min(until, read.deadline)
            else { continue }
            if end <= now { due.append(read) } else { next = min(next, end) }
        }
        for read in due.sorted(by: { $0.id < $1.id }) {
            if now < read.deadline, read.outlastsLeases {
                makeReady(read.id)
            } else {
                take(read.id)
                giveUp(read, &responder)
            }
        }
        return next
    }

    /// Removes and returns the next read to ask again, and gives up any that have timed out.
    ///
    /// A read that has its value does not time out, and briefly waits for room.
    mutating func takeReady(hasRoom: Bool, at now: Instant, _ responder: inout Responder)
        -> WaitingRead?
    {
        while let id = ready.first {
            if !hasRoom, let read = self[id], read.sharedReply != nil, now < read.roomEnd {
                return nil
            }
            ready.removeFirst()
            guard case .ready? = self[id]?.state, let read = take(id) else { continue }
            if now < read.deadline || read.sharedReply != nil { return read }
            giveUp(read, &responder)
        }
        return nil
    }
}
