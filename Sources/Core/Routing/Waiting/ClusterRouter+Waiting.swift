// The pauses that the router itself begins or ends.

internal import Primitives

extension ClusterRouter {

    /// Returns true if a connection is paused for this reason.
    public func isPaused(_ connection: ConnectionNumber, for reason: WaitReason) -> Bool {
        replies.connections.find(connection)?.pointee.pauses[reason] ?? false
    }

    /// Pauses a client until ``endBufferWait(of:)``.
    public mutating func awaitBuffer(for connection: inout RoutedConnection) {
        guard let queue = replies.connections.find(queue(of: &connection)) else { return }
        forwarder.pause(queue, for: .buffer)
    }

    /// Resumes a client whose large value now has memory.
    public mutating func endBufferWait(of connection: RoutedConnection) {
        connection.queue.flatMap { replies.connections.find($0) }?.pointee
            .unpause(.buffer, &forwarder.effects)
    }

    /// Ends the pauses that waited for a connection's own replies.
    @inline(__always)
    mutating func reviewPauses(of connection: ConnectionNumber) {
        guard let queue = replies.connections.find(connection), !queue.pointee.pauses.isEmpty else {
            return
        }
        if queue.pointee.endPauses(&forwarder.effects) { fills.reads.forget(connection) }
    }

    /// Ends the waits that have timed out, so that their commands do not wait again.
    mutating func endOverdueWaits() {
        while let ticket = forwarder.waits.throttled.takeDue(at: now.instant) {
            end(.throttle, of: ticket)
        }
        for pause in forwarder.endOverdueWaits() {
            if pause.reason == .flush { barrier.released.append(pause.connection) }
            guard pause.reason == .table else { continue }
            replies.connections.find(pause.connection)?.pointee.hasMissedTable = true
        }
    }

    /// Pauses a client briefly, because it changes keys faster than a hand-off can send them.
    ///
    /// For a forwarded command this holds the reply instead of pausing the link, which other
    /// clients share. The simulator calls this at random, because its clients never outrun a
    /// hand-off.
    package mutating func slowDown(_ connection: ConnectionNumber, bytes: Int = 0) {
        guard replies.isPeer(connection) else {
            let turn = forwarder.waits.throttled.nextTurn(bytes: bytes, at: now.instant)
            return forwarder.pause(connection, for: .handOff, on: 0, until: turn)
        }
        forwarder.waits.servedNeeds.add(ReplyNeeds(throttledBytes: bytes))
    }

    /// Lowers the limits that pause connections, so that a simulation's few clients reach them.
    package mutating func tightenLimits(slots: Int, linkRequests: Int) {
        replies.connections.slotLimit = slots
        forwarder.links.busyRequests = linkRequests
        forwarder.reads.limitBytes = 1
    }
}
