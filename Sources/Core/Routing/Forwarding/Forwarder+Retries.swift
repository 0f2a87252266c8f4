// Parks the requests that were refused during a routing table change, and sends them again.
//
// A refusal includes the request's text, so the forwarding node need not keep it. Retries cover two
// cases: the forwarding node's table is out of date, or the new owner must wait until the previous
// owner has stopped serving. A request that got no reply is resent only if its key is chosen.
//
// Commands on the same connection and key stay in order. A write is resent only when none of them
// is in flight, and later commands are resent only after the write is answered. If the owner has
// already executed a later read, that read becomes a miss, because it did not see the write.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Forwarder {
    /// Parks a request for a retry, or returns false if it cannot be retried.
    ///
    /// `link` leads to an owner that does not execute writes now, for which only a write with a
    /// soft answer waits. `isWhole` is false if `text` lacks the write's value.
    mutating func keepForRetry(
        _ request: PendingRequest, _ text: [UInt8], epoch: UInt64, failedOn link: Int? = nil,
        isWhole: Bool = true, notBefore: Instant = .distantPast
    ) -> Bool {
        // Refuse the retry if there is no routing table, because it would never be sent.
        guard table != nil, replies.client(of: request.connection) != nil else { return false }
        var request = request
        if request.attempts < .max { request.attempts += 1 }
        request.isUnordered = false
        request.line = PendingRequest.noLine
        // If the key has moved, make the first retry immediately. Back off after that, because the
        // nodes' routing tables may differ for a while.
        let isFirst = epoch > 0 && request.attempts == 1
        var retry = ParkedCommand(request, text, for: .owner)
        retry.due = max(notBefore, isFirst ? now : request.nextSending(at: now))
        retry.epoch = epoch
        let failed = link.flatMap { links[$0] }
        if let failed { links.activate(failed) }
        if request.waitsForOwner(faults) {
            guard isWhole, prepareWait(&retry, failedOn: failed) else { return false }
        } else if !faults.soften(&retry, isWhole: isWhole, failed, parser, at: now) {
            guard link == nil else { return false }
            retry.end = request.lastSending
        }
        if !waits.parked.hasRoom(for: retry) && retry.answer?.early != nil { retry.giveUp(at: now) }
        return now < retry.end && park(retry)
    }

    /// Removes and returns the retries that are due and would overtake nothing.
    mutating func takeDueRetries() -> [ParkedCommand] {
        let marks = waits.parked[.owner].map {
            $0.isDue(at: now, epoch: epoch) && !wouldOvertake($0.request)
        }
        return waits.parked.take(.owner, marked: marks)
    }

    /// Returns true if a retry is in time and its client still expects the reply.
    func isWanted(_ retry: ParkedCommand) -> Bool {
        let queue = replies.connections.find(retry.request.connection)
        return now < retry.end && queue?.pointee.isBehindCut(retry.request.slot) == false
    }

    /// Resends a request to its key's current owner.
    mutating func resend(_ retry: ParkedCommand) {
        guard replies.connections.find(retry.request.connection) != nil else { return }
        var request = retry.request
        let backup = request.isToBackup ? backup(ofKeyIn: retry.text) : nil
        if request.isToBackup && backup == nil { request.fallback = .none }
        guard isWanted(retry), let key = parser.key(of: retry.text),
            let link = backup.map({ findLink(to: $0.node) }) ?? findLink(toOwnerOf: key.span.bytes)
        else { return fail(retry.request, isKnown: true) }
        if now >= request.lastSending { request.postponeDeadline(from: now) }
        retry.text.withUnsafeBytes { _ = offer(request, $0, to: link) }
    }

    /// Returns true if a reply could show a value that an earlier, waiting write has replaced.
    ///
    /// The caller must then fail the request, which makes a read miss. If a write overtook requests
    /// that await a retry, this fails those requests and returns false. A soft answer has no value.
    mutating func hasOvertaken(_ request: PendingRequest, isSoft: Bool = false) -> Bool {
        func isOvertaken(_ retry: ParkedCommand) -> Bool { request.follows(retry.request) }
        // A write that got no reply may not have run, and its key is not deleted yet.
        if waits.parked.reasons[.delete], !isSoft, request.showsValue,
            waits.parked[.delete].contains(where: isOvertaken)
        {
            return true
        }
        guard waits.parked.reasons[.owner], waits.parked[.owner].contains(where: isOvertaken) else {
            return false
        }
        guard request.failure.isOfChange else { return true }
        for old in waits.parked.take(.owner, where: isOvertaken) {
            fail(old.request, isKnown: true)
        }
        return false
    }

    /// Returns the link to a key's owner, which may be this node, or nil if there is none.
    mutating func findLink(toOwnerOf key: RawSpan) -> Int? {
        guard let owner = table?.route(key, KeyHash(of: key)).owner else { return nil }
        return findLink(to: Int(owner))
    }

    /// Returns the link to the member with this index, which may be this node.
    private mutating func findLink(to member: Int) -> Int? {
        guard let table, let own = table.ownIndex, own == member else {
            return links.number(at: member)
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
