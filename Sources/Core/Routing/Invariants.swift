// The invariants that must hold between any two calls to the router, whatever clients and other
// nodes do.
internal import MemcacheProtocol
internal import Placement
package import Primitives

/// A violated router invariant, which indicates a bug.
public struct BrokenInvariant: Error, CustomStringConvertible {
    /// A description of the violation.
    public let description: String
}

// Inspection methods for the simulator; a real node never calls them.
extension ClusterRouter {
    /// True if there is no incoming hand-off and the event loop's shards have nothing to purge.
    package var areHandOffsSettled: Bool { handOffs.incoming == nil && !handOffs.isPurging }

    /// True if the end of the next turn may restamp or purge items.
    package var mayRestampOrPurge: Bool { handOffs.isActive }

    /// Returns true if this event loop is sending the hand-off with this ID.
    package func sends(handOff id: UInt64) -> Bool { handOffs.departures.contains { $0.id == id } }

    /// Returns true if a client's write of a key is in flight, parked, deferred or held.
    package func hasPendingWrite(of hash: KeyHash) -> Bool {
        func isWrite(_ request: PendingRequest) -> Bool {
            request.hash == hash && request.failure.isOfChange && request.connection != .nobody
        }
        var isFound =
            responder.waits.parked.contains { isWrite($0.request) }
            || responder.waits.replies.requests().contains(where: isWrite)
        for case let link? in forwarder.links.places {
            link.pointee.state.open?.pointee.forEach { isFound = isFound || isWrite($0) }
        }
        return isFound || deferred.replies.values.contains { $0.command.hash == hash }
    }

    /// Returns true if the deferred command with this ticket has not been answered yet.
    package func awaits(ticket: UInt64) -> Bool { deferred.replies[ticket] != nil }

    /// Returns the connection, reply slot and deadline of a request, if it is in flight.
    package func request(
        _ number: UInt64, over link: Int
    ) -> (connection: ConnectionNumber, slot: Int, deadline: Instant)? {
        forwarder.links[link]?.pointee.state.open?.pointee.request(number)
            .map { ($0.connection, $0.slot, $0.deadline) }
    }

    /// Returns the time at which the clock offset of a link was last measured.
    package func comparedClock(over link: Int) -> Instant? {
        forwarder.links[link]?.pointee.state.open?.pointee.clockDistance.comparedAt
    }

    /// Returns the next reply slot that a connection will use.
    package func nextReply(of connection: ConnectionNumber) -> Int {
        responder.replies.connections.find(connection).map { $0.pointee.nextNumber } ?? 0
    }

    /// Returns the plain reads that wait for a fill, in the order of connections and reply slots.
    package func readsAwaitingFills()
        -> [(connection: ConnectionNumber, slot: Int, holdsLease: Bool)]
    {
        guard fills.isBusy else { return [] }
        return fills.reads.all.filter { $0.route != .requested }.map(\.id).sorted().map {
            ($0.connection, $0.slot, fills.held.holdsAny($0.connection, at: now.instant))
        }
    }

    /// Checks all of the router's state, for tests and simulations.
    ///
    /// The cost is proportional to the size of the state.
    ///
    /// - Throws: ``BrokenInvariant`` for the first violation.
    package func checkInvariants() throws(BrokenInvariant) {
        try forwarder.checkInvariants(responder, waiting: waitingRequests())
        try deferred.checkInvariants(responder)
        try checkHeldReplies()
        if let broken = responder.readWindow.brokenInvariant(responder.replies.connections) {
            throw BrokenInvariant(description: broken)
        }
        for pause in responder.waits.paused where pause.reason == .fetch && pause.subject != 0 {
            guard !responder.shared.fetches.contains(where: { $0.number == pause.subject }) else {
                continue
            }
            throw BrokenInvariant(description: "\(pause.connection) waits for no fetch")
        }
        let heldRequests = responder.waits.replies.requests()
        for queue in responder.replies.connections.queues {
            let number = queue.pointee.number
            let held = heldRequests.filter { $0.connection == number }.map(\.slot)
            for slot in queue.pointee.reservedNumbers
            where deferred.awaits(slot, of: number) == held.contains(slot) {
                throw BrokenInvariant(description: "reply \(slot) of \(number) lacks one source")
            }
        }
    }

