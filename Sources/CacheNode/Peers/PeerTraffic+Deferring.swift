// Changes of keys that other nodes hold copies of: the loop's side of ``DeferredCommands``.
internal import Coherence
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Storage

extension PeerTraffic {
    // MARK: Into a shard's queue

    /// Returns true if a command must not be executed before the copies of its key have ended.
    ///
    /// - Precondition: the shard's lock is held.
    func mustWait(
        _ command: Command, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        in shard: inout ShardInstance, at moment: Moment
    ) -> Bool {
        guard let peers, !UnsafeSwitches.active.contains(.answersBeforeRound) else { return false }
        return peers.coherence.withSessions(at: moment.clocks.instant) { sessions in
            shard.mustWait(command, key: key.bytes, hash: hash, sessions, at: moment)
        }
    }

    /// Describes the way in which a command has come that may have to wait.
    func source(isPart: Bool, ofNode isNodes: Bool) -> DeferredCommands.Source {
        guard isNodes else { return .client(isPart: isPart) }
        return .node(
            isPart: isPart, isUnordered: served?.isUnordered == true,
            deadline: served?.deadline ?? Instant(nanoseconds: 0))
    }

    /// Keeps a place for the reply of a command that was queued.
    mutating func expect(
        _ reply: DeferredReply, ticket: UInt64, of connection: ConnectionPointer,
        _ clients: inout LoopClients
    ) {
        coherence.deferred.expect(
            reply, ticket: ticket, router: &clients.router, effects: &effects)
        connection.pointee.deferredCount += 1
        if !effects.isEmpty { carryOut(&clients) }
    }

    /// Notes that a value is about to be received straight into storage; false where other nodes
    /// hold copies of its key.
    func announceUpload(_ hash: KeyHash) -> Bool {
        guard peers != nil else { return true }
        return shards.withShard(shards.shard(of: hash)) { shard in
            guard !shard.rounds.isKept(hash) else { return false }
            shard.rounds.beginUpload(hash)
            return true
        }
    }

    // MARK: Invalidations

    /// Tells holders which copies to invalidate.
    mutating func sendInvalidations() {
        guard let peers, coherence.deferred.hasRequests else { return }
        for request in coherence.deferred.takeRequests() {
            if let link = peers.openLink(to: request.holder) {
                peers.tell(.invalidation(request.invalidation), over: link)
            }
        }
    }

    /// A holder has invalidated its copy.
    mutating func acknowledge(
        _ copy: CoherenceMessage.Invalidation, by holder: NodeID, _ clients: inout LoopClients
    ) {
        let number = shards.shard(of: copy.hash)
        let isReady = shards.withShard(number) { shard in
            shard.rounds.acknowledge(
                copy.hash, id: copy.id, by: holder, session: copy.session)
        }
        if isReady { runQueue(copy.hash, in: number, &clients) }
    }

    /// Looks after invalidations under way: holders may have to be given up.
    mutating func stepInvalidations(_ peers: LoopClusterState, _ clients: inout LoopClients) {
        let time = clients.now.instant
        let due = coherence.deferred.takeDueShards(at: time)
        guard !due.isEmpty else { return }
        for number in due {
            let ready = shards.withShard(number) { shard in
                peers.coherence.withSessions(at: time) { shard.rounds.step(&$0, at: time) }
            }
            for hash in ready { runQueue(hash, in: number, &clients) }
            if shards.withShard(number, { $0.rounds.hasRounds }) {
                coherence.deferred.watch(number)
            }
        }
        sendInvalidations()
    }

    /// All copies of a key have ended: runs what waited for that, in its order.
    private mutating func runQueue(
        _ hash: KeyHash, in number: Int, _ clients: inout LoopClients
    ) {
        let (time, gate) = (clients.now, gate?.pointee)
        let ignoresDeadlines = UnsafeSwitches.active.contains(.ignoresDeadlines)
        var results: [DeferredResult] = []
        shards.withShard(number) { shard in
            var run = DeferredRun(hash, in: &shard, at: time.instant)
            guard !run.isEmpty else { return }
            var output = ReplyBuffer(capacity: 256)
            while let (command, notBefore) = run.next(
                gate, at: ignoresDeadlines ? Instant(nanoseconds: .min) : shared.clock.now)
            {
                let isRetrieval = shard.run(
                    command, parser: parser, at: Moment(time, notBefore: notBefore),
                    reply: &output
                ).isRetrieval
                // Whose lease it is the loop of its connection knows.
                let grant = shard.fills.hasNews ? shard.fills.takeGrant() : nil
                run.finish(
                    command, reply: shard.takeFlat(&output), isRetrieval: isRetrieval,
                    grant: grant)
            }
            results = run.results
            if shard.fills.hasNews { collectFills(&shard, at: time.instant) }
        }
        tellEndings()
        deliver(results, &clients)
    }

    /// Hands results to the loops that wait for them.
    private mutating func deliver(_ results: [DeferredResult], _ clients: inout LoopClients) {
        var others: [Int: [DeferredResult]] = [:]
        for result in results {
            guard let loop = result.loop else { continue }
            if loop == number {
                complete(result, &clients)
            } else {
                others[loop, default: []].append(result)
            }
        }
        for (loop, list) in others { shared.inboxes[loop].post(.deferredResults(list)) }
    }

    /// A command that waited has been run, or never will be.
    mutating func complete(_ result: DeferredResult, _ clients: inout LoopClients) {
        guard
            let reply = coherence.deferred.finish(
                result, router: &clients.router, effects: &effects)
        else { return }
        let connection = clients.connection(reply.connection)
        connection?.pointee.deferredCount -= 1
        if let grant = result.grant {
            bind(grant, to: connection, request: reply.request ?? 0, at: clients.now.instant)
        }
        if !effects.isEmpty { carryOut(&clients) }
    }

    /// Ends all copies of keys that are not hot any more.
    mutating func coolDown(_ hashes: [KeyHash]) {
        // The turn has yet to look at the clock: by the last one's, holders would seem silent.
        let time = shared.clock.now
        for hash in hashes {
            shards.withShard(shards.shard(of: hash)) { shard in
                coherence.deferred.recall(hash, in: &shard, at: time)
            }
        }
        sendInvalidations()
    }
}

extension ShardInstance {
    /// Takes what was composed as plain bytes.
    mutating func takeFlat(_ output: inout ReplyBuffer) -> [UInt8] {
        let flat = output.flat
        for splice in output.splices { unpin(splice.value.token) }
        output.removeAll()
        return flat
    }
}

extension ReplyBuffer {
    /// All bytes in order, copies of the spliced values among them.
    var flat: [UInt8] {
        var flat: [UInt8] = []
        flat.reserveCapacity(count)
        var position = 0
        let bytes = bytes.unsafeBytes
        for splice in splices {
            flat.append(contentsOf: bytes[position..<splice.offset])
            flat.append(contentsOf: splice.value.bytes)
            position = splice.offset
        }
        flat.append(contentsOf: bytes[position...])
        return flat
    }
}
