// Holds the replies that lack a value from flash, and releases them when it has been read.
//
//     command ─▶ reply with a gap ─▶ read ─▶ fill the gap ─▶ backup node, if awaited ─▶ client
//                                         └▶ store the value, if its item is still there
public import DataPlane
import Primitives
import Storage

extension ClusterRouter {
    /// Moves each value to flash before a command uses it, so that tests reach every such path.
    public mutating func forceFlash() {
        values.isForced = true
        reviewCare()
    }

    /// The number of commands to execute at a time while large values come from flash; else nil.
    ///
    /// The values that commands find in memory are copied if they wait behind one from flash.
    public var batchLimit: Int? {
        now.instant < values.largest.until ? max(1, (1 << 20) / values.largest.bytes) : nil
    }

    /// Takes the gap of the command that has just run; a peer's request is held when it ends.
    @usableFromInline @inline(never)
    mutating func awaitValue(
        _ result: CommandResult, _ connection: RoutedConnection, _ reply: inout ReplyBuffer
    ) -> Execution {
        guard let gap = reply.gap.take() else { return .done(result) }
        values.current.append(gap)
        let recent = now.instant < values.largest.until ? values.largest.bytes : 0
        if gap.place.count > max(AwaitedValues.smallBytes, recent / 2) {
            values.largest = (gap.place.count, now.instant + .seconds(10))
        }
        if connection.isPeer { return .done(result) }
        return .held(result, replyStart: gap.reply.lowerBound - reply.splicedCount)
    }

    /// True if the reply of the current command, or of a peer's request, must be held.
    var mustHold: Bool { !values.current.isEmpty || isCareful && !backups.held.current.isEmpty }

    /// Forgets what the current reply would wait for, because it is not sent.
    mutating func forgetAwaited() {
        values.current.removeAll()
        backups.held.current.removeAll()
    }

    /// Holds the current reply, which began at offset `base`, for its values and its backup.
    mutating func hold(_ reply: HeldReplies.Reply, base: Int) {
        guard !values.current.isEmpty else { return backups.held.add(reply, at: now.instant) }
        let changes = backups.held.current
        backups.held.current.removeAll()
        values.add((reply, changes), base: base)
        passFilled()
    }

    /// Holds the reply of a command that has waited for copies, and then found a value on flash.
    mutating func hold(_ result: DeferredResult, for gap: ValueGap) {
        // A peer's request may have gaps too.
        var (result, others) = (result, values.current)
        (result.gap, values.current) = (nil, [gap])
        values.add((.deferred(result), []), base: 0)
        swap(&values.current, &others)
        passFilled()
    }

    /// Handles values that have been read, or are lost.
    mutating func take(_ results: [FlashResult]) {
        let now = host.now
        for result in results {
            let hash = KeyHash(of: result.read.key.span.bytes)
            host.use(hash) { $0.store.promote(result, hash: hash, at: now) }
            if result.read.ticket == nil && hasBackups { backups.wake() }
            values.take(result)
        }
        passFilled()
    }

    /// Begins the reads that may begin, and answers with misses where the device takes too long.
    @inline(never)
    mutating func finishFlashTurn(hasRoom: Bool) {
        values.hasRoom = hasRoom
        values.step(host, forwarder.replies, at: now.instant)
        passFilled()
    }

    private mutating func passFilled() {
        while let (reply, changes) = values.filled.popFirst() {
            if case .deferred(let result) = reply {
                complete(result)
            } else if changes.isEmpty {
                release(reply, isConfirmed: true)
            } else {
                hold(reply, until: changes)
            }
        }
        // The slice would keep the released replies' bytes.
        values.filled = []
    }
}
