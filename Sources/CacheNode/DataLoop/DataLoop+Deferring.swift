// Commands that can't be executed now: copies of their key have to end first, or another client
// fetches the value.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    // MARK: Copies elsewhere

    /// Queues an entry behind the invalidation of its key if it must not be executed now.
    ///
    /// - Precondition: the shard's lock is held.
    @inline(never)
    mutating func deferIfHeld(
        _ shard: inout ShardInstance, _ entry: UnsafeMutablePointer<BatchEntry>
    ) -> DeferredCommands.Outcome {
        let (key, hash) = (entry.pointee.key, entry.pointee.hash)
        let moment = Moment(now, notBefore: entry.pointee.notBefore)
        let mustWait: Bool
        if let command = entry.pointee.command {
            mustWait = traffic.mustWait(batch.commands[command], key, hash, in: &shard, at: moment)
        } else {
            // A retrieval has no command of its own in the batch.
            var retrieval = Command(verb: entry.pointee.verb, lineCount: 0)
            if case .key(let local) = entry.pointee.step {
                retrieval.exptime = Int64(local.exptime)
            }
            mustWait = traffic.mustWait(retrieval, key, hash, in: &shard, at: moment)
        }
        return mustWait ? enqueue(&shard, entry) : .notHeld
    }

    /// Queues an entry behind the invalidation of its key.
    private mutating func enqueue(
        _ shard: inout ShardInstance, _ entry: UnsafeMutablePointer<BatchEntry>
    ) -> DeferredCommands.Outcome {
        let connection = windows[Int(entry.pointee.window)].connection
        let source = traffic.source(
            isPart: entry.pointee.isPart, ofNode: connection.pointee.isPeer)
        if let objection = traffic.coherence.deferred.objection(to: source) { return objection }
        return traffic.coherence.deferred.enqueue(
            text(of: entry), key: entry.pointee.key.bytes, entry.pointee.hash, from: source,
            in: &shard, at: shared.clock.now)
    }

    /// Queues an entry behind an earlier one of its connection on the same key; false where there
    /// is none.
    @inline(never)
    mutating func deferBehind(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) -> Bool {
        switch entry.pointee.step {
        case .key, .metaKey, .command, .binary: break
        default: return false
        }
        let isUnordered = connection.pointee.isPeer && traffic.served?.isUnordered == true
        guard let queue = connection.pointee.routed,
            clients.router.mustDefer(entry.pointee.hash, of: queue, isUnordered: isUnordered)
        else { return false }
        var outcome = DeferredCommands.Outcome.notHeld
        shards.withShard(Int(entry.pointee.shard)) { shard in
            // The copies may have ended, and the result be on its way from another loop: without
            // holders an invalidation is over at once.
            outcome = enqueue(&shard, entry)
        }
        expectReply(to: entry, outcome)
        return true
    }

    /// Goes on behind a key of a line of several, whose reply comes later or not at all.
    private mutating func skip(_ entry: UnsafeMutablePointer<BatchEntry>) {
        guard entry.pointee.endsRetrieval else { return }
        endRetrieval()
        noteExecuted(entry.pointee.verb)
    }

    /// The command of an entry as a client sends it.
    private func text(of entry: UnsafeMutablePointer<BatchEntry>) -> [UInt8] {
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
            let composed = compose(request, Int(entry.pointee.window))
            return composed.withBytes { bytes in bytes.withUnsafeBytes { Array($0) } }
        default: preconditionFailure("\(entry.pointee.step) waits for no copies")
        }
    }

    /// Keeps a place for the reply of an entry that was queued, or refuses it.
    @inline(never)
    mutating func expectReply(
        to entry: UnsafeMutablePointer<BatchEntry>, _ outcome: DeferredCommands.Outcome
    ) {
        traffic.sendInvalidations()
        let connection = windows[Int(entry.pointee.window)].connection
        let isPart = entry.pointee.isPart
        let failure: ForwardFailure
        if let command = entry.pointee.command {
            failure = ForwardFailure(batch.commands[command])
        } else {
            let changes = entry.pointee.verb == .gat || entry.pointee.verb == .gats
            failure = isPart ? (changes ? .close : .nothing) : changes ? .error : .end
        }
        guard case .deferred(let ticket) = outcome else {
            return outcome == .skipped ? skip(entry) : refuse(entry, connection, failure)
        }
        if clients.router.isGathering { traffic.sendGathered(&clients) }
        let queue = clients.replyQueue(of: connection)
        if connection.pointee.isPeer {
            traffic.served?.isDeferred = true
        } else {
            clients.takeReplies(for: connection)
            clients.moveComposed(to: queue)
            if connection.pointee.speech == .binary { awaitResponse(to: entry, in: queue) }
        }
        let reply = DeferredReply(
            to: queue, entry.pointee.hash,
            request: connection.pointee.isPeer ? traffic.served?.identifier ?? 0 : nil,
            entry.pointee.verb, failure, isPart: isPart)
        traffic.expect(reply, ticket: ticket, of: connection, &clients)
        isPart ? skip(entry) : noteExecuted(entry.pointee.verb)
    }

    /// Too many commands wait.
    private mutating func refuse(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer,
        _ failure: ForwardFailure
    ) {
        if connection.pointee.speech == .binary, let command = entry.pointee.command {
            noteExecuted(entry.pointee.verb)
            guard failure.isOfChange else {
                return batch.heads[command].appendMiss(
                    key: entry.pointee.key.bytes, to: &clients.reply.bytes)
            }
            return batch.heads[command].appendError(
                .busy, text: "too many commands wait for this key", to: &clients.reply.bytes)
        }
        switch failure {
        case .error:
            clients.reply.bytes.append("SERVER_ERROR too many commands wait for this key\r\n")
        // Whoever sent it closes its client's connection; this one is many clients'.
        case .close where connection.pointee.isPeer: traffic.served?.refusal = .withheld
        case .close: return clients.cutOff(connection)
        default:
            let echo =
                entry.pointee.command == nil ? nil : clients.router.echo(of: text(of: entry))
            clients.reply.bytes.append(
                failure.reply(isKnown: true, repeating: echo ?? []).span.bytes)
        }
        entry.pointee.isPart ? skip(entry) : noteExecuted(entry.pointee.verb)
    }

    // MARK: Other clients' values

    /// Lets the client of a meta get wait that has just lost; its reply begins at `start`.
    @inline(never)
    mutating func waitForFill(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ command: UnsafePointer<Command>,
        replyStart start: Int
    ) {
        let connection = windows[Int(entry.pointee.window)].connection
        guard !connection.pointee.isPeer else { return }
        let losing = Array(clients.reply.bytes.unsafeBytes[start...])
        clients.reply.bytes.truncate(to: start)
        let queue = traffic.keep(
            text(of: entry), Array(entry.pointee.key), entry.pointee.hash,
            milliseconds: command.pointee.meta.waitMilliseconds, ForwardFailure(command.pointee),
            connection, &clients)
        traffic.lose(queue, losing, entry.pointee.hash, &clients)
    }

    /// Lets the client of a classic get wait that has just missed, where its key's prefix says so
    /// (``FillRule``); false where it is told of the miss.
    ///
    /// Who has sent more already does not wait: what comes next might be the value itself.
    @inline(never)
    mutating func waitAfterMiss(_ entry: UnsafeMutablePointer<BatchEntry>) -> Bool {
        let connection = windows[Int(entry.pointee.window)].connection
        let (key, hash) = (entry.pointee.key, entry.pointee.hash)
        guard !connection.pointee.isPeer, isLast(entry),
            let rule = shared.configuration.fillRules.rule(for: key),
            !connection.pointee.isFilling(hash, at: now.instant)
        else { return false }
        let queue = traffic.keep(
            WaitingRead.question(for: key), Array(key), hash,
            milliseconds: rule.waitMilliseconds, classic: entry.pointee.verb, .end, connection,
            &clients)
        traffic.ask(queue, &clients)
        return true
    }

    /// Returns true if its connection has sent nothing behind an entry.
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

    /// Sends a meta get to the key's owner whose client would wait for another's value; false where
    /// it is sent like any other.
    @inline(never)
    mutating func waitElsewhere(
        _ command: UnsafePointer<Command>, _ hash: KeyHash, _ text: UnsafeRawBufferPointer,
        _ failure: ForwardFailure, _ connection: ConnectionPointer
    ) -> Bool {
        let milliseconds = command.pointee.meta.waitMilliseconds
        guard milliseconds > 0, !connection.pointee.isPeer,
            let key = clients.router.key(of: Array(text))
        else { return false }
        let queue = traffic.keep(
            Array(text), key, hash, milliseconds: milliseconds, failure, connection, &clients)
        traffic.ask(queue, &clients)
        return true
    }
}

extension BatchEntry {
    /// True if it is one of several keys of a line.
    var isPart: Bool { if case .key(let key) = step { !key.isOnly } else { false } }
}
