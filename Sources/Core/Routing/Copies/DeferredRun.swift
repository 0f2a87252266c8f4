// Runs the commands queued for a key once all its copies are invalidated.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Storage

extension ClusterRouter {
    /// The maximum total size of the replies to one key's queued commands.
    ///
    /// The limit is needed because each command may return a large value. Once it is exceeded, the
    /// remaining commands are not run and must be retried.
    private static let replyBytesLimit = 32 << 20

    /// Runs the commands that waited for a key's copies to be invalidated, and sends each result to
    /// the event loop that received the command.
    mutating func runQueue(_ hash: KeyHash) {
        let host = host
        let results = host.use(hash) { runQueue(hash, in: &$0) }
        for loop in Set(results.compactMap(\.loop)).sorted() {
            let mail = RouterMail.results(results.filter { $0.loop == loop })
            if loop == host.loop { handleMail(mail) } else { host.notify(.mail(mail, loop: loop)) }
        }
    }

    /// Runs a key's queued commands in order, now that its copies are invalidated.
    ///
    /// Nothing runs if another event loop has already done so, or if a holder is still awaited.
    /// Each command's deadline, the serve lease and the key's ownership are checked just before it
    /// runs. If a check fails, the command is not run and its result has no reply.
    private mutating func runQueue(_ hash: KeyHash, in shard: inout ShardInstance)
        -> [DeferredResult]
    {
        let gate = gate?.pointee
        let turn = now
        var output = ReplyBuffer(capacity: 256)
        var replyBytes = 0
        return shard.rounds.takeQueue(hash, at: turn.instant).map { command in
            var result = DeferredResult(ticket: command.ticket, command: command.bytes)
            // Read the clock again, because the loop may have stalled during this iteration.
            let isInTime = command.deadline >= host.now
            let hasRoom = replyBytes <= Self.replyBytesLimit || result.loop == nil
            guard isInTime, hasRoom,
                case .serve(let bound)? = gate?.verdict(command.key.span.bytes, hash)
            else { return result }
            let moment = Moment(turn, notBefore: bound, writtenSince: command.writtenSince)
            result.isRetrieval =
                host.run(command, in: &shard, at: moment, reply: &output).isRetrieval
            if let id = command.receipt {
                keepReceipt(id, command.key.span.bytes, hash, from: 0, of: output, in: &shard)
            }
            // A throttled reply must still reach another node before its request times out.
            let mayThrottle =
                turn.instant + (WaitReason.throttle.timeout ?? .zero) <= command.deadline
            let use: KeyUse = mayThrottle && !result.isRetrieval ? .write : .read
            // The client's event loop holds the reply, and records the fill lease.
            (result.needs, result.grant) = conclude(
                use, of: command.key.span.bytes, hash, in: &shard, reply: &output)
            replyBytes += result.needs.gaps.reduce(output.count) { $0 + $1.place.count }
            result.reply = shard.takeFlat(&output)
            return result
        }
    }

    /// Handles the result of one of this event loop's deferred commands.
    mutating func complete(_ result: DeferredResult) {
        guard let bytes = result.reply, !result.needs.isEmpty else { return deliver(result) }
        hold(HeldReply(bytes, at: 0, for: .deferred(result)), until: result.needs)
    }

    /// Answers a deferred command, or forwards it if it has not run.
    mutating func deliver(_ result: DeferredResult) {
        let reply = deferred.finish(result, &forwarder, &responder)
        reviewPrecautions()
        guard let reply, let grant = result.grant else { return }
        let host = host
        host.use(grant.hash) {
            fills.bind(grant, to: reply.connection, request: reply.request, in: &$0, responder)
        }
    }
}
