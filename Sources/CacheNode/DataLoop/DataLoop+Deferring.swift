// Commands that must wait, either for their key's copies to be invalidated or for another client to
// fill the key.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    // MARK: Waiting for invalidation

    /// Defers a command if it must wait for the copies of its key to be invalidated.
    ///
    /// - Precondition: the shard's lock is held.
    @inline(never)
    mutating func deferIfHeld(
        _ shard: inout ShardInstance, _ entry: UnsafeMutablePointer<BatchEntry>
    ) -> Deferral {
        guard !UnsafeSwitches.active.contains(.answersBeforeRound) else { return .notHeld }
        // A retrieval has no command of its own in the batch.
        var command = Command(verb: entry.pointee.verb, lineCount: 0)
        if case .key(let local) = entry.pointee.step { command.exptime = Int64(local.exptime) }
        let mustWait = clients.router.mustWait(
            entry.pointee.command.map { batch.commands[$0] } ?? command, entry.pointee.key.bytes,
            entry.pointee.hash, in: &shard, at: Moment(now, notBefore: entry.pointee.notBefore))
        return mustWait ? enqueue(&shard, entry) : .notHeld
    }

    /// Queues a command to run after the copies of its key have been invalidated.
    private mutating func enqueue(
        _ shard: inout ShardInstance, _ entry: UnsafeMutablePointer<BatchEntry>
    ) -> Deferral {
        clients.router.enqueue(
            text(of: entry), key: entry.pointee.key.bytes, entry.pointee.hash,
            isPart: entry.pointee.isPart,
            of: clients.replyQueue(of: windows[Int(entry.pointee.window)].connection), in: &shard)
    }

    /// Defers a command if an earlier command from the same connection is waiting on the same key.
    ///
    /// - Returns: True if the command was deferred.
    @inline(never)
    mutating func deferBehind(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) -> Bool {
        switch entry.pointee.step {
        case .key, .metaKey, .command, .binary: break
        default: return false
        }
        guard let queue = connection.pointee.routed,
            clients.router.mustWait(behindEarlier: entry.pointee.hash, of: queue)
        else { return false }
        // The earlier invalidation may already have finished on another event loop. Queuing is
        // still safe, because a new invalidation completes at once if no node holds a copy.
        expectReply(to: entry, shards.withShard(Int(entry.pointee.shard)) { enqueue(&$0, entry) })
        return true
    }

    /// Returns an entry's command in the text protocol.
    func text(of entry: UnsafeMutablePointer<BatchEntry>) -> [UInt8] {
        switch entry.pointee.step {
        case .key(let key):
            var line = RetrievalText()
            line.add(
                key.key.bytes, entry.pointee.hash, entry.pointee.verb, exptime: key.exptime)
            line.end()
            return Array(line.bytes)
        case .metaKey(let local), .command(let local):
            let command = batch.commands + Int(local.command)
            let base = windows[Int(entry.pointee.window)].base
            let hasValue = command.pointee.verb.hasDataBlock
            let count =
                command.pointee.lineCount + (hasValue ? command.pointee.valueCount + 2 : 0)
            return Array(
                UnsafeRawBufferPointer(start: base + Int(local.lineStart), count: count))
        case .binary(let request):
            let composed = encodeAsText(request, Int(entry.pointee.window))
            return composed.withBytes { bytes in bytes.withUnsafeBytes { Array($0) } }
        default: preconditionFailure("\(entry.pointee.step) cannot be deferred")
        }
    }

    /// Reserves a reply slot for a deferred entry, or reports that it could not be deferred.
    @inline(never)
    mutating func expectReply(
        to entry: UnsafeMutablePointer<BatchEntry>, _ outcome: Deferral
    ) {
        let connection = windows[Int(entry.pointee.window)].connection
        let (queue, isPart) = (clients.replyQueue(of: connection), entry.pointee.isPart)
        var command = peerCommand(of: entry, isPart: isPart)
        if connection.pointee.detectedProtocol == .binary, let slot = entry.pointee.command {
            command.echo = nil
            guard case .deferred = outcome else {
                noteExecuted(entry.pointee.verb)
                guard command.failure.isOfChange else {
                    return batch.heads[slot].appendMiss(
                        key: entry.pointee.key.bytes, to: &clients.reply.bytes)
                }
                return batch.heads[slot].appendError(
                    .busy, text: "too many commands wait for this key", to: &clients.reply.bytes)
            }
            awaitResponse(to: entry, in: clients.prepareQueue(connection))
        }
        guard
            clients.router.expect(
                outcome, command, isPart: isPart, of: queue, behind: &clients.reply)
        else { return clients.cutOff(connection) }
        if isPart || outcome == .skipped {
            return skip(entry, isLast: entry.pointee.endsRetrieval)
        }
        noteExecuted(entry.pointee.verb)
    }

    // MARK: Waiting for fills

    /// Makes a meta get wait for another client to store the key; returns false if it does not
    /// wait.
    ///
    /// `start` is the offset of a buffered reply saying that another client has the fill lease, or
    /// nil if no such reply was written.
    @inline(never)
    mutating func awaitFill(
        _ command: UnsafePointer<Command>, _ text: [UInt8], lostFrom start: Int?,
        _ connection: ConnectionPointer
    ) -> Bool {
        clients.router.awaitFill(
            command.pointee, text, lostFrom: start, of: clients.replyQueue(of: connection),
            behind: &clients.reply)
    }

    /// Makes a classic `get` that missed wait for another client to store the key.
    ///
    /// This applies only to keys that match a ``FillRule``. A client that has already sent more
    /// input does not wait, because that input might store the key.
    ///
    /// - Returns: False if the miss should be reported now.
    @inline(never)
    mutating func waitAfterMiss(_ entry: UnsafeMutablePointer<BatchEntry>) -> Bool {
        let connection = windows[Int(entry.pointee.window)].connection
        let (key, hash) = (entry.pointee.key, entry.pointee.hash)
        guard !connection.pointee.isPeer, isLast(entry),
            let rule = shared.configuration.fillRules.rule(for: key)
        else { return false }
        return clients.router.awaitFill(
            entry.pointee.verb, key, hash, milliseconds: rule.waitMilliseconds,
            of: clients.replyQueue(of: connection), behind: &clients.reply)
    }

    /// Returns true if the connection has sent nothing after this entry.
    private func isLast(_ entry: UnsafeMutablePointer<BatchEntry>) -> Bool {
        let window = entry.pointee.window
        guard windows[Int(window)].parsed == windows[Int(window)].count else { return false }
        var next = entry + 1
        while next < batch.entries + batch.count {
            if next.pointee.window == window { return false }
            next += 1
        }
        return true
    }
}

extension BatchEntry {
    /// True if the entry is one key of a multi-key retrieval.
    var isPart: Bool { if case .key(let key) = step { !key.isOnly } else { false } }
}
