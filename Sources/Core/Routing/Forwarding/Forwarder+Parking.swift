// Sends or fails the commands that `Responder.park` has parked.
internal import Primitives

extension Forwarder {
    /// Sends the commands that were parked for a link, as if they had just been forwarded.
    mutating func wake(_ reason: WaitReason, on link: Int, _ responder: inout Responder) {
        for var command in responder.waits.parked.take(reason, where: { $0.link == link }) {
            // The clock may have been read again since the timer last ran.
            guard now < command.end else {
                expire(command, &responder)
                continue
            }
            if reason == .restart { command.request.postponeDeadline(from: now) }
            command.text.withUnsafeBytes { _ = offer(command.request, $0, to: link, &responder) }
        }
    }

    /// Ends the waits of the parked commands whose deadline has passed.
    ///
    /// A write that waits for a delete is left to ``LoopOutages``, which must first owe the delete.
    mutating func expireParked(_ responder: inout Responder) {
        let now = now
        for reason in WaitReason.allCases where reason != .delete {
            for late in responder.waits.parked.take(reason, where: { $0.end <= now }) {
                expire(late, &responder)
            }
        }
    }

    /// Fails a command that has waited too long, unless it waited for a link and may find an owner.
    private mutating func expire(_ command: ParkedCommand, _ responder: inout Responder) {
        guard let link = command.link else { return responder.fail(command.request, isKnown: true) }
        command.text.withUnsafeBytes {
            _ = holdOrFail(command.request, $0, failedOn: link, &responder)
        }
    }

    /// Returns true if sending a parked request could overtake a command on the same key.
    func wouldOvertake(_ request: PendingRequest, _ responder: borrowing Responder) -> Bool {
        // Most connections have no other pending command.
        guard let queue = responder.replies.connections.find(request.connection),
            queue.pointee.waitingCount > 1
        else { return false }
        return queue.pointee.deferred.contains { $0.hash == request.hash }
            || responder.waits.parked.contains {
                $0.reason == .owner ? request.follows($0.request) : $0.request.mayConflict(request)
            }
            || links.places.contains { $0?.pointee.state.open?.pointee.hasBeside(request) ?? false }
    }
}
