// The commands that have waited for one key, when all its copies have ended.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension ShardInstance {
    /// Bytes of replies that one run may make: each command may be answered with the value, and
    /// those that would take too much at once come again.
    private static let replyBytesLimit = 32 << 20

    /// Ends an invalidation, and runs the commands that have waited for it in their order; none if
    /// another loop has done so meanwhile, or it is not over after all.
    ///
    /// Lease, ownership and deadline are judged now, as this is when a command takes effect. One
    /// that must not be run any more is given back without a reply.
    mutating func runQueue(
        _ hash: KeyHash, _ gate: ServeGate?, at turn: ClockReading, _ host: any RouterHost
    ) -> [DeferredResult] {
        var output = ReplyBuffer(capacity: 256)
        var replyBytes = 0
        return rounds.takeQueue(hash, at: turn.instant).map { command in
            var result = DeferredResult(ticket: command.ticket, command: command.bytes)
            // The loop may have stood still since its turn began.
            let isInTime = command.deadline >= host.now
            let hasRoom = replyBytes <= Self.replyBytesLimit || result.loop == nil
            guard isInTime, hasRoom,
                case .serve(let bound)? = gate?.verdict(command.key.span.bytes, hash)
            else { return result }
            result.isRetrieval =
                host.run(command, in: &self, at: Moment(turn, notBefore: bound), reply: &output)
                .isRetrieval
            // The loop of its connection knows whose lease it is.
            result.grant = fills.hasNews ? fills.takeGrant() : nil
            replyBytes += output.count
            result.reply = takeFlat(&output)
            return result
        }
    }
}
