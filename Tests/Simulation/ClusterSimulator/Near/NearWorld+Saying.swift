// The turns of the owners and the near node, and the delivery of their routers' messages.

import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing

extension NearWorld {
    // MARK: Owners

    /// Writes a key or deletes it, at its owner or through the near node.
    mutating func write() throws(Finding) {
        guard !isMoving else { return }
        writes += 1
        let key = random.below(Self.keyCount)
        let (name, isDeletion) = (Self.name(key), random.chance(permille: 150))
        let text =
            isDeletion
            ? Array("delete key-\(key)\r\n".utf8) : Self.set(key, Self.value(key, writes))
        let index =
            pausedUntil <= world.now && random.chance(permille: 400) ? NearStation.near : owner
        stations[index].beginTurn(at: clock(index))
        if index == owner {
            note(stations[owner].execute(text, key: name), of: text, at: owner)
        } else {
            _ = stations[index].submit(WireCommand(text: text), key: name)
        }
        try finishTurn(of: index)
    }

    /// Records a command that an owner has executed or deferred, if it is a write.
    private mutating func note(_ execution: Execution, of text: [UInt8], at index: Int) {
        guard let write = NearWrite(text) else { return }
        if execution.hasRun {
            // An owed delete that spares a later item has written nothing.
            if execution.result.outcome != .exists { note(write) }
        } else if case .deferred(let ticket) = execution {
            world.coverage.add(.commandsQueued)
            waiting[index][ticket] = write
        }
    }

    private static func set(_ key: Int, _ value: [UInt8]) -> [UInt8] {
        Array("set key-\(key) 0 0 \(value.count)\r\n".utf8) + value + [13, 10]
    }

    private func run(_ text: [UInt8], on key: Int) {
        var reply = ReplyBuffer(capacity: 64)
        let command = QueuedCommand(
            ticket: 0, bytes: text, key: Self.name(key), deadline: Instant(nanoseconds: .max))
        stations[owner].shard.shard.run(
            command, parser: RequestParser(), at: Moment(clock(owner), notBefore: .lowest),
            reply: &reply)
    }

    private mutating func note(_ write: NearWrite) {
        world.coverage.add(.operations)
        let position = (done.max() ?? 0) + 1
        done[write.key] = position
        if let number = write.number {
            positions[number] = position
        } else {
            absent[write.key] = position
        }
    }

    mutating func ownersTurn() throws(Finding) {
        let (present, now) = (stations[owner], clock(owner).instant)
        if isMoving {
            if present.host.memory.sessions.isRecallDone(at: now) { try takeOver() }
        } else if random.chance(permille: 3) {
            // Move the keys to the other owner, which knows nothing about the copies.
            world.coverage.add(.recalls)
            let members = NearStation.members(owner: 1 - owner)
            nextTable = try Self.placing { try table.changing(members: members) }
            items = (0..<Self.keyCount).map {
                present.shard.peek(Self.name($0), notBefore: .lowest, at: clock(owner))?.value
            }
            try install(nextTable ?? table, on: owner)
            for recall in present.host.memory.sessions.recallAll(at: now) {
                present.router.sendMessage(recall.message, to: recall.holder)
            }
        } else if random.chance(permille: 10) {
            let key = random.below(Self.keyCount)
            if present.shard.evict(Self.name(key), at: now) { world.coverage.add(.evictions) }
            absent[key] = done[key]
        } else if random.chance(permille: 20) {
            present.router.sweepCopies()
        }
        for index in 0..<NearStation.near {
            stations[index].beginTurn(at: clock(index))
            try finishTurn(of: index)
        }
        world.schedule(.ownersTurn, after: 2_000_000)
    }

    private mutating func takeOver() throws(Finding) {
        table = nextTable.take() ?? table
        owner = 1 - owner
        for index in [owner, NearStation.near] { try install(table, on: index) }
        for case (let key, let value?) in items.enumerated() {
            run(Self.set(key, Array(value.utf8)), on: key)
        }
    }

    /// Installs a table on a station; the near node also learns which keys are hot.
    func install(_ table: Topology, on index: Int) throws(Finding) {
        try Self.placing { try stations[index].install(table, at: clock(index)) }
        guard index == NearStation.near else { return }
        let keys = (0..<hotKeys).map {
            CoherenceMessage.HotKey(
                hash: KeyHash(of: Self.name($0).span.bytes), holders: [NearStation.id(index)])
        }
        stations[index].router.learn([owner, 1 - owner].map { (NearStation.id($0), keys) })
    }

