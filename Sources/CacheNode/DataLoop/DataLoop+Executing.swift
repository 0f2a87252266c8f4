// Executes batch entries and produces their replies.
internal import Coherence
internal import DataPlane
internal import Glibc
internal import HotKeys
internal import Logging
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Executes the batch's entries in order.
    mutating func runBatch() {
        let count = batch.count
        guard count > 0 else { return }
        // A peer request that began in the previous batch may have passed its deadline.
        if isClustered && clients.router.served?.isOverdue == true {
            batch.withhold(from: 0, .expired)
        }
        for position in 0..<count where batch.entries[position].shard >= 0 {
            let entry = batch.entries + position
            shards.prefetch(Int(entry.pointee.shard))
            probes[Int(entry.pointee.shard)].prefetchItem(entry.pointee.hash)
        }
        for position in 0..<count { execute(batch.entries + position) }
        sendGathered()
        clients.closeCutConnections()
        counters.add(.keys, count)
        batch.removeAll()
        traffic.carryOut(&clients)
    }

    private mutating func execute(_ entry: UnsafeMutablePointer<BatchEntry>) {
        let connection = windows[Int(entry.pointee.window)].connection
        clients.closeCutConnections()
        guard connection.pointee.phase != .closed else { return }
        clients.assignReplyBuffer(for: connection)
        if clients.router.hasDeferred && deferBehind(entry, connection) { return }
        switch entry.pointee.step {
        case .key(let key):
            retrieve(entry, key)
        case .metaKey(let command):
            retrieveMeta(entry, command)
        case .command(let command):
            execute(entry, command)
        case .node(let command):
            answer(batch.commands[Int(command)], window: Int(entry.pointee.window))
        case .failure(let command):
            sendGathered()
            fail(Int(command), window: Int(entry.pointee.window))
        case .end:
            endRetrieval()
        case .clusterKey(let isLast):
            ClusterDescription(shared, for: connection)?
                .append(as: entry.pointee.verb, to: &clients.reply.bytes)
            if isLast {
                endRetrieval()
                noteExecuted(entry.pointee.verb)
            }
        case .binary(let request):
            if entry.pointee.verb == .gets {
                retrieveBinary(entry, request)
            } else {
                executeBinary(entry, request)
            }
        case .binaryElsewhere(let request):
            executeElsewhere(entry, request, connection)
        case .binaryAnswer(let command):
            answerBinary(Int(command), window: Int(entry.pointee.window))
        case .copyKey(let key):
            retrieveCopy(entry, key, connection)
        case .copyCommand(let command):
            executeCopy(entry, command, connection)
        case .forwardKey, .forward, .requestStart, .requestEnd, .requestRefused, .withheldKey,
            .withheld:
            executeBetweenNodes(entry, connection)
        }
        if clients.reply.count > Self.deliverBytes && clients.router.served == nil {
            sendGathered()
            clients.deliver()
        }
    }

    @inline(__always)
    private mutating func retrieve(_ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalKey) {
        let (verb, hash, isClustered) = (entry.pointee.verb, entry.pointee.hash, isClustered)
        let moment = Moment(now, notBefore: local.notBefore)
        let isSample = sampling.detector.countDown()
        let before = isSample ? clients.reply.count : 0
        var outcome = Deferral.notHeld
        var result = CommandResult.miss
        shards.withShard(Int(entry.pointee.shard)) { shard in
            if isClustered && shard.rounds.isActive && verb != .get && verb != .gets {
                outcome = deferIfHeld(&shard, entry)
                guard case .notHeld = outcome else { return }
            }
            result = shard.retrieve(
                verb, key: local.key.bytes.bytes, hash: hash, exptime: Int64(local.exptime),
                at: moment, reply: &clients.reply)
            if !shard.watching.isEmpty { watch(&shard, entry, moment.clocks) }
        }
        if isSample { takeSample(entry, local.key.bytes, result, replyStart: before) }
        guard case .notHeld = outcome else { return expectReply(to: entry, outcome) }
        if hasFillRules && result.outcome == .miss && local.isOnly
            && (verb == .get || verb == .gets) && waitAfterMiss(entry)
        {
            return noteExecuted(verb)
        }
        if local.isLast {
            endRetrieval()
            noteExecuted(verb)
        }
    }

    /// Runs the fast path for `mg key v`.
    ///
    /// It falls back to the general path if the reply must report the item's fill lease.
    @inline(__always)
    private mutating func retrieveMeta(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand
    ) {
        let hash = entry.pointee.hash
        let moment = Moment(now, notBefore: local.notBefore)
        let before = clients.reply.count
        let result = shards.withShard(Int(entry.pointee.shard)) { shard in
            let result = shard.retrieveMeta(
                key: local.key.bytes.bytes, hash: hash, at: moment, reply: &clients.reply)
            if !shard.watching.isEmpty { watch(&shard, entry, moment.clocks) }
            return result
        }
        guard let result else { return execute(entry, local) }
        if sampling.detector.countDown() {
            takeSample(
                entry, local.key.bytes, result, batch.commands + Int(local.command),
                replyStart: before)
        }
        noteExecuted(.metaGet)
    }

    private mutating func execute(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand
    ) {
        execute(entry, local, nil)
    }

    /// Executes a command on a key that this node owns, replying in binary if `head` is given.
    @inline(__always)
    mutating func execute(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand, _ head: BinaryHead?
    ) {
        let window = windows[Int(entry.pointee.window)]
        let key = local.key.bytes
        let line = UnsafeRawBufferPointer(start: window.base, count: window.count)
        let (hash, isClustered) = (entry.pointee.hash, isClustered)
        let moment = Moment(now, notBefore: local.notBefore)
        let command = batch.commands + Int(local.command)
        let value = UnsafeRawBufferPointer(
            start: window.base + (Int(local.lineStart) &+ command.pointee.lineCount),
            count: command.pointee.valueCount)
        let isSample = sampling.detector.countDown()
        let before = isSample ? clients.reply.count : 0
        let start = clients.reply.bytes.count
        var outcome = Deferral.notHeld
        var result = CommandResult.miss
        var isFallingBehind = false
        shards.withShard(Int(entry.pointee.shard)) { shard in
            if isClustered && shard.rounds.isActive {
                outcome = deferIfHeld(&shard, entry)
                guard case .notHeld = outcome else { return }
            }
            let mark = growth.mark(of: shard, shared.clock)
            if let head {
                result = shard.execute(
                    head, command.pointee, key: key.bytes, hash: hash, value: value.bytes,
                    at: moment, reply: &clients.reply)
            } else {
                result = shard.execute(
                    command.pointee, line: line.bytes, key: key.bytes, hash: hash,
                    value: value.bytes, at: moment, reply: &clients.reply)
            }
            if mark.buckets != 0 { growth.record(shard, since: mark, shared.clock, counters) }
            if shard.fills.hasPendingEvents {
                clients.router.collectFills(
                    from: &shard, for: clients.replyQueue(of: window.connection))
            }
            if shard.isHandingOff && command.pointee.verb != .metaGet {
                isFallingBehind = shard.isFallingBehind(key.bytes, hash)
            }
            if !shard.watching.isEmpty { watch(&shard, entry, moment.clocks) }
        }
        if isSample { takeSample(entry, key, result, command, replyStart: before) }
        guard case .notHeld = outcome else { return expectReply(to: entry, outcome) }
        noteExecuted(entry.pointee.verb)
        if isFallingBehind { clients.router.slowDown(clients.replyQueue(of: window.connection)) }
        if head == nil && result.fill == .lost && command.pointee.meta.waitMilliseconds > 0 {
            _ = awaitFill(command, text(of: entry), lostFrom: start, window.connection)
        }
    }

    /// Collects a command's events for `watch` clients; the shard's lock must be held.
    @inline(never)
    mutating func watch(
        _ shard: inout ShardInstance, _ entry: UnsafeMutablePointer<BatchEntry>,
        _ time: ClockReading
    ) {
        let connection = windows[Int(entry.pointee.window)].connection
        clients.tap.collect(
            &shard, entry.pointee.verb, entry.pointee.key,
            descriptor: connection.pointee.descriptor, at: time)
    }

    private mutating func fail(_ slot: Int, window: Int) {
        let error = batch.errors[slot]
        let command = batch.commands[slot]
        counters.add(.protocolErrors, 1)
        if error.reason == .valueTooLarge {
            refuseLargeValue(command, window: window, slot: slot)
        }
        if shared.verbosity.value > 0 {
            let place = windows[window].connection.pointee.peer.placeText
            // A malformed line may have no verb.
            let what = error.reason == .forbidden ? "the command \(command.verb)" : "a command"
            shared.logger.info("refused \(what) from a client at \(place): \(error)")
        }
        if command.reportsErrors && error.reply.utf8CodeUnitCount > 0 {
            clients.reply.bytes.append(error.reply)
            clients.reply.bytes.append("\r\n")
        }
    }

    /// Deletes the old item when the value that would replace it is too large to store.
    mutating func refuseLargeValue(_ command: Command, window: Int, slot: Int) {
        let sent = UnsafeRawBufferPointer(
            start: windows[window].base + command.key.lowerBound, count: command.key.count)
        var key = sent
        if command.meta.keyIsBase64 {
            let space = batch.decodedKey(slot)
            guard let count = Base64.decode(sent.bytes, into: space) else { return }
            key = UnsafeRawBufferPointer(rebasing: space[0..<count])
        }
        let hash = KeyHash(of: key.bytes)
        let connection = windows[window].connection
        // Only these commands replace a value unconditionally.
        let replaces = command.verb == .set || command.verb == .metaSet
        let place = place(key, hash, connection)
        guard case .here(let notBefore) = place else {
            if replaces, case .other(let owner) = place {
                deleteRefused(key, hash, at: owner, connection)
            }
            return
        }
        let (time, isClustered) = (now, isClustered)
        shards.withShard(shards.shard(of: hash)) { shard in
            if isClustered && replaces
                && clients.router.deleteLater(key.bytes, hash, in: &shard)
            {
                return
            }
            shard.refuseLargeValue(
                command, key: key.bytes, hash: hash, at: Moment(time, notBefore: notBefore))
            if !shard.watching.isEmpty {
                clients.tap.collect(
                    &shard, command.verb, key,
                    descriptor: windows[window].connection.pointee.descriptor, at: time)
            }
        }
    }

    /// Asks the owner to delete the item that an oversized value would have replaced.
    ///
    /// The client gets its error only after the deletion, so that its next read on any node cannot
    /// return the stale value.
    private mutating func deleteRefused(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, at owner: Int,
        _ connection: ConnectionPointer
    ) {
        let line = Command.quietDeletion(of: key)
        line.withUnsafeBytes {
            forward(PeerCommand(.metaDelete, hash, .silent), $0, to: owner, for: connection)
        }
    }

    /// Forwards the keys gathered for other nodes and ends the retrieval's reply.
    @inline(__always)
    mutating func endRetrieval() {
        sendGathered()
        clients.reply.bytes.reserve(8)
        // `END\r\n` in little-endian order.
        clients.reply.bytes.appendReserved(word: 0x0A_0D_44_4E_45, length: 5)
    }

    @inline(__always)
    mutating func noteExecuted(_ verb: Verb) {
        latencies.record(CommandGroup(verb))
    }
}

extension CommandGroup {
    init(_ verb: Verb) {
        switch verb {
        case .get, .gets: self = .get
        case .set, .add, .replace, .append, .prepend, .cas: self = .set
        case .touch, .gat, .gats: self = .touch
        case .delete: self = .delete
        case .incr, .decr: self = .arithmetic
        case .metaGet: self = .metaGet
        case .metaSet: self = .metaSet
        case .metaDelete: self = .metaDelete
        case .metaArithmetic: self = .metaArithmetic
        default: self = .other
        }
    }
}
