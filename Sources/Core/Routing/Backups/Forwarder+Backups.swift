// Forwards commands on backed-up keys, which get no invented answers:
//
// 1. A command that no node has executed waits for an owner for up to 5 s, and then gets an error.
// 2. A read goes to the backup node while the owner is lost, silent or without a lease.
// 3. A request that got no reply is repeated; `Forwarder+Repeats` has the rules for writes.
// 4. A deletion has no early answer anyway, so it keeps its owed delete (`LoopOutages`). If it was
//    sent, that delete is its repetition.
import MemcacheProtocol
import Placement
import Primitives

extension PendingRequest {
    /// True if the request waits for an owner, and gets neither a soft answer nor an owed delete.
    func waitsForOwner(_ faults: borrowing FaultState) -> Bool {
        isBackedUp
            && !(faults.answersSoftly && !isRepeat && (verb == .delete || verb == .metaDelete))
    }
}

extension Forwarder {
    /// Decides when and where a request on a backed-up key is sent again; false if it must fail.
    ///
    /// `failed` is the link over which the request was not executed, if it came as far as that.
    mutating func prepareWait(
        _ retry: inout ParkedCommand, failedOn failed: UnsafeMutablePointer<Link>?
    )
        -> Bool
    {
        let wasToBackup = retry.request.isToBackup
        let isNew = retry.request.attempts <= 2
        if wasToBackup { retry.request.fallback = .none }
        guard faults.admitsWaiting(isNew: isNew, at: now) else { return false }
        guard !retry.request.failure.isOfChange else {
            faults.hasSlowReplies = true
            return failed?.pointee.outage.admitsWrite(isNew: isNew, at: now) != false
        }
        if let failed, !wasToBackup, let place = backup(ofKeyIn: retry.text),
            table?.topology.members[place.owner].id == failed.pointee.member.id
        {
            retry.request.fallback = .backupNode
            retry.due = now
        }
        return true
    }

    /// Returns the owner of a single-key request's key, and the member that answers in its place.
    func backup(ofKeyIn text: [UInt8]) -> (owner: Int, node: Int)? {
        guard let table, let key = parser.key(of: text),
            let place = table.backup(of: key.span.bytes, KeyHash(of: key.span.bytes)),
            let owner = place.sender,
            let node = place.reader.flatMap({ table.topology.memberIndex(of: $0.node) })
        else { return nil }
        return (owner, node)
    }

    /// Parks a read that was refused or not answered, or returns false if it must fail.
    ///
    /// It must fail if its client has written the key since, because it could see that write.
    mutating func repeatRead(
        _ read: PendingRequest, _ text: [UInt8], epoch: UInt64 = 0, failedOn link: Int?,
        _ responder: inout Responder
    ) -> Bool {
        assert(!read.failure.isOfChange, "a write that may have run is repeated")
        return responder.replies.connections.find(read.connection)?.pointee.keys.isWritten(
            read.hash, after: read.slot) == false
            && keepForRetry(read, text, epoch: epoch, failedOn: link, &responder)
    }

    /// Repeats a read that has missed at the backup node, or returns false if that miss counts.
    ///
    /// The backup node may have evicted the item or, in a table without roles, not have it yet.
    /// So an owner that is responding gets 400 ms to serve.
    @inline(never)
    mutating func repeatMiss(
        _ read: PendingRequest, _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, _ link: Int,
        _ responder: inout Responder
    ) -> Bool {
        guard frame.kind == .reply,
            payload.isEmpty || payload.starts(with: "EN".utf8),
            now < read.beganAt + Outage.writeWait,
            let line = links[link]?.pointee.lines[read.line], let key = parser.key(of: line),
            let owner = findLink(toOwnerOf: key.span.bytes, &responder.effects),
            links[owner]?.pointee.takesRequests == true,
            repeatRead(read, line, failedOn: nil, &responder)
        else { return false }
        links[link]?.pointee.lines.release(read.line)
        return true
    }

    /// Handles a request on a backed-up key that was sent and will get no reply.
    mutating func lose(
        backedUp request: PendingRequest, on link: UnsafeMutablePointer<Link>,
        _ responder: inout Responder
    ) {
        guard request.line >= 0 else { return responder.fail(request, isKnown: false) }
        let (text, sending) = link.pointee.lines.take(request.line)
        let isRepeated =
            request.failure.isOfChange
            ? repeatWrite(request, text, sending, failedOn: link.pointee.number, &responder)
            : repeatRead(request, text, failedOn: link.pointee.number, &responder)
        if !isRepeated { responder.fail(request, isKnown: false) }
    }
}