    /// Returns the requests of the reads that wait for a fill, and checks their deadlines.
    private func waitingRequests() throws(BrokenInvariant) -> [PendingRequest] {
        // A request made just before the deadline may be held, then sent, and its reply may wait
        // for a backup, or for the end of an interruption.
        let extra =
            Interval.milliseconds(backups.plan == nil ? 3_500 : 7_500)
            + (forwarder.faults.interruptionWait - Timing.silentLink)
        let reads = fills.reads.all.sorted { $0.id < $1.id }
        if let late = reads.first(where: { $0.deadline + extra < forwarder.now }) {
            throw BrokenInvariant(description: "\(late.id.connection) is waiting past its deadline")
        }
        return reads.compactMap { if case .asked = $0.state { nil } else { $0.request } }
    }

    /// Checks that each need of a held reply is watched by the part that will end it.
    private func checkHeldReplies() throws(BrokenInvariant) {
        let waits = responder.waits
        let watched: [(WaitReason, [HeldReplyTable.Ticket])] = [
            (.flash, values.tickets), (.backup, backups.awaited.tickets),
            (.throttle, waits.throttled.tickets),
        ]
        for (need, tickets) in watched where tickets != waits.replies.tickets(needing: need) {
            throw BrokenInvariant(description: "a held reply waits for \(need) forever")
        }
        guard waits.nextEnd <= waits.throttled.nextDeadline else {
            throw BrokenInvariant(description: "no timer ends the wait of a throttled reply")
        }
        guard backups.awaited.isEmpty || precautions.contains(.awaitedChanges) else {
            throw BrokenInvariant(description: "no turn looks for the backup node's confirmations")
        }
    }
}

extension Forwarder {
    /// Checks that pending requests match the reply slots that wait for them.
    ///
    /// `waiting` has the requests of the reads that wait for a fill.
    func checkInvariants(_ responder: borrowing Responder, waiting: [PendingRequest] = [])
        throws(BrokenInvariant)
    {
        guard now == responder.now else {
            throw BrokenInvariant(description: "the forwarder and the responder differ in time")
        }
        if let broken = links.brokenInvariant {
            throw BrokenInvariant(description: broken)
        }
        var claims = Claims()
        for (number, place) in links.places.enumerated() {
            guard let link = place else { continue }
            if let open = link.pointee.state.open {
                if let broken = open.pointee.brokenInvariant {
                    throw BrokenInvariant(description: "link \(number): \(broken)")
                }
                open.pointee.forEach { claims.add($0) }
            }
        }
        for command in responder.waits.parked.all { claims.add(command.request) }
        for read in responder.postponed.lists.joined() { claims.add(read.request) }
        for request in waiting { claims.add(request) }
        claims.sort()
        for queue in responder.replies.connections.queues {
            let broken = queue.pointee.brokenInvariant ?? claims.objection(to: queue.pointee)
            if let broken {
                throw BrokenInvariant(description: "\(queue.pointee.number): \(broken)")
            }
        }
        try checkRetries(responder)
        try checkPauses(responder)
        try checkBackedUpKeys(responder)
    }

    /// Checks the rules at the top of Forwarder+Backups.swift on the parked commands.
    private func checkBackedUpKeys(_ responder: borrowing Responder) throws(BrokenInvariant) {
        for command in responder.waits.parked.all {
            let request = command.request
            if request.isToBackup, !request.isBackedUp || request.failure.isOfChange {
                throw BrokenInvariant(description: "request \(request.slot) goes to a backup node")
            }
            guard request.isBackedUp else { continue }
            let wait = request.failure.isOfChange ? Timing.longWriteWait : Timing.backedUpReadWait
            if command.reason == .owner, command.end > request.beganAt + wait {
                throw BrokenInvariant(description: "request \(request.slot) waits too long")
            }
            let isDeletion = request.verb == .delete || request.verb == .metaDelete
            if !isDeletion, command.write != nil || command.reason == .lateAnswer {
                throw BrokenInvariant(description: "write \(request.slot) may get a soft answer")
            }
        }
    }

    /// Checks that every pause has a reason that will end.
    private func checkPauses(_ responder: borrowing Responder) throws(BrokenInvariant) {
        for queue in responder.replies.connections.queues where !queue.pointee.pauses.isEmpty {
            let number = queue.pointee.number
            for reason in WaitReason.allCases
            where queue.pointee.pauses[reason] && !queue.pointee.willEnd(reason) {
                let pause = responder.waits.paused.first {
                    $0.connection == number && $0.reason == reason
                }
                let willEnd = pause.map {
                    $0.end == .distantFuture
                        ? links[Int($0.subject)]?.pointee.hasBlocked == true
                        : responder.waits.nextEnd <= $0.end
                }
                guard willEnd != true else { continue }
                throw BrokenInvariant(description: "\(number) is paused for \(reason) for ever")
            }
        }
    }

