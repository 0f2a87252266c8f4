// Runs the commands queued for a key once all its copies are invalidated.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Storage

extension ShardInstance {
    /// The maximum total size of the replies to one key's queued commands.
    ///
    /// The limit is needed because each command may return a large value. Once it is exceeded, the
    /// remaining commands are not run and must be retried.
    private static let replyBytesLimit = 32 << 20

    /// Runs a key's queued commands in order, now that its copies are invalidated.
    ///
    /// Nothing runs if another event loop has already done so, or if a holder is still awaited.
    /// Each command's deadline, the serve lease and the key's ownership are checked just before it
    /// runs. If a check fails, the command is not run and its result has no reply.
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
            let moment = Moment(turn, notBefore: bound, writtenSince: command.writtenSince)
            result.isRetrieval =
                host.run(command, in: &self, at: moment, reply: &output).isRetrieval
            // If the command won a fill lease, pass it to the client's event loop to be recorded.
            result.grant = fills.hasPendingEvents ? fills.takeGrant() : nil
            result.awaited = awaitedChange(of: hash)
            result.gap = output.gap.take()
            replyBytes += output.count + (result.gap?.place.count ?? 0)
            result.reply = takeFlat(&output)
            return result
        }
    }
}
