// Fills the reply slot of a forwarded request with its reply, or with its failure.
internal import MemcacheProtocol
internal import Primitives

extension Responder {
    // MARK: Replies

    /// Delivers the reply to a request to its client.
    mutating func complete(
        _ request: PendingRequest, with payload: UnsafeRawBufferPointer, isSoft: Bool = false
    ) {
        guard let queue = replies.connections.find(request.connection) else { return }
        replies.markDirty(queue)
        guard !withholdIfOvertaking(request, isSoft: isSoft) else { return }
        // If an owner answers its share of a multi-key read with an error, treat its keys as
        // misses.
        var bytes = request.isPart ? PeerReply(payload).hits : payload
        if request.failure == .silent { bytes = UnsafeRawBufferPointer(start: nil, count: 0) }
        tally.count(request, PeerReply(bytes))
        if request.verb.mayReturnValue {
            queue.pointee.fit(bytes.count, request.readKeys)
            readWindow.recordReplies(bytes.count, count: request.readKeys)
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

    /// Withholds a reply that could show a value that an earlier, waiting write has replaced.
    ///
    /// A read then misses, and the result is true. If a write overtook requests that await a retry,
    /// this gives those up and returns false. A soft answer has no value.
    @inline(__always)
    mutating func withholdIfOvertaking(_ request: PendingRequest, isSoft: Bool = false) -> Bool {
        guard !waits.parked.reasons.isEmpty, hasOvertaken(request, isSoft: isSoft) else {
            return false
        }
        answerFailure(request, isKnown: !request.failure.isOfChange)
        return true
    }

    private mutating func hasOvertaken(_ request: PendingRequest, isSoft: Bool) -> Bool {
        func isOvertaken(_ retry: ParkedCommand) -> Bool { request.follows(retry.request) }
        // A write that got no reply may not have run, and its key is not deleted yet.
        if !isSoft, request.usesValue, waits.parked[.lateAnswer].contains(where: isOvertaken) {
            return true
        }
        guard waits.parked[.owner].contains(where: isOvertaken) else { return false }
        guard request.failure.isOfChange else { return true }
        waits.parked.giveUp(.overtaken, where: isOvertaken)
        return false
    }

    // MARK: Failures

    /// Gives a request its ``ForwardFailure``.
    ///
    /// `isKnown` is true if it is known not to have been executed, and `isWithheld` if that is
    /// because this node has no lease.
    mutating func answerFailure(_ request: PendingRequest, isKnown: Bool, isWithheld: Bool = false)
    {
        guard let queue = replies.connections.find(request.connection) else { return }
        replies.markDirty(queue)
        tally.count(request)
        // One key of several has no error, and leaving it out would say that it has no item.
        if request.failure == .close || request.isBackedUp && request.isPart {
            replies.cutWhenIdle(queue, behind: request.slot)
        }
        guard request.part == PendingRequest.noPart else {
            let none = UnsafeRawBufferPointer(start: nil, count: 0)
            return queue.pointee.complete(request.slot, part: Int(request.part), with: none)
        }
        let echo = queue.pointee[echoOf: request.slot]
        // A miss would tell the client that a backed-up key has no item.
        let isMiss = request.failure.isMiss && !request.isPart
        let failure = request.isBackedUp && isMiss ? .error : request.failure
        let text = failure.reply(
            isKnown: isKnown && !request.isRepeat, isWithheld: isWithheld, repeating: echo)
        for slot in request.slot..<request.slot + Int(request.readCount) {
            text.withUnsafeBytes { queue.pointee.complete(slot, with: $0) }
        }
    }
}