    /// Checks that each connection's retries are in command order and that the connection is
    /// paused.
    private func checkRetries(_ responder: borrowing Responder) throws(BrokenInvariant) {
        var last: [ConnectionNumber: Int] = [:]
        for retry in responder.waits.parked[.owner] {
            let request = retry.request
            if let before = last.updateValue(request.slot, forKey: request.connection),
                before > request.slot
            {
                throw BrokenInvariant(
                    description: "request \(request.slot) would be resent after \(before)")
            }
            guard let queue = responder.replies.connections.find(request.connection) else {
                continue
            }
            if !queue.pointee.pauses[.order] {
                throw BrokenInvariant(
                    description: "commands after request \(request.slot) can overtake it")
            }
        }
    }
}

/// The reply slots that pending requests will fill, sorted by connection and slot.
private struct Claims {
    private struct Claim {
        let place: Int32
        let slot: Int
        let part: Int32
        /// The request's index in `requests`.
        let request: Int

        static func comes(_ one: Claim, before other: Claim) -> Bool {
            (one.place, one.slot, one.part) < (other.place, other.slot, other.part)
        }
    }

    private var requests: [PendingRequest] = []
    private var claims: [Claim] = []

    /// Records the reply slots that a request will fill.
    mutating func add(_ request: PendingRequest) {
        for slot in request.slot..<request.slot + Int(request.readCount) {
            claims.append(
                Claim(
                    place: request.connection.place, slot: slot, part: request.part,
                    request: requests.count))
        }
        requests.append(request)
    }

    mutating func sort() { claims.sort(by: Claim.comes) }

    /// Removes and returns the reply slots that a connection's pending requests will fill.
    ///
    /// Connections must be visited in ascending order.
    private mutating func take(of number: ConnectionNumber) -> [Claim] {
        let end = claims.firstIndex { $0.place > number.place } ?? claims.count
        defer { claims.removeFirst(end) }
        return claims[..<end].filter { requests[$0.request].connection == number }
    }

    /// Describes any mismatch between a connection's awaited replies and its pending requests.
    mutating func objection(to queue: borrowing ReplyQueue) -> String? {
        if claims.isEmpty && queue.isDrained { return nil }
        let claimed = take(of: queue.number)
        var slots: [Int] = []
        for (place, claim) in claimed.enumerated() {
            if claim.slot != slots.last {
                slots.append(claim.slot)
            } else if claim.part == claimed[place - 1].part {
                return "two requests claim reply \(claim.slot)"
            }
        }
        let awaited = queue.awaitedNumbers
        if slots != awaited {
            if let lost = awaited.first(where: { !slots.contains($0) }) {
                return "no request will supply reply \(lost)"
            }
            return "requests claim replies \(slots), but \(awaited) are awaited"
        }
        for claim in claimed {
            if let broken = objection(to: requests[claim.request], queue.keys) { return broken }
        }
        return nil
    }

    private func objection(to request: PendingRequest, _ keys: WaitingKeys) -> String? {
        guard !request.isPart && request.readCount == 1 else { return nil }
        if !keys.mayWait(for: request.hash) {
            return "the key of reply \(request.slot) is not marked as pending"
        }
        if request.failure.isOfChange && request.attempts == 0 && !keys.isOrdered(request.hash) {
            return "a read can overtake the write in reply slot \(request.slot)"
        }
        return nil
    }
}

extension DeferredCommands {
    /// Returns true if one of this event loop's deferred commands will fill this reply slot.
    func awaits(_ slot: Int, of connection: ConnectionNumber) -> Bool {
        replies.values.contains {
            $0.connection == connection && $0.request == nil && $0.slot == slot
        }
    }

    /// Checks that the deferred commands match the reserved reply slots.
    ///
    /// - Throws: ``BrokenInvariant`` for the first violation.
    func checkInvariants(_ responder: borrowing Responder) throws(BrokenInvariant) {
        var waiting = 0
        for (ticket, reply) in replies.sorted(by: { $0.key < $1.key }) {
            guard let queue = responder.replies.connections.find(reply.connection) else { continue }
            waiting += 1
            guard
                queue.pointee.deferred.contains(
                    DeferredCommand(hash: reply.command.hash, ticket: ticket))
            else { throw BrokenInvariant(description: "command \(ticket) can be overtaken") }
            if reply.request == nil, !queue.pointee.reservedNumbers.contains(reply.slot) {
                throw BrokenInvariant(
                    description:
                        "command \(ticket) claims reply \(reply.slot), which is not reserved")
            }
        }
        let noted = responder.replies.connections.queues.reduce(0) {
            $0 + $1.pointee.deferred.count
        }
        guard noted == waiting else {
            throw BrokenInvariant(
                description: "\(noted) commands are deferred, but \(waiting) will be answered")
        }
    }
}
