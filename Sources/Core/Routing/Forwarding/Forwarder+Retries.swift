// Retries requests that were refused during a routing table change.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Forwarder {
    /// Queues a request for a retry, or returns false if it cannot be retried.
    ///
    /// `link` leads to an owner that does not execute writes now, for which only a write with a
    /// soft answer waits. `isWhole` is false if `text` lacks the write's value.
    mutating func keepForRetry(
        _ request: PendingRequest, _ text: [UInt8], epoch: UInt64, failedOn link: Int? = nil,
        isWhole: Bool = true
    ) -> Bool {
        // Refuse the retry if there is no routing table, because it would never be sent.
        guard table != nil, let queue = replies.connections.find(request.connection) else {
            return false
        }
        var request = request
        if request.attempts < .max { request.attempts += 1 }
        (request.isUnordered, request.line) = (false, PendingRequest.noLine)
        // If the key has moved, make the first retry immediately. Back off after that, because the
        // nodes' routing tables may differ for a while.
        let isFirst = epoch > 0 && request.attempts == 1
        let due = isFirst ? now : request.nextSending(at: now)
        let plain = Retry(request: request, text: text, due: due, epoch: epoch)
        let failed = link.flatMap { links[$0] }
        let soft = outages.soften(plain, isWhole: isWhole, failed, parser, at: now)
        guard var retry = soft ?? (link == nil ? plain : nil), now < retry.end else { return false }
        if !retries.hasRoom(for: retry) && retry.answer?.early != nil { retry.giveUp(at: now) }
        guard retries.add(retry) else { return false }
        pause(queue)
        return true
    }

    /// Pauses a connection until it has all its replies, because later commands might use the key
    /// of one that waits.
    mutating func pause(_ queue: UnsafeMutablePointer<ReplyQueue>) {
        queue.pointee.pauseUntilAnswered()
        effects.append(.pause(queue.pointee.number, .owner))
    }

    /// Removes and returns the retries that are due.
    mutating func takeDueRetries() -> [Retry] {
        var waiting = RetryList()
        swap(&waiting, &retries)
        defer { swap(&waiting, &retries) }
        return waiting.take(at: now, epoch: epoch) { hasConflictingCommand($0) }
    }

    /// Resends a request to its key's current owner.
    mutating func resend(_ retry: Retry) {
        guard replies.connections.find(retry.request.connection) != nil else { return }
        guard retry.isWanted(at: now, replies), let key = parser.key(of: retry.text),
            let link = findLink(toOwnerOf: key.span.bytes)
        else { return fail(retry.request, isKnown: true) }
        var request = retry.request
        if now >= request.lastSending { request.postponeDeadline(from: now) }
        retry.text.withUnsafeBytes { _ = dispatch(request, $0, over: link) }
    }

    /// Returns true if another command on the same connection and key is in flight or deferred.
    private func hasConflictingCommand(_ request: PendingRequest) -> Bool {
        // Most connections have no other pending command.
        guard let queue = replies.connections.find(request.connection),
            queue.pointee.waitingCount > 1
        else { return false }
        return queue.pointee.deferred.contains { $0.hash == request.hash }
            || outages.doubtful.contains { $0.request.mayConflict(request) }
            || links.places.contains { $0?.pointee.hasBeside(request) ?? false }
    }

    /// Returns true if `request` is a read that overtook an earlier request still awaiting a retry.
    ///
    /// The caller must turn such a read into a miss. If a write overtook earlier requests, this
    /// fails those requests and returns false.
    mutating func hasOvertaken(_ request: PendingRequest) -> Bool {
        guard !retries.isEmpty, retries.holds(before: request) else { return false }
        guard request.failure.isOfChange else { return true }
        for earlier in retries.take(before: request) { fail(earlier, isKnown: true) }
        return false
    }

    /// Returns the link to a key's owner, which may be this node, or nil if there is none.
    mutating func findLink(toOwnerOf key: RawSpan) -> Int? {
        guard let table else { return nil }
        let route = table.route(key, KeyHash(of: key))
        guard let own = table.ownIndex, table.isOwn(route) else {
            return links.number(at: Int(route.owner))
        }
        if let link = links.own { return link }
        let link = links.add(to: table.topology.members[own])
        links.own = link
        effects.append(.connect(link: link))
        return link
    }
}

extension RequestParser {
    /// Returns the flags that any reply to a meta get must echo, or nil if there are none.
    func echo(of text: [UInt8]) -> [UInt8]? {
        var command = Command(verb: .version, lineCount: 0)
        guard text.starts(with: "mg ".utf8),
            case .complete = parse(text.span.bytes, from: 0, into: &command)
        else { return nil }
        return command.echo(in: text.span.bytes)
    }

    /// Returns the hash of a single-key request's key, or nil if the request cannot be parsed.
    func hash(ofKeyIn text: [UInt8]) -> KeyHash? {
        key(of: text).map { KeyHash(of: $0.span.bytes) }
    }

    /// Returns the key of a single-key request, or nil if the request cannot be parsed.
    func key(of text: [UInt8]) -> [UInt8]? {
        var command = Command(verb: .version, lineCount: 0)
        guard !text.isEmpty,
            case .complete = parse(text.span.bytes, from: 0, into: &command)
        else { return nil }
        switch command.verb {
        case .get, .gets, .gat, .gats:
            return text.withUnsafeBytes { bytes in
                guard let base = bytes.baseAddress else { return nil }
                var keys = KeyList(command)
                let key = keys.next(at: base)
                return Array(text[key.start..<key.start + key.count])
            }
        default: break
        }
        let key = Array(text[command.key])
        guard command.meta.keyIsBase64 else { return key }
        return withUnsafeTemporaryAllocation(byteCount: key.count, alignment: 1) { space in
            Base64.decode(key.span.bytes, into: space).map { Array(space[..<$0]) }
        }
    }
}
