// Matches replies from other nodes to their requests, and finds the cause of a refusal.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Forwarder {
    // MARK: Frames

    /// Handles the reply to a request.
    ///
    /// A late reply is dropped, because its client has already been told that the outcome is
    /// unknown.
    ///
    /// - Parameters:
    ///   - frame: The frame header.
    ///   - payload: The frame's payload.
    ///   - link: The link on which the frame arrived.
    ///   - heardAt: A time at or after the frame's arrival.
    ///   - responder: The event loop's responder.
    /// - Returns: The request, if it is a shared fetch or its reply may involve a fill lease. The
    ///   caller must then complete it.
    /// - Throws: ``PeerFrameError/unasked`` if the frame is not a reply.
    mutating func receive(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, over link: Int,
        at heardAt: Instant, _ responder: inout Responder
    ) throws(PeerFrameError) -> PendingRequest? {
        guard frame.kind == .reply || frame.kind == .notExecuted,
            let over = links[link], let open = over.pointee.state.open
        else { throw .unasked }
        guard let request = open.pointee.takeAnswered(by: frame, heardAt: heardAt) else {
            if frame.identifier == LinkWatch.probeNumber {
                open.pointee.watch.endProbe()
            }
            return nil
        }
        if request.line == PendingRequest.owedDelete {
            if frame.kind == .reply { over.pointee.outage = nil }
            endDelivery(request.slot, as: Delivery(frame, payload), &responder)
            return nil
        }
        if request.line == PendingRequest.sharedFetch {
            guard frame.kind == .reply else { return request }
            responder.effects.append(.finished(FinishedRequest(request, .answered, at: heardAt)))
            return request
        }
        guard frame.kind == .reply else {
            handleRefusal(request, payload, frame.epoch, over, &responder)
            return nil
        }
        if request.line != PendingRequest.noLine {
            if request.isToBackup, repeatMiss(request, payload, over, &responder) { return nil }
            over.pointee.lines.release(request.line)
            if request.failure.isOfChange { over.pointee.outage = nil }
        }
        responder.effects.append(.finished(FinishedRequest(request, .answered, at: heardAt)))
        guard request.mayFill || frame.hasFillReport else {
            responder.complete(request, with: payload)
            return nil
        }
        return request
    }

    // MARK: Refused requests

    /// Recovers a refused request; the payload is the reason followed by the original request.
    @inline(never)
    private mutating func handleRefusal(
        _ request: PendingRequest, _ payload: UnsafeRawBufferPointer, _ epoch: UInt64,
        _ link: UnsafeMutablePointer<Link>, _ responder: inout Responder
    ) {
        let reason = payload.first.flatMap { ServeGate.Refusal(rawValue: $0) }
        guard reason != .unconfirmed else { return recover(lost: request, on: link, &responder) }
        let line = request.line < 0 ? [] : link.pointee.lines.take(request.line).line
        let returned = UnsafeRawBufferPointer(rebasing: payload.dropFirst())
        guard reason != .tooLarge else { return postpone(refused: request, returned, &responder) }
        if request.isToHolder {
            refusals.note(request.hash.value, by: link.pointee.member.id, at: now)
        }
        for (single, text) in split(request, returned) {
            // The text comes from the peer, so check that it still has the original key.
            let isWhole =
                single.isPart && !single.isBackedUp && !single.failure.isOfChange
                ? !text.isEmpty
                : parser.hash(ofKeyIn: text) == single.hash && single.keyBits & request.keyBits != 0
            var cause = cause(of: reason, single, over: link, responder)
            if !isWhole, cause != .overtaken { cause = .cannotWait }
            // An owner that only waits for its predecessor starts no outage for a backed-up key.
            let isOutage =
                reason != .moved && cause != .late && !(cause == .moving && single.isBackedUp)
            recover(
                single, isWhole ? text : line, from: cause,
                on: isOutage ? link.pointee.number : nil,
                epoch: reason == .moved ? epoch : 0, &responder)
        }
    }

    /// Returns each of the reads that a request has batched, or else the request, with its text.
    private func split(_ request: PendingRequest, _ text: UnsafeRawBufferPointer)
        -> [(PendingRequest, [UInt8])]
    {
        guard request.readCount > 1 else { return [(request, Array(text))] }
        var rest = text
        return (0..<Int(request.readCount)).map { number in
            let line = Array(rest.firstLine)
            rest = UnsafeRawBufferPointer(rebasing: rest[line.count...])
            return (request.single(number, parser.hash(ofKeyIn: line) ?? request.hash), line)
        }
    }

    private func cause(
        of reason: ServeGate.Refusal?, _ request: PendingRequest,
        over link: UnsafeMutablePointer<Link>, _ responder: borrowing Responder
    ) -> Recovery.Cause {
        guard let reason, reason != .overtaken, reason != .inDoubt,
            request.failure.isOfChange || !isFollowed(request, over: link, responder)
        else { return .overtaken }
        if reason == .expired, link.pointee.health.isExcused { return .late }
        // An owner that only lacks a table is not lost, and a new backup may be partial.
        let isPassing =
            reason == .moved || reason == .unsettled || reason == .behind && request.isBackedUp
        return isPassing ? .moving : .unreachable
    }

    /// Returns true if a read that is sent again could see the write of a later command.
    ///
    /// This can happen if the read went to a holder and the later command went to the owner.
    private func isFollowed(
        _ read: PendingRequest, over link: UnsafeMutablePointer<Link>,
        _ responder: borrowing Responder
    ) -> Bool {
        guard !read.isBackedUp else { return responder.isWritten(after: read) }
        return link.pointee.state.open?.pointee.hasBeside(read) == true
            || responder.waits.parked[.restart].contains {
                $0.link == link.pointee.number && $0.request.mayConflict(read)
            }
            || responder.replies.connections.find(read.connection)?.pointee.keys.isFollowed(
                read.hash) == true
    }
}
