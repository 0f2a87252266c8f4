// Reads the values that held replies lack from flash.
//
//     command ─▶ reply with a gap ─▶ read ─▶ fill the gap
//                                         └▶ store the value, if its item is still there
import DataPlane
import Primitives
import Storage

extension ClusterRouter {
    /// Moves each value to flash before a command uses it, so that tests reach every such path.
    public mutating func forceFlash() {
        values.isForced = true
        reviewPrecautions()
    }

    /// The number of commands to execute at a time while large values come from flash; else nil.
    ///
    /// The values that commands find in memory are copied if they wait behind one from flash.
    public var batchLimit: Int? {
        values.largestBytes(at: now.instant).map { max(1, (1 << 20) / $0) }
    }

    /// Queues the reads for the gaps of a held reply.
    mutating func awaitValues(
        _ gaps: [ValueGap], of reply: HeldReply, _ ticket: HeldReplyTable.Ticket
    ) {
        values.add(gaps, of: reply, ticket, at: now.instant)
        fillGaps()
    }

    /// Handles values that have been read, or are lost.
    mutating func receive(_ results: [FlashResult]) {
        let now = host.now
        for result in results {
            let hash = KeyHash(of: result.read.key.span.bytes)
            host.use(hash) { $0.store.promote(result, hash: hash, at: now) }
            values.record(result)
        }
        fillGaps()
    }

    /// Passes the outcomes of a batch to its shard.
    mutating func receive(_ moves: [FlashMove]) {
        guard let key = moves.first?.read.key else { return }
        host.use(KeyHash(of: key.span.bytes)) { $0.store.finish(moves) }
    }

    /// Begins the reads that may begin, and answers with misses where the device takes too long.
    @inline(never)
    mutating func finishFlashTurn(hasRoom: Bool) {
        values.hasRoom = hasRoom
        values.step(host, responder.replies, at: now.instant)
        fillGaps()
    }

    private mutating func fillGaps() {
        while let read = values.takeFinished() {
            responder.waits.replies.fill(read.gaps, with: read.values, of: read.ticket)
            end(.flash, of: read.ticket)
        }
    }
}