    static func placing<Result>(_ body: () throws -> Result) throws(Finding) -> Result {
        do { return try body() } catch { throw Finding("every topology makes a table", "\(error)") }
    }

    // MARK: The near node

    /// Runs a turn of the near node, which renews its leases and serves one client read.
    mutating func nodesTurn() throws(Finding) {
        for change in postponed { change() }
        postponed.removeAll()
        let (node, now) = (stations[NearStation.near], clock(NearStation.near))
        node.beginTurn(at: now)
        let name = Self.name(random.below(Self.keyCount))
        let read = WireCommand(text: Array("get ".utf8) + name + [13, 10])
        if node.submit(read, key: name) != nil { world.coverage.add(.nearReads) }
        try finishTurn(of: NearStation.near)
        if random.chance(permille: 15) { memory.crowdOut() }
        world.schedule(.nodesTurn(bootID: node.bootID), after: 3_000_000)
    }

    /// Returns true if a planted bug keeps a message from the shared memory until the next turn.
    private func isMirroredLate(_ message: NearMessage) -> Bool {
        switch message.frame.body {
        case .invalidation: has(.nearObeysFirst)
        case .recall: has(.nearForgottenFirst)
        default: false
        }
    }

    /// Postpones the changes that the shared memory has just missed.
    private mutating func mirrorLater(_ host: ClusterHost) {
        let (news, memory) = (host.news, memory)
        host.memory.regions = [memory]
        postponed.append {
            for case .copyEnded(let hash) in news { RegionMirror.endCopies(of: hash, in: [memory]) }
            RegionMirror.copyLeases(host.memory.leases, to: memory)
        }
    }

    // MARK: Messages

    /// Ends a station's turn and sends each of its router's frames separately.
    private mutating func finishTurn(of index: Int) throws(Finding) {
        let station = stations[index]
        let frames = station.finishTurn()
        for execution in exchange(&station.host.executions, with: []) {
            guard let write = waiting[index].removeValue(forKey: execution.ticket) else {
                throw Finding("what waits is known", "nobody knows command \(execution.ticket)")
            }
            if !execution.reply.starts(with: "EX".utf8) { note(write) }
        }
        // No client waits for the replies of deferred writes.
        for (receiver, isAnswer, frame) in frames where !isAnswer {
            say(
                .question(
                    .init(asker: index, bootID: station.bootID, asked: receiver, frame: frame)))
        }
    }

    /// Delivers a request to a station and sends its answer, if any.
    mutating func take(question message: NearMessage) throws(Finding) {
        let (station, body) = (stations[message.asked], message.frame.body)
        station.beginTurn(at: clock(message.asked))
        let isLate = isMirroredLate(message)
        if isLate { station.host.memory.regions = [] }
        let (sent, execution) = try station.serve(message.frame, of: message.asker)
        var answers = sent
        if isLate { mirrorLater(station.host) }
        if let execution { note(execution, of: message.frame.text, at: message.asked) }
        if message.frame.note?.release != nil { world.coverage.add(.ownCopiesReleased) }
        var forged: CoherenceMessage.Body?
        switch body {
        case .invalidation(let copy):
            world.coverage.add(.orders)
            if has(.nearObeysForPreviousProcess) { forged = .acknowledged(copy) }
        case .recall(let session):
            if has(.nearForgetsForPreviousProcess) { forged = .forgotten(session: session) }
        case .release: world.coverage.add(.copiesReleased)
        default: break
        }
        if let forged {
            let bytes = CoherenceMessage(sender: NearStation.id(message.asked), body: forged)
                .protobuf
            answers = [NearFrame(header: message.frame.header, payload: bytes)]
        }
        for answer in answers {
            var reply = message
            reply.frame = answer
            say(.answer(reply))
        }
        try finishTurn(of: message.asked)
    }

    /// Delivers an answer to the station that sent the request.
    mutating func take(answer message: NearMessage) throws(Finding) {
        try stations[message.asker].receive(
            message.frame, from: message.asked, at: clock(message.asker))
        switch message.frame.body {
        case .lease(let lease):
            world.coverage.add(lease.grant.nanoseconds > 0 ? .readLeases : .leasesWithheld)
        case .retained: world.coverage.add(.releasesOvertaken)
        default: break
        }
        for grant in message.frame.note?.grants ?? [] {
            world.coverage.add(.nearFetches)
            if grant.refusal == .unprofitable { world.coverage.add(.copiesUnprofitable) }
            if grant.refusal == .directoryFull { world.coverage.add(.directoriesFull) }
        }
        try finishTurn(of: message.asker)
    }
}
