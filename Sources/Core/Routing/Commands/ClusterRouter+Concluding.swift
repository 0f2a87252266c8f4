// The one exit of a command that has run on a shard, whether it came in a buffer, as an upload,
// with too large a value, or has waited for copies. The shard's lock is still held.
//
// `ClusterRouter.run` skips the exit if it has nothing to do, so a new step needs a condition
// there too.
public import DataPlane
internal import MemcacheProtocol
internal import Primitives
internal import Storage

/// The way in which a command has used its key.
enum KeyUse {
    /// A read has found nothing. That is always allowed, so its reply reveals nothing.
    case miss
    /// The reply shows the key's state.
    case read
    /// The command may have changed the key, and its client may be throttled for that.
    case write

    init(_ command: KeyedCommand, _ result: CommandResult) {
        let parsed = command.parsed
        if parsed.mayChangeItem {
            self = parsed.verb == .metaGet || command.isPart ? .read : .write
        } else {
            self = result.outcome == .miss ? .miss : .read
        }
    }
}

extension ClusterRouter {
    /// Takes the steps that follow every command.
    ///
    /// - Returns: The needs of the command's reply, and the fill lease that it has won, if any.
    mutating func conclude(
        _ use: KeyUse, of key: RawSpan, _ hash: KeyHash, in shard: inout ShardInstance,
        reply: inout ReplyBuffer
    ) -> (needs: ReplyNeeds, grant: FillLeases.Grant?) {
        var grant: FillLeases.Grant?
        if shard.fills.hasPendingEvents {
            activate()
            // A read that was deferred has waited enough, so its advice is dropped.
            grant = fills.takeEvents(of: &shard, &forwarder).grant
        }
        var needs = ReplyNeeds()
        if let gap = reply.gap.take() { needs.gaps = [gap] }
        if use == .read { shard.confirmIfInDoubt(key, hash) }
        if use != .miss, let change = shard.awaitedChange(of: hash) { needs.changes = [change] }
        if use == .write, shard.isFallingBehind(key, hash) {
            // The hand-off sends the whole item again, however little the command has changed.
            let item = shard.store.find(key, hash: hash, at: now.instant, notBefore: .lowest)
            needs.throttledBytes = item.map { shard.store.valueCount(of: $0) } ?? 0
        }
        return (needs, grant)
    }

    /// Concludes a command that has run for one of this event loop's connections.
    ///
    /// - Returns: The needs of a client's reply, or nil if it may leave. Another node's request
    ///   collects the needs of its commands, and is held when it ends.
    mutating func conclude(
        _ use: KeyUse, of key: RawSpan, _ hash: KeyHash, for connection: inout RoutedConnection,
        in shard: inout ShardInstance, reply: inout ReplyBuffer
    ) -> ReplyNeeds? {
        var (needs, grant) = conclude(use, of: key, hash, in: &shard, reply: &reply)
        if let grant = grant.take() {
            let number = queue(of: &connection)
            let request = request(of: number)?.identifier
            if request != nil { served?.hasWonFill = true }
            fills.bind(grant, to: number, request: request, in: &shard, responder)
        }
        if let bytes = needs.throttledBytes.take() {
            slowDown(queue(of: &connection), bytes: bytes)
        }
        guard !needs.isEmpty else { return nil }
        guard connection.isPeer else { return needs }
        responder.waits.servedNeeds.add(needs)
        return nil
    }

    /// Concludes a command whose reply begins at `start`, and returns its state.
    @usableFromInline @inline(never)
    mutating func conclude(
        _ command: KeyedCommand, _ result: CommandResult, from start: Int,
        for connection: inout RoutedConnection, in shard: inout ShardInstance,
        reply: inout ReplyBuffer
    ) -> Execution {
        // A miss has no needs, and reveals nothing that a receipt would have to repeat.
        if result.outcome == .miss, shard.fills.hasPendingEvents,
            let advice = shard.fills.takeAdvice()
        {
            if shard.fills.hasPendingEvents { fills.endings.collect(from: &shard) }
            let wait = follow(advice, about: command.key, of: &connection, in: &shard)
            return wait.map { .awaitsFill(result, replyStart: start, $0) } ?? .done(result)
        }
        let awaitsFill = result.fill == .lost && command.waitsForFill && !reply.hasGap
        if let id = receiptID(of: command, connection) {
            keepReceipt(id, command.key.bytes, command.hash, from: start, of: reply, in: &shard)
        }
        let needs = conclude(
            KeyUse(command, result), of: command.key.bytes, command.hash, for: &connection,
            in: &shard, reply: &reply)
        // A read that waits for a fill runs again, so this reply is not the one that leaves.
        if awaitsFill { return .awaitsFill(result, replyStart: start, nil) }
        return needs.map { .held(result, replyStart: start, $0) } ?? .done(result)
    }
}
