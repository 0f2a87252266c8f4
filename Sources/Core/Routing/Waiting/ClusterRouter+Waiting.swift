// The pauses that the router itself begins or ends.

internal import Primitives

extension ClusterRouter {

    /// Returns true if a connection is paused for this reason.
    public func isPaused(_ connection: ConnectionNumber, for reason: WaitReason) -> Bool {
        responder.replies.connections.find(connection)?.pointee.pauses[reason] ?? false
    }

    /// Pauses a client until ``endBufferWait(of:)``.
    public mutating func awaitBuffer(for connection: inout RoutedConnection) {
        guard let queue = responder.replies.connections.find(queue(of: &connection)) else { return }
        responder.pause(queue, for: .buffer)
    }

    /// Resumes a client whose large value now has memory.
    public mutating func endBufferWait(of connection: RoutedConnection) {
        connection.queue.flatMap { responder.replies.connections.find($0) }?.pointee
            .unpause(.buffer, &responder.effects)
    }

    /// Pauses a link whose request needs a newer routing table than this node has.
    ///
    /// Later requests on the link wait too, since their tables are at least as new. If the wait
    /// times out, the peer's requests are refused until the table arrives.
    ///
    /// - Parameters:
    ///   - epoch: The epoch of the sender's routing table.
    ///   - connection: The link on which the request arrived.
    /// - Returns: True if the request must wait.
    public mutating func mustWaitForTable(
        _ epoch: UInt64, _ connection: ConnectionNumber
    ) -> Bool {
        guard let queue = responder.replies.connections.find(connection) else { return false }
        if epoch <= forwarder.epoch { queue.pointee.hasMissedTable = false }
        guard epoch > forwarder.epoch, !queue.pointee.hasMissedTable else { return false }
        responder.pause(connection, for: .table, on: epoch)
        return true
    }

    /// Ends the pauses that waited for a connection's own replies.
    @inline(__always)
    mutating func reviewPauses(of connection: ConnectionNumber) {
        guard let queue = responder.replies.connections.find(connection),
            !queue.pointee.pauses.isEmpty
        else {
            return
        }
        if queue.pointee.endPauses(&responder.effects) { fills.reads.remove(connection) }
    }

    /// Ends the waits that have timed out, so that their commands do not wait again.
    mutating func endOverdueWaits() {
        while let ticket = responder.waits.throttled.takeDue(at: now.instant) {
            end(.throttle, of: ticket)
        }
        forwarder.expireParked(&responder)
        for pause in responder.endOverduePauses() {
            if pause.reason == .flush { barrier.released.append(pause.connection) }
            guard pause.reason == .table else { continue }
            responder.replies.connections.find(pause.connection)?.pointee.hasMissedTable = true
        }
    }

    /// Pauses a client briefly, because it changes keys faster than a hand-off can send them.
    ///
    /// For a forwarded command this holds the reply instead of pausing the link, which other
    /// clients share. The simulator calls this at random, because its clients never outrun a
    /// hand-off.
    package mutating func slowDown(_ connection: ConnectionNumber, bytes: Int = 0) {
        guard responder.replies.isPeer(connection) else {
            let turn = responder.waits.throttled.nextTurn(bytes: bytes, at: now.instant)
            return responder.pause(connection, for: .handOff, on: 0, until: turn)
        }
        responder.waits.servedNeeds.add(ReplyNeeds(throttledBytes: bytes))
    }

    /// Lowers the limits that pause connections, so that a simulation's few clients reach them.
    package mutating func tightenLimits(slots: Int, linkRequests: Int) {
        responder.replies.connections.slotLimit = slots
        forwarder.links.busyRequests = linkRequests
        responder.readWindow.limitBytes = 1
        deferred.limit.count = slots
    }
}
