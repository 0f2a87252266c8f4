// Executes batch entries and produces their replies.
internal import ClientLearning
internal import Coherence
internal import DataPlane
internal import Glibc
internal import HotKeys
internal import Logging
internal import MemcacheProtocol
internal import NodeTransport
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
        if isClustered && router.served?.isOverdue == true { batch.skipRequest(from: 0) }
        var lookups = 0
        for position in 0..<count where batch.entries[position].shard >= 0 {
            lookups &+= 1
            let entry = batch.entries + position
            // Prefetching a hot key's lock would take its cache line from the other cores.
            if router.mayBeHot(entry.pointee.hash) { continue }
            shards.prefetch(Int(entry.pointee.shard))
            probes[Int(entry.pointee.shard)].prefetchItem(entry.pointee.hash)
        }
        if isClustered {
            countClientKeys(lookups)
            if oneHop.sampler.passes(count) { sampleClientKeys() }
            if batch.hasValues { sampleWrites(hasOwnKeys: lookups > 0) }
            if sharesMemory, count > 1 { prefetchCopies() }
        }
        for position in 0..<count { execute(batch.entries + position) }
        sendGathered()
        if batch.hasValues, checkForStall(at: shared.clock.now) { undoAbandonedValues() }
        clients.closeCutConnections(&router)
        counters.add(.keys, count)
        batch.removeAll()
        if shared.shards.flash != nil, let count = router.batchLimit { batch.shorten(to: count) }
        traffic.carryOut(&clients, &router)
    }

    private mutating func execute(_ entry: UnsafeMutablePointer<BatchEntry>) {
        let connection = windows[Int(entry.pointee.window)].connection
        clients.closeCutConnections(&router)
        guard !connection.state.isClosed else { return }
        clients.assignReplyBuffer(for: connection, &router)
        if connection.pointee.routing.mayWaitForFill {
            let part = connection.pointee.routing.isInRequest ? part(of: entry) : .other
            router.noteCommand(part, of: &connection.pointee.routing)
        }
        if !router.mayBeHot(entry.pointee.hash) || !readHot(entry, connection) {
            executeStep(entry, connection)
        }
        guard clients.reply.count > Self.deliverBytes else { return }
        if router.served == nil {
            sendGathered()
            clients.deliver(&router)
            postponeLocalReads(after: entry, connection)
        } else if connection.pointee.guest != nil, router.limitServed(clients.reply) {
            batch.skipRequest(from: entry - batch.entries + 1)
        }
    }

    @inline(__always)
    private mutating func executeStep(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) {
        switch entry.pointee.step {
        case .key(let key):
            retrieve(entry, key, connection)
        case .metaKey(let command):
            retrieveMeta(entry, command, connection)
        case .command(let command):
            executeText(entry, command, connection)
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
            executeBinary(entry, request, connection)
        case .binaryAnswer(let command):
            answerBinary(Int(command), window: Int(entry.pointee.window))
        case .elsewhere(let step):
            delegate(entry, step, connection)
        case .overdue:
            break
        case .requestStart, .requestEnd, .requestRefused:
            executeFraming(entry, connection)
        }
    }

    @inline(__always)
    private mutating func retrieve(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalKey,
        _ connection: ConnectionPointer
    ) {
        let (verb, hash) = (entry.pointee.verb, entry.pointee.hash)
        let isSample = sampling.detector.countDown()
        let before = isSample ? clients.reply.count : 0
        let execution = shards.withShard(Int(entry.pointee.shard)) { shard in
            let command = KeyedCommand(
                .retrieval(verb, exptime: local.exptime, isPart: !local.isOnly),
                key: local.key.bytes, hash: hash)
            let execution = router.execute(
                command, of: &connection.pointee.routing, notBefore: local.notBefore, in: &shard,
                reply: &clients.reply)
            if !shard.watching.isEmpty { watch(&shard, entry, execution) }
            return execution
        }
        if isSample { takeSample(entry, local.key.bytes, execution.result, replyStart: before) }
        guard case .done = execution else { return finish(entry, execution, connection) }
        if local.isLast {
            endRetrieval()
            noteExecuted(verb)
        }
    }

    /// Executes `mg key v`, which cannot grow the index.
    @inline(__always)
    private mutating func retrieveMeta(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand,
        _ connection: ConnectionPointer
    ) {
        let before = clients.reply.count
        let line = received(entry, local.command, local.lineStart)
        let execution = shards.withShard(Int(entry.pointee.shard)) { shard in
            let execution = router.execute(
                KeyedCommand(.plainMetaGet(line), key: local.key.bytes, hash: entry.pointee.hash),
                of: &connection.pointee.routing, notBefore: local.notBefore, in: &shard,
                reply: &clients.reply)
            if !shard.watching.isEmpty { watch(&shard, entry, execution) }
            return execution
        }
        if sampling.detector.countDown() {
            takeSample(
                entry, local.key.bytes, execution.result, batch.commands + Int(local.command),
                replyStart: before)
        }
        guard case .done = execution else { return finish(entry, execution, connection) }
        noteExecuted(.metaGet)
    }

    private mutating func executeText(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand,
        _ connection: ConnectionPointer
    ) {
        let line = received(entry, local.command, local.lineStart)
        execute(entry, local, as: .text(line), connection)
    }

    /// Executes a text or binary command on a key that this node owns.
    @inline(__always)
    mutating func execute(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand,
        as form: KeyedCommand.Form, _ connection: ConnectionPointer
    ) {
        let command = KeyedCommand(form, key: local.key.bytes, hash: entry.pointee.hash)
        let isSample = sampling.detector.countDown()
        let before = isSample ? clients.reply.count : 0
        let execution = shards.withShard(Int(entry.pointee.shard)) { shard in
            let mark =
                entry.pointee.verb == .gets
                ? IndexGrowth.Mark() : growth.mark(of: shard, shared.clock)
            let execution = router.execute(
                command, of: &connection.pointee.routing, notBefore: local.notBefore, in: &shard,
                reply: &clients.reply)
            if mark.buckets != 0 { growth.record(shard, since: mark, shared.clock, counters) }
            if !shard.watching.isEmpty { watch(&shard, entry, execution) }
            return execution
        }
        if isSample {
            takeSample(
                entry, command.key, execution.result, batch.commands + Int(local.command),
                replyStart: before)
        }
        if case .done = execution {
            noteExecuted(entry.pointee.verb)
        } else {
            finish(entry, execution, connection)
        }
    }

    /// Collects a command's events for `watch` clients; the shard's lock must be held.
    @inline(never)
    private mutating func watch(
        _ shard: inout ShardInstance, _ entry: UnsafeMutablePointer<BatchEntry>,
        _ execution: Execution
    ) {
        guard execution.hasRun else { return }
        let connection = windows[Int(entry.pointee.window)].connection
        clients.tap.collect(
            &shard, entry.pointee.verb, entry.pointee.key,
            descriptor: connection.pointee.descriptor, at: now)
    }

    private mutating func fail(_ slot: Int, window: Int) {
        let error = batch.errors[slot]
        let command = batch.commands[slot]
        if error.reason == .valueTooLarge, windows[window].connection.state.access.hasGivenUp {
            return refuseAbandonedValue(command, window: window, slot: slot)
        }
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
    mutating func refuseLargeValue(
        _ command: Command, window: Int, slot: Int, isAbandoned: Bool = false
    ) {
        let sent = UnsafeRawBufferPointer(
            start: windows[window].base + command.key.lowerBound, count: command.key.count)
        var key = sent
        if command.meta.keyIsBase64 {
            let space = batch.decodedKey(slot)
            guard let count = Base64.decode(sent.bytes, into: space) else { return }
            key = UnsafeRawBufferPointer(rebasing: space[0..<count])
        }
        guard !isAbandoned else {
            return deleteItem(abandonedBy: command, key: key, windows[window].connection)
        }
        deleteReplacedItem(of: command, key: key, windows[window].connection)
    }

    /// Deletes the item that a refused write was to replace.
    mutating func deleteReplacedItem(
        of command: Command, key: UnsafeRawBufferPointer, _ connection: ConnectionPointer
    ) {
        let time = now
        router.refuseOversize(
            command, key: key, KeyHash(of: key.bytes), of: &connection.pointee.routing,
            behind: &clients.reply
        ) { clients.tap.collectIfWatched(&$0, command.verb, key, of: connection, at: time) }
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

// MARK: Hot reads

// Offers the reads of hot keys to the loop's own copies, before any lock is taken.

extension DataLoop {
    /// Answers a batch entry from the loop's copy of its key; returns false if that cannot.
    @inline(never)
    mutating func readHot(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) -> Bool {
        switch entry.pointee.step {
        case .key(let local):
            let form = KeyedCommand.Form.retrieval(
                entry.pointee.verb, exptime: 0, isPart: !local.isOnly)
            guard readOwn(entry, form, local.key, local.notBefore, connection) else { return false }
            guard local.isLast else { return true }
            endRetrieval()
        case .metaKey(let local), .command(let local):
            guard entry.pointee.verb == .metaGet,
                case let line = received(entry, local.command, local.lineStart),
                readOwn(entry, .text(line), local.key, local.notBefore, connection)
            else { return false }
        case .binary(let local):
            let form = KeyedCommand.Form.binary(
                received(entry, local.command, local.lineStart), batch.heads + Int(local.command))
            guard readOwn(entry, form, local.key, local.notBefore, connection) else { return false }
        case .elsewhere(let step):
            return readCopied(entry, step, connection)
        default: return false
        }
        noteExecuted(entry.pointee.verb)
        return true
    }

    @inline(__always)
    private mutating func readOwn(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ form: KeyedCommand.Form, _ key: KeyBytes,
        _ notBefore: Version, _ connection: ConnectionPointer
    ) -> Bool {
        let before = clients.reply.count
        let result = router.readHot(
            KeyedCommand(form, key: key.bytes, hash: entry.pointee.hash), notBefore: notBefore,
            of: connection.pointee.routing, reply: &clients.reply)
        guard let result else { return false }
        counters.add(.lockFreeReads, 1)
        if sampling.detector.countDown() {
            takeSample(entry, key.bytes, result, replyStart: before, isLockFree: true)
        }
        return true
    }

    private mutating func readCopied(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ step: RoutedCommand,
        _ connection: ConnectionPointer
    ) -> Bool {
        let before = clients.reply.count
        let result = router.readHot(
            KeyedCommand(form(of: step, entry), key: step.key.bytes, hash: entry.pointee.hash),
            step.route, of: connection.pointee.routing,
            region: sharesMemory ? clients.regionNumber(of: connection) : nil,
            reply: &clients.reply)
        guard let result else { return false }
        counters.add(.lockFreeReads, 1)
        countCopyRead(entry, step, result, replyStart: before, isLockFree: true)
        finish(step, entry.pointee.verb, isAnswered: true)
        return true
    }
}

// MARK: Binary requests

// Executes binary requests on keys that this node serves.

extension DataLoop {
    /// Executes a binary request for a key that this node owns.
    @inline(__always)
    mutating func executeBinary(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand,
        _ connection: ConnectionPointer
    ) {
        let form = KeyedCommand.Form.binary(
            received(entry, local.command, local.lineStart), batch.heads + Int(local.command))
        execute(entry, local, as: form, connection)
    }
}
