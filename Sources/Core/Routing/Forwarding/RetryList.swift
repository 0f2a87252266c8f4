// Requests that were refused because the routing table had just changed. They are resent to the
// owner in the newer table.
//
// A refusal includes the request's text, so the forwarding node need not keep it. Retries cover two
// cases: the forwarding node's table is out of date, or the new owner must wait until the previous
// owner has stopped serving. A request that got no reply is never resent.
//
// Commands on the same connection and key stay in order. A write is resent only when none of them
// is in flight, and later commands are resent only after the write is answered. If the owner has
// already executed a later read, that read becomes a miss, because it did not see the write.
internal import Primitives

/// A request that waits to be sent again.
struct Retry: Sendable {
    let request: PendingRequest
    var text: [UInt8]
    /// The earliest time at which to resend the request.
    var due: Instant
    /// The request is not resent until the event loop has a routing table with at least this epoch.
    var epoch: UInt64
    /// The replies of a write that gets a soft answer if it finds no owner.
    var answer: SoftAnswer?
    /// True if the write is never sent, and waits only for the earlier commands on its key.
    private(set) var isGivenUp = false

    init(request: PendingRequest, text: [UInt8], due: Instant, epoch: UInt64) {
        (self.request, self.text, self.due, self.epoch) = (request, text, due, epoch)
    }

    /// The time at which the request fails.
    var end: Instant { answer == nil ? request.lastSending : request.endOfWaiting }

    /// Returns true if the request is in time and its client still expects the reply.
    func isWanted(at now: Instant, _ replies: borrowing ReplyOrder) -> Bool {
        let queue = replies.connections.find(request.connection)
        return now < end && queue?.pointee.isBehindCut(request.slot) == false
    }

    /// Decides that the write is not sent, and frees its value.
    mutating func giveUp(at now: Instant) { (isGivenUp, text, due, epoch) = (true, [], now, 0) }

    /// Returns true if the request is due, given the epoch of the event loop's routing table.
    func isDue(at now: Instant, epoch: UInt64) -> Bool {
        guard due <= now else { return false }
        // A soft answer must not be delayed by a table that does not arrive.
        return self.epoch <= epoch
            || answer != nil
                && now.nanoseconds - request.beganAt.nanoseconds >= Outage.waitNanoseconds
    }
}

/// An event loop's requests that are waiting for a retry, in command order within each connection.
struct RetryList {
    /// The maximum number and total size of waiting requests; further requests fail immediately.
    private static let (limit, bytesLimit) = (1_024, 4 << 20)

    private(set) var waiting: [Retry] = []
    private var bytes = 0

    var isEmpty: Bool { waiting.isEmpty }

    /// Returns true if a request fits within the limits.
    ///
    /// Writes that were given up leave the list at once, so they have additional places.
    func hasRoom(for retry: Retry) -> Bool {
        waiting.count < (retry.isGivenUp ? 2 : 1) * Self.limit
            && bytes + retry.text.count <= Self.bytesLimit
    }

    /// Adds a request, or returns false if the list is full.
    mutating func add(_ retry: Retry) -> Bool {
        guard hasRoom(for: retry) else { return false }
        // Insert in command order, because a request that was refused twice may be older than those
        // already listed. Order by connection rather than by key, because a multi-key retrieval may
        // share keys with any of the connection's requests.
        let place =
            waiting.firstIndex {
                $0.request.connection == retry.request.connection
                    && $0.request.slot > retry.request.slot
            } ?? waiting.count
        waiting.insert(retry, at: place)
        bytes += retry.text.count
        return true
    }

    /// Removes and returns the earlier requests that `request` has overtaken.
    mutating func take(before request: PendingRequest) -> [PendingRequest] {
        take { retry, _ in request.follows(retry.request) }.map(\.request)
    }

    /// Removes and returns a connection's requests.
    mutating func take(of connection: ConnectionNumber) -> [Retry] {
        take { retry, _ in retry.request.connection == connection }
    }

    /// Returns true if a connection has a write with a soft answer that arrived by `time`.
    func holdsWrite(of connection: ConnectionNumber, since time: Instant) -> Bool {
        waiting.contains {
            $0.request.connection == connection && $0.answer != nil && $0.request.beganAt <= time
        }
    }

    /// Gives up all of a connection's writes that have a soft answer.
    mutating func giveUpWrites(of connection: ConnectionNumber, at now: Instant) {
        for place in waiting.indices
        where waiting[place].request.connection == connection && waiting[place].answer != nil {
            bytes -= waiting[place].text.count
            waiting[place].giveUp(at: now)
        }
    }

    /// Returns true if an earlier request from the same client, possibly on the same key, is
    /// listed.
    func holds(before request: PendingRequest) -> Bool {
        waiting.contains { request.follows($0.request) }
    }

    /// Returns true if a later request from the same client, possibly on the same key, is listed.
    func holds(after request: PendingRequest) -> Bool {
        waiting.contains { $0.request.follows(request) }
    }

    /// Removes the requests that can be resent now and those that have waited too long.
    ///
    /// - Parameters:
    ///   - now: The current time.
    ///   - epoch: The epoch of the event loop's routing table.
    ///   - isBeside: Returns true if another command on the same connection and key is in flight.
    /// - Returns: The removed requests, in order.
    mutating func take(
        at now: Instant, epoch: UInt64, _ isBeside: (PendingRequest) -> Bool
    ) -> [Retry] {
        take { retry, earlier in
            if now >= retry.end { return true }
            return retry.isDue(at: now, epoch: epoch)
                && !earlier.contains { retry.request.follows($0.request) }
                && !isBeside(retry.request)
        }
    }

    /// Removes and returns the entries for which `isWanted` returns true.
    ///
    /// `isWanted` receives each entry together with all entries before it.
    private mutating func take(
        _ isWanted: (Retry, ArraySlice<Retry>) -> Bool
    ) -> [Retry] {
        let wanted = waiting.indices.map { isWanted(waiting[$0], waiting[..<$0]) }
        guard wanted.contains(true) else { return [] }
        let taken = waiting.indices.filter { wanted[$0] }.map { waiting[$0] }
        waiting = waiting.indices.filter { !wanted[$0] }.map { waiting[$0] }
        for retry in taken { bytes -= retry.text.count }
        return taken
    }
}
