// What must hold between any two calls, whatever clients and other nodes do.
internal import Placement
package import Primitives

/// A rule of the router that does not hold: a bug.
public struct BrokenInvariant: Error, CustomStringConvertible {
    /// The rule, and what was found.
    public let description: String
}

// What a simulation's observer asks: no node does.
extension ClusterRouter {
    /// True if no arcs come, and the loop's shards have nothing to forget.
    package var areHandOffsSettled: Bool { handOffs.incoming == nil && !handOffs.isPurging }

    /// Returns true if the loop sends the arcs of that hand-off.
    package func sends(handOff id: UInt64) -> Bool { handOffs.departures.contains { $0.id == id } }

    /// Returns true if the command of that number has yet to be answered.
    package func awaits(ticket: UInt64) -> Bool { deferred.replies[ticket] != nil }

    /// Returns whose reply the request of that number is to give, and until when, if it is under
    /// way.
    package func request(
        _ number: UInt64, over link: Int
    ) -> (connection: ConnectionNumber, slot: Int, deadline: Instant)? {
        forwarder.links[link]?.pointee.state.open?.pointee.request(number)
            .map { ($0.connection, $0.slot, $0.deadline) }
    }

    /// Returns the time at which the clock of a node was compared last.
    package func comparedClock(over link: Int) -> Instant? {
        forwarder.links[link]?.pointee.state.open?.pointee.clockDistance.comparedAt
    }

    /// Returns the number of the reply that is expected next of a connection.
    package func nextReply(of connection: ConnectionNumber) -> Int {
        replies.connections.find(connection).map { $0.pointee.nextNumber } ?? 0
    }

    /// Looks at everything the router remembers.
    ///
    /// It takes time in proportion to that, and reckons with clients that read their replies at
    /// once: for tests and simulations.
    ///
    /// - Throws: ``BrokenInvariant`` for the first rule that does not hold.
    package func checkInvariants() throws(BrokenInvariant) {
        try forwarder.checkInvariants()
        try deferred.checkInvariants(forwarder)
        for queue in replies.connections.queues {
            let (number, read) = (queue.pointee.number, fills.reads.read(of: queue.pointee.number))
            // Its owner may be asked just when its time is up.
            if let read, read.deadline.advanced(by: .milliseconds(1_500)) < forwarder.now {
                throw BrokenInvariant(description: "\(number) waits longer than it wanted")
            }
            for slot in queue.pointee.reservedNumbers
            where read?.slot != slot && !deferred.awaits(slot, of: number) {
                throw BrokenInvariant(description: "nobody gives \(number) reply \(slot)")
            }
        }
    }
}

extension Forwarder {
    /// Compares requests with the replies that wait for them.
    func checkInvariants() throws(BrokenInvariant) {
        var claims = Claims()
        for (number, place) in links.places.enumerated() {
            guard let link = place else { continue }
            if let open = link.pointee.state.open {
                if let broken = open.pointee.brokenInvariant {
                    throw BrokenInvariant(description: "link \(number): \(broken)")
                }
                open.pointee.forEach { claims.add($0) }
            }
            for (request, _) in link.pointee.state.waiting { claims.add(request) }
        }
        for retry in retries.waiting { claims.add(retry.request) }
        claims.sort()
        for queue in replies.connections.queues {
            let broken = queue.pointee.brokenInvariant ?? claims.objection(to: queue.pointee)
            if let broken {
                throw BrokenInvariant(description: "\(queue.pointee.number): \(broken)")
            }
        }
        try checkRetries()
        try checkBlocked()
    }

    /// A connection that waits for a busy node stands in the list of its link, once.
    private func checkBlocked() throws(BrokenInvariant) {
        var missing = replies.connections.queues.reduce(0) { $0 + $1.pointee.blockedBy.count }
        for (number, place) in links.places.enumerated() {
            for connection in place?.pointee.blocked ?? [] {
                missing -= 1
                let queue = replies.connections.find(connection)
                guard queue?.pointee.blockedBy.contains(number) != true else { continue }
                throw BrokenInvariant(description: "link \(number) blocks one that is not blocked")
            }
        }
        guard missing == 0 else {
            throw BrokenInvariant(description: "\(missing) blocked connections are in no list")
        }
    }

