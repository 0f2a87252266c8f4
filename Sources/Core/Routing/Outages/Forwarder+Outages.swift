// Passes the writes that an owner has not executed or not answered on to `LoopOutages`.
internal import Primitives

extension Forwarder {
    /// Lets a request that cannot be sent wait for an owner, or else fails it and returns false.
    @inline(never) @discardableResult
    mutating func holdOrFail(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer, failedOn link: Int,
        isWhole: Bool = true, _ responder: inout Responder
    ) -> Bool {
        let isHeld =
            (request.isBackedUp || faults.answersSoftly && request.failure.mayBeSoft)
            && keepForRetry(
                request, Array(text), epoch: 0, failedOn: link, isWhole: isWhole, &responder)
        if !isHeld { responder.fail(request, isKnown: true) }
        return isHeld
    }

    /// Returns the time until which a write of a key that this loop has sent can still be executed.
    ///
    /// That is the current time if none is in flight.
    func endOfWrites(to hash: KeyHash) -> Instant {
        var end = now
        for number in links.active {
            links[number]?.pointee.state.open?.pointee.forEach {
                if $0.hash == hash && $0.line >= 0 { end = max(end, $0.deadline) }
            }
        }
        return end
    }

    /// Handles a request that was sent and will get no reply.
    mutating func lose(
        _ request: PendingRequest, on link: UnsafeMutablePointer<Link>, _ responder: inout Responder
    ) {
        guard request.line != PendingRequest.owedDelete else {
            return faults.deleteResults.append((request.slot, .failed))
        }
        if request.waitsForOwner(faults) { return lose(backedUp: request, on: link, &responder) }
        guard let write = link.pointee.doubt(request, parser),
            faults.admitsWrite(isNew: false, at: now), responder.park(write)
        else { return responder.fail(request, isKnown: false) }
    }

    /// Handles the frame that ends a write or an owed delete, or returns false if it is ordinary.
    @inline(never)
    mutating func endWrite(
        _ request: PendingRequest, _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer,
        _ link: Int, _ responder: inout Responder
    ) -> Bool {
        // A write that was only late is retried like one whose key has moved.
        let isLate = frame.kind == .notExecuted && isReturnedLate(payload, over: link)
        let isSoft = faults.answersSoftly && !request.waitsForOwner(faults) && !isLate
        switch links[link]?.pointee.endWrite(request, frame, payload, parser, isSoft: isSoft) {
        case .ordinary, nil: return false
        case .owedDelete(let result): faults.deleteResults.append((request.slot, result))
        case .refused(let text, let isWhole):
            _ = text.withUnsafeBytes {
                holdOrFail(request, $0, failedOn: link, isWhole: isWhole, &responder)
            }
        }
        return true
    }
}
