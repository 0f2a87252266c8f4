// Matches replies from other nodes to their requests, and decides whether to retry a refused one.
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
    /// - Returns: The request, if its reply may involve a fill lease. The caller must then handle
    ///   the lease and call ``Responder/complete(_:with:isSoft:)``.
    /// - Throws: ``PeerFrameError/unasked`` if the frame is not a reply.
    mutating func receive(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, over link: Int,
        at heardAt: Instant, _ responder: inout Responder
    ) throws(PeerFrameError) -> PendingRequest? {
        guard frame.kind == .reply || frame.kind == .notExecuted,
            let open = links[link]?.pointee.state.open
        else { throw .unasked }
        guard let request = open.pointee.takeAnswered(by: frame, heardAt: heardAt) else {
            if frame.identifier == LinkWatch.probeNumber {
                open.pointee.watch.endProbe()
            }
            return nil
        }
        // A late write whose client has left is not retried, so its key must be deleted.
        if frame.kind == .notExecuted,
            payload.first == ServeGate.Refusal.unconfirmed.rawValue
                || isReturnedLate(payload, over: link)
                    && responder.replies.client(of: request.connection) == nil
        {
            if let link = links[link] { lose(request, on: link, &responder) }
            return nil
        }
        if request.line != PendingRequest.noLine,
            request.isToBackup && repeatMiss(request, frame, payload, link, &responder)
                || endWrite(request, frame, payload, link, &responder)
        {
            return nil
        }
        guard frame.kind == .reply else {
            handleRefusal(request, payload, frame.epoch, link, &responder)
            return nil
        }
        responder.effects.append(.finished(FinishedRequest(request, .answered, at: heardAt)))
        guard request.mayFill else {
            responder.complete(request, with: payload)
            return nil
        }
        responder.replies.connections.find(request.connection)?.pointee.setReserved(
            request.slot, true)
        return request
    }

    // MARK: Refused requests

    /// Retries or fails a refused request; the payload is the reason followed by the original
    /// request.
    private mutating func handleRefusal(
        _ request: PendingRequest, _ payload: UnsafeRawBufferPointer, _ epoch: UInt64,
        _ link: Int, _ responder: inout Responder
    ) {
        if payload.first == ServeGate.Refusal.tooLarge.rawValue {
            let details = UnsafeRawBufferPointer(rebasing: payload.dropFirst())
            return postpone(refused: request, details, &responder)
        }
        if request.isToHolder, let holder = links[link]?.pointee.member.id {
            refusals.note(request.hash.value, by: holder, at: now)
        }
        guard request.readCount > 1 else {
            if !retry(request, payload, epoch, link, &responder) {
                responder.fail(request, isKnown: true)
            }
            return
        }
        // The request batched several reads in one frame, so split it and retry each read.
        var rest = payload.dropFirst()
        for number in 0..<Int(request.readCount) {
            let line = rest.prefix { $0 != UInt8(ascii: "\n") }
            rest = rest.dropFirst(line.count + 1)
            var text = Array(payload.prefix(1))
            text += line
            text.append(UInt8(ascii: "\n"))
            var single = request.single(number, request.hash)
            if let key = parser.key(of: Array(text.dropFirst())) {
                single = request.single(number, KeyHash(of: key.span.bytes))
                if single.keyBits & request.keyBits != 0,
                    text.withUnsafeBytes({ retry(single, $0, epoch, link, &responder) })
                {
                    continue
                }
            }
            responder.fail(single, isKnown: true)
        }
    }

    /// Queues a refused request for a retry, or returns false if it must fail.
    private mutating func retry(
        _ request: PendingRequest, _ payload: UnsafeRawBufferPointer, _ epoch: UInt64,
        _ link: Int, _ responder: inout Responder
    ) -> Bool {
        guard let reason = payload.first.flatMap({ ServeGate.Refusal(rawValue: $0) }),
            payload.count > 1, let queue = responder.replies.connections.find(request.connection)
        else { return false }
        let isPassing = reason == .moved || reason == .unsettled
        if request.waitsForOwner(faults) {
            let text = Array(payload.dropFirst())
            guard reason != .overtaken, reason != .inDoubt,
                parser.hash(ofKeyIn: text) == request.hash
            else {
                return false
            }

            // An owner that only lacks a table is not lost, and a new backup may be partial.
            let isLost = !isPassing && reason != .behind
            let epoch = reason == .moved ? epoch : 0
            let failed = isLost ? link : nil
            return request.failure.isOfChange
                ? keepForRetry(request, text, epoch: epoch, failedOn: failed, &responder)
                : repeatRead(request, text, epoch: epoch, failedOn: failed, &responder)
        }
        let isLate = isReturnedLate(payload, over: link)
        guard isPassing || isLate else { return false }
        // Do not retry a read if a later command may have overtaken it, because the read could then
        // see that command's write. This can happen if the read went to a holder and the later
        // command went to the owner.
        let isFollowed =
            links[link]?.pointee.state.open?.pointee.hasBeside(request) == true
            || responder.waits.parked[.restart].contains {
                $0.link == link && $0.request.mayConflict(request)
            }
            || queue.pointee.keys.isFollowed(request.hash)
        guard request.failure.isOfChange || !isFollowed else { return false }
        // The retry uses the command text that the peer sent back, so verify that the text still
        // has the original key.
        let text = Array(payload.dropFirst())
        guard request.isPart || parser.hash(ofKeyIn: text) == request.hash else { return false }
        return keepForRetry(
            request, text, epoch: reason == .moved ? epoch : 0, isLate: isLate, &responder)
    }
}
