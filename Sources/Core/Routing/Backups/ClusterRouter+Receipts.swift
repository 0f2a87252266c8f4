// The owner's side of a forwarded write of a backed-up key; `Forwarder+Repeats` has the sender's.
//
// 1. The write leaves a receipt, which reaches the backup nodes together with the key's state.
// 2. A repeated write gets the reply in its receipt, or else runs.
// 3. It is refused if this process has not held the key, as its owner or as a backup node, ever
//    since the first attempt. Its item could then show the write without the receipt.
import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives

extension ClusterRouter {
    /// Returns the ID of the receipt that a command leaves; nil if it leaves none.
    func receiptID(of command: KeyedCommand, _ connection: RoutedConnection) -> UInt64? {
        guard connection.isPeer, let served, !served.isUnordered, !command.isPart,
            command.parsed.mayChangeItem, isBackedUp(command.key)
        else { return nil }
        return backups.servedRepeat?.id
            ?? RepeatedWrite.id(
                from: served.sender, request: served.identifier, deadline: served.deadline,
                command.hash)
    }

    /// Keeps the receipt of a command whose reply begins at `start`.
    func keepReceipt(
        _ id: UInt64, _ key: RawSpan, _ hash: KeyHash, from start: Int,
        of reply: borrowing ReplyBuffer, in shard: inout ShardInstance
    ) {
        let text = UnsafeRawBufferPointer(rebasing: reply.bytes.unsafeBytes[start...])
        let isWhole = !reply.hasGap && reply.splices.last?.offset ?? 0 <= start
        shard.keepReceipt(id, reply: isWhole ? text : nil, key, hash, at: now.instant)
    }

    /// Answers or refuses a repeated write, or returns nil if it has to run.
    @inline(never)
    mutating func answer(
        repeated write: RepeatedWrite, _ command: KeyedCommand,
        of connection: inout RoutedConnection, in shard: inout ShardInstance,
        reply: inout ReplyBuffer
    ) -> Execution? {
        let since = backups.plan?.table.backup(of: command.key.bytes, command.hash)?.ownerSince
        // Another loop may have installed a newer table, and dropped the shard's receipts.
        let hasAll = max(since ?? .max, shard.backups.receipts.since) <= write.epoch
        switch hasAll ? shard.backups.receipts.find(write.id, at: now.instant) : .unknown {
        case .notExecuted: return nil
        // The fill lease in the reply to a meta get has ended with the first attempt's link.
        case .executed(let text) where command.parsed.verb != .metaGet && !command.isRetrieval:
            reply.bytes.append(text.span.bytes)
            _ = conclude(
                .read, of: command.key.bytes, command.hash, for: &connection, in: &shard,
                reply: &reply)
        case .executed, .unknown: served?.refusal = .inDoubt
        }
        return .skipped
    }
}

extension KeyedCommand {
    fileprivate var isRetrieval: Bool { if case .retrieval = form { true } else { false } }
}