    /// Requests of one connection stand in the order of their commands, and nothing is read behind
    /// them.
    private func checkRetries() throws(BrokenInvariant) {
        var last: [ConnectionNumber: Int] = [:]
        for retry in retries.waiting {
            let request = retry.request
            if let before = last.updateValue(request.slot, forKey: request.connection),
                before > request.slot
            {
                throw BrokenInvariant(
                    description: "request \(request.slot) would be sent again behind \(before)")
            }
            guard let queue = replies.connections.find(request.connection) else { continue }
            if !queue.pointee.isPaused {
                throw BrokenInvariant(
                    description: "commands behind request \(request.slot) can overtake it")
            }
        }
    }
}

/// The replies that requests are to give, in the order of connections and commands.
private struct Claims {
    private struct Claim {
        let place: Int32
        let slot: Int
        let part: Int32
        /// The number of the request among all.
        let request: Int

        static func comes(_ one: Claim, before other: Claim) -> Bool {
            (one.place, one.slot, one.part) < (other.place, other.slot, other.part)
        }
    }

    private var requests: [PendingRequest] = []
    private var claims: [Claim] = []

    /// Notes a request; that of a closed connection claims nothing.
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

    /// Takes the claims on the replies of a connection, which comes behind those asked for before.
    private mutating func take(of number: ConnectionNumber) -> [Claim] {
        let end = claims.firstIndex { $0.place > number.place } ?? claims.count
        defer { claims.removeFirst(end) }
        return claims[..<end].filter { requests[$0.request].connection == number }
    }

    /// Compares the replies that a connection waits for with those that requests are to give.
    mutating func objection(to queue: borrowing ReplyQueue) -> String? {
        if claims.isEmpty && queue.isDrained { return nil }
        let claimed = take(of: queue.number)
        var slots: [Int] = []
        for (place, claim) in claimed.enumerated() {
            if claim.slot != slots.last {
                slots.append(claim.slot)
            } else if claim.part == claimed[place - 1].part {
                return "two requests are to give reply \(claim.slot)"
            }
        }
        let awaited = queue.awaitedNumbers
        if slots != awaited {
            if let lost = awaited.first(where: { !slots.contains($0) }) {
                return "nobody gives reply \(lost)"
            }
            return "replies \(slots) are to be given, \(awaited) are awaited"
        }
        for claim in claimed {
            if let broken = objection(to: requests[claim.request], queue.keys) { return broken }
        }
        return nil
    }

    private func objection(to request: PendingRequest, _ keys: WaitingKeys) -> String? {
        guard !request.isPart && request.readCount == 1 else { return nil }
        if !keys.mayWait(for: request.hash) {
            return "the key of reply \(request.slot) can be overtaken by a copy"
        }
        if request.failure.isOfChange && request.attempts == 0 && !keys.isOrdered(request.hash) {
            return "a read can overtake the change of reply \(request.slot)"
        }
        return nil
    }
}

extension DeferredCommands {
    /// Returns true if this loop is to give that reply of a connection.
    func awaits(_ slot: Int, of connection: ConnectionNumber) -> Bool {
        replies.values.contains {
            $0.connection == connection && $0.request == nil && $0.slot == slot
        }
    }

    /// Compares what waits with the places among the router's replies.
    ///
    /// - Throws: ``BrokenInvariant`` for the first rule that does not hold.
    func checkInvariants(_ forwarder: borrowing Forwarder) throws(BrokenInvariant) {
        var waiting = 0
        for (ticket, reply) in replies.sorted(by: { $0.key < $1.key }) {
            guard let queue = forwarder.replies.connections.find(reply.connection) else { continue }
            waiting += 1
            guard
                queue.pointee.deferred.contains(
                    DeferredCommand(hash: reply.command.hash, ticket: ticket))
            else { throw BrokenInvariant(description: "command \(ticket) can be overtaken") }
            if reply.request == nil, !queue.pointee.reservedNumbers.contains(reply.slot) {
                throw BrokenInvariant(
                    description:
                        "command \(ticket) is to give reply \(reply.slot), which is not its")
            }
        }
        let noted = forwarder.replies.connections.queues.reduce(0) {
            $0 + $1.pointee.deferred.count
        }
        guard noted == waiting else {
            throw BrokenInvariant(
                description: "\(noted) commands are waited for, \(waiting) will be answered")
        }
    }
}
