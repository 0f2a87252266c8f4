// Handles replies from other nodes, and reports failures to clients.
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
    /// - Returns: The request, if its reply may involve a fill lease. The caller must then handle
    ///   the lease and call ``complete(_:with:)``.
    /// - Throws: ``PeerFrameError/unasked`` if the frame is not a reply.
    mutating func receive(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, over link: Int,
        at heardAt: Instant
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
        if frame.kind == .notExecuted, payload.first == ServeGate.Refusal.unconfirmed.rawValue {
            if let link = links[link] { lose(request, on: link) }
            return nil
        }
        if request.line != PendingRequest.noLine,
            request.isToBackup && repeatMiss(request, frame, payload, link)
                || endWrite(request, frame, payload, link)
        {
            return nil
        }
        guard frame.kind == .reply else {
            handleRefusal(request, payload, frame.epoch, link)
            return nil
        }
        effects.append(.finished(FinishedRequest(request, .answered, at: heardAt)))
        guard request.mayFill else {
            complete(request, with: payload)
            return nil
        }
        replies.connections.find(request.connection)?.pointee.setReserved(request.slot, true)
        return request
    }

    /// Delivers the reply to a request to its client.
    mutating func complete(
        _ request: PendingRequest, with payload: UnsafeRawBufferPointer, isSoft: Bool = false
    ) {
        guard let queue = replies.connections.find(request.connection) else { return }
        replies.markDirty(queue)
        guard !hasOvertaken(request, isSoft: isSoft) else {
            return answerFailure(request, isKnown: !request.failure.isOfChange)
        }
        // If an owner answers its share of a multi-key read with an error, treat its keys as
        // misses.
        var bytes = request.isPart ? PeerReply(payload).hits : payload
        if request.failure == .silent { bytes = UnsafeRawBufferPointer(start: nil, count: 0) }
        if request.verb.mayReturnValue {
            queue.pointee.fit(bytes.count, request.readKeys)
            reads.recordReplies(bytes.count, count: request.readKeys)
        }
        guard request.part == PendingRequest.noPart else {
            return queue.pointee.complete(request.slot, part: Int(request.part), with: bytes)
        }
        if bytes.count >= SendBuffer.largeBytes, queue.pointee.isNextToSend(request.slot),
            let count = replies.sendAtOnce?(bytes, queue.pointee.client)
        {
            bytes = UnsafeRawBufferPointer(rebasing: bytes[count...])
        }
        queue.pointee.complete(request.slot, with: bytes, count: Int(request.readCount))
    }

    // MARK: Failures

    /// Fails a request; `isKnown` is true if it is known not to have been executed.
    mutating func fail(_ request: PendingRequest, isKnown: Bool) {
        effects.append(
            .finished(FinishedRequest(request, isKnown ? .refused : .silent, at: now)))
        answerFailure(request, isKnown: isKnown)
    }

    mutating func answerFailure(_ request: PendingRequest, isKnown: Bool) {
        guard let queue = replies.connections.find(request.connection) else { return }
        replies.markDirty(queue)
        if request.failure == .close { replies.cut(queue, behind: request.slot) }
        guard request.part == PendingRequest.noPart else {
            let none = UnsafeRawBufferPointer(start: nil, count: 0)
            return queue.pointee.complete(request.slot, part: Int(request.part), with: none)
        }
        let echo = queue.pointee[echoOf: request.slot]
        // A miss would tell the client that a chosen key has no item.
        let isMiss = request.failure.isMiss && !request.isPart
        let failure = request.isChosen && isMiss ? .error : request.failure
        let text = failure.reply(isKnown: isKnown && !request.isRepeat, repeating: echo)
        for slot in request.slot..<request.slot + Int(request.readCount) {
            text.withUnsafeBytes { queue.pointee.complete(slot, with: $0) }
        }
    }

    // MARK: Refused requests

    /// Retries or fails a refused request; the payload is the reason followed by the original
    /// request.
    private mutating func handleRefusal(
        _ request: PendingRequest, _ payload: UnsafeRawBufferPointer, _ epoch: UInt64,
        _ link: Int
    ) {
        if request.isToHolder, let holder = links[link]?.pointee.member.id {
            refusals.note(request.hash.value, by: holder, at: now)
        }
        guard request.readCount > 1 else {
            if !retry(request, payload, epoch, link) {
                fail(request, isKnown: true)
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
                    text.withUnsafeBytes({ retry(single, $0, epoch, link) })
                {
                    continue
                }
            }
            fail(single, isKnown: true)
        }
    }

    /// Queues a refused request for a retry, or returns false if it must fail.
    private mutating func retry(
        _ request: PendingRequest, _ payload: UnsafeRawBufferPointer, _ epoch: UInt64,
        _ link: Int
    ) -> Bool {
        guard let reason = payload.first.flatMap({ ServeGate.Refusal(rawValue: $0) }),
            payload.count > 1, let queue = replies.connections.find(request.connection)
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
                ? keepForRetry(request, text, epoch: epoch, failedOn: failed)
                : repeatRead(request, text, epoch: epoch, failedOn: failed)
        }
        guard isPassing else { return false }
        // Do not retry a read if a later command may have overtaken it, because the read could then
        // see that command's write. This can happen if the read went to a holder and the later
        // command went to the owner.
        let isFollowed =
            links[link]?.pointee.state.open?.pointee.hasBeside(request) == true
            || waits.parked[.restart].contains {
                $0.link == link && $0.request.mayConflict(request)
            }
            || queue.pointee.keys.isFollowed(request.hash)
        guard request.failure.isOfChange || !isFollowed else { return false }
        // The retry uses the command text that the peer sent back, so verify that the text still
        // has the original key.
        let text = Array(payload.dropFirst())
        guard request.isPart || parser.hash(ofKeyIn: text) == request.hash else { return false }
        return keepForRetry(request, text, epoch: reason == .moved ? epoch : 0)
    }
}
