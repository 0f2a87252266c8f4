// Runs the commands queued for a key once all its copies are invalidated.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension ShardInstance {
    /// The maximum total size of the replies to one key's queued commands.
    ///
    /// Every queued command may return the value. Commands beyond this limit are handed back to be
    /// retried.
    private static let replyBytesLimit = 32 << 20

    /// Ends a key's invalidation round and runs its queued commands in order.
    ///
    /// Nothing runs if another event loop has already ended the round or it is not complete after
    /// all. Lease, ownership and deadline are checked now, because this is when a command takes
    /// effect. A command that fails these checks is returned without a reply.
    mutating func runQueue(
        _ hash: KeyHash, _ gate: ServeGate?, at turn: ClockReading, _ host: any RouterHost
    ) -> [DeferredResult] {
        var output = ReplyBuffer(capacity: 256)
        var replyBytes = 0
        return rounds.takeQueue(hash, at: turn.instant).map { command in
            var result = DeferredResult(ticket: command.ticket, command: command.bytes)
            // Read the clock again, because the loop may have stalled during this iteration.
            let isInTime = command.deadline >= host.now
            let hasRoom = replyBytes <= Self.replyBytesLimit || result.loop == nil
            guard isInTime, hasRoom,
                case .serve(let bound)? = gate?.verdict(command.key.span.bytes, hash)
            else { return result }
            result.isRetrieval =
                host.run(command, in: &self, at: Moment(turn, notBefore: bound), reply: &output)
                .isRetrieval
            // Pass on any fill lease, so that the client's own event loop can record the winner.
            result.grant = fills.hasPendingEvents ? fills.takeGrant() : nil
            replyBytes += output.count
            result.reply = takeFlat(&output)
            return result
        }
    }
}
