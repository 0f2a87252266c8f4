// Tells a router where its clients' requests begin and end, as `DataLoop` does, and checks the
// plain reads that wait for a fill.

import Primitives
import Routing

/// The last request that a node has seen on a connection.
struct ObservedRequest {
    /// The number of the request's first operation.
    var first = 0
    /// True if the last command was a read that further reads may follow.
    var isOpen = false
}

extension ClusterOperation {
    /// The operation's part in its client's request.
    var part: RequestPart {
        guard sent.isRetrieval else { return RequestPart(sent.command, isQuiet: isQuiet) }
        return !isPlainRead ? .other : keysBehind > 0 ? .inner : .last
    }
}

extension WholeCluster {
    /// The longest wait for a fill, as the manual says.
    static let longestFillWait = Interval.milliseconds(400)

    /// Reports a command to the router, unless the loop has read it before and left it waiting.
    mutating func announce(
        _ operation: ClusterOperation, of connection: ClusterConnection, _ loop: ClusterLoop
    ) {
        guard operation.caller == .nobody else { return }
        operation.caller = connection.routing.caller
        if !connection.request.isOpen || !operation.isPlainRead {
            beginRequest(with: operation, of: connection, loop)
        }
        connection.request.isOpen =
            operation.isPlainRead && (operation.isQuiet || operation.keysBehind > 0)
        guard connection.routing.mayWaitForFill else { return }
        loop.router.noteCommand(operation.part, of: &connection.routing)
    }

    /// Reports input that arrives on a paused connection.
    mutating func noteUnread(
        _ operation: ClusterOperation, of connection: ClusterConnection, _ loop: ClusterLoop
    ) {
        guard operation.caller == .nobody else { return }
        if !connection.request.isOpen { beginRequest(with: operation, of: connection, loop) }
        loop.router.noteUnreadInput(of: &connection.routing)
    }

    private mutating func beginRequest(
        with operation: ClusterOperation, of connection: ClusterConnection, _ loop: ClusterLoop
    ) {
        if connection.routing.mayWaitForFill,
            loop.router.readsAwaitingFills().contains(where: { $0.connection == connection.number })
        {
            world.coverage.add(.waitsEndedByRequests)
        }
        connection.request.first = operation.number
    }

    /// Checks the reads that still wait at the end of a turn.
    ///
    /// The limit is on the turn's clock, so drift and pauses need no allowance.
    mutating func judgeFillWaits(_ loop: ClusterLoop) throws(Finding) {
        for (number, slot, holdsLease) in loop.router.readsAwaitingFills() {
            guard case .client(let connection)? = loop.ends[number],
                let read = connection.asked[slot]?.first, read.isPlainRead
            else { throw Finding("what waits is known", "no read has reply \(slot) of \(number)") }
            if read.waitsSince == nil {
                read.waitsSince = loop.clock
                world.coverage.add(.plainReadsWaited)
                world.note("\(read.brief) waits for a fill at m\(loop.address.machine)")
            }
            guard loop.clock - (read.waitsSince ?? loop.clock) <= Self.longestFillWait else {
                throw Finding("a read waits for a fill for at most 0.4 s", read.brief)
            }
            guard read.number >= connection.request.first else {
                throw Finding("a connection's next request ends its wait for a fill", read.brief)
            }
            guard !holdsLease else {
                throw Finding("a connection that holds a lease never waits", read.brief)
            }
        }
    }
}
