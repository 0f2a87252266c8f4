// Commands that cannot be executed immediately, because they are forwarded or must wait on this
// node.
//
// Several methods here reserve a slot in a connection's reply queue. Their `reply` parameter holds
// the replies to the connection's earlier commands, which are queued first to preserve the order.
internal import Coherence
public import DataPlane
internal import MemcacheProtocol
internal import Placement
public import Primitives

extension ClusterRouter {
    /// The maximum number of keys from one command line that are batched for other nodes at a time.
    @inlinable
    public static var gatheredLimit: Int { 64 }

    // MARK: Forwarding

    /// Forwards a command to the member that its route names.
    @inline(__always)
    mutating func forward(
        _ command: borrowing PeerCommand, _ text: UnsafeRawBufferPointer, to member: Int,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        if command.failure.isOfChange {
            copies.near?.prepare(command, to: member, forwarder, responder.shared.crowds)
            fills.held.remove(command.hash, of: connection)
        }
        if reply.count > 0 {
            responder.replies.append(&reply, to: connection, host)
        } else if command.failure == .end, !command.isBackedUp, !fills.waits.hasRules,
            forwarder.join(
                text, command.hash, to: member, isToHolder: command.isToHolder, of: connection,
                &responder)
        {
            return
        }
        forwarder.submit(command, text, to: member, of: connection, &responder)
    }

    /// Adds a key of a multi-key read to the batch that will be sent to the key's owner.
    mutating func gather(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ verb: Verb, exptime: Int32,
        isBackedUp: Bool, caller: Caller,
        for member: Int, of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        let isOrdered =
            responder.replies.connections.find(connection)?.pointee.keys.isOrdered(hash) == true
        let isAlone = isBackedUp || isOrdered || caller != line.caller
        if line.mustSend(before: member, isAlone: isAlone, of: connection) {
            sendGathered(behind: &reply)
        }
        guard let queue = responder.replies.connections.find(connection) else { return }
        line.add(key, hash, verb, exptime: exptime, for: member, queue, at: reply.count)
        isGathering = true
        line.isBackedUp = isBackedUp
        line.isOrdered = isOrdered
        line.caller = caller
    }

    /// Sends the batched keys to their owners; the hits are later merged in the order of the keys.
    public mutating func sendGathered(behind reply: inout ReplyBuffer) {
        isGathering = false
        line.send(behind: &reply, &forwarder, &responder, host)
    }

    // MARK: Copies

    /// Invalidates a copy at its owner's request, and returns the acknowledgement.
    func invalidate(_ request: CoherenceMessage.Invalidation, of owner: NodeID)
        -> CoherenceMessage.Body?
    {
        copies.invalidate(request, of: owner, responder.shared.crowds, at: now.instant)
    }

    /// Invalidates all copies of keys that are no longer hot.
    public mutating func coolDown(_ hashes: [KeyHash]) {
        for hash in hashes { deferred.recall(hash) }
    }
}
