// Sends parked requests again, in the order of their commands.
//
// A refusal includes the request's text, so the forwarding node need not keep it. Retries cover two
// cases: the forwarding node's table is out of date, or the new owner must wait until the previous
// owner has stopped serving. A request that got no reply is resent only if its key is backed up.
//
// Commands on the same connection and key stay in order. A write is resent only when none of them
// is in flight, and later commands are resent only after the write is answered. If the owner has
// already executed a later read, that read becomes a miss, because it did not see the write.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Forwarder {
    /// Removes and returns the retries that are due and would overtake nothing.
    func takeDueRetries(_ responder: inout Responder) -> [ParkedCommand] {
        let marks = responder.waits.parked[.owner].map {
            $0.isDue(at: now, epoch: epoch) && !wouldOvertake($0.request, responder)
        }
        return responder.waits.parked.take(.owner, marked: marks)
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

    /// Resends a request to its key's current owner.
    mutating func resend(_ retry: ParkedCommand, _ responder: inout Responder) {
        var request = retry.request
        let backup = request.isToBackup ? backup(ofKeyIn: retry.text) : nil
        if request.isToBackup && backup == nil { request.fallback = .none }
        guard let key = parser.key(of: retry.text),
            let link = backup.map({ findLink(to: $0.node, &responder.effects) })
                ?? findLink(toOwnerOf: key.span.bytes, &responder.effects)
        else {
            recover(request, retry.text, from: .cannotWait, &responder)
            return
        }
        if now >= request.lastSending { request.postponeDeadline(from: now) }
        retry.text.withUnsafeBytes { _ = offer(request, $0, to: link, &responder) }
    }

    /// Returns the link to a key's owner, which may be this node, or nil if there is none.
    mutating func findLink(toOwnerOf key: RawSpan, _ effects: inout [RouterEffect]) -> Int? {
        guard let owner = table?.route(key, KeyHash(of: key)).owner else { return nil }
        return findLink(to: Int(owner), &effects)
    }

    /// Returns the link to the member with this index, which may be this node.
    mutating func findLink(to member: Int, _ effects: inout [RouterEffect]) -> Int? {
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
