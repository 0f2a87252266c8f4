// The turns of the owners and the near node, and the delivery of their routers' messages.

import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing

extension NearWorld {
    // MARK: Owners

    /// Writes a key, or deletes it.
    mutating func write() throws(Finding) {
        guard !isMoving else { return }
        writes += 1
        let key = random.below(Self.keyCount)
        let (name, isDeletion) = (Self.name(key), random.chance(permille: 150))
        let text =
            isDeletion
            ? Array("delete key-\(key)\r\n".utf8) : Self.set(key, Self.value(key, writes))
        stations[owner].beginTurn(at: clock(owner))
        let execution = stations[owner].execute(text, key: name)
        if execution.hasRun {
            note(NearWrite(number: writes, key: key))
        } else if case .deferred(let ticket) = execution {
            world.coverage.add(.commandsQueued)
            waiting[owner][ticket] = NearWrite(number: writes, key: key)
        }
        try finishTurn(of: owner)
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
        done[write.key] = write.number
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
            for (holder, session) in present.host.memory.sessions.recallAll(at: now) {
                present.router.sendMessage(.recall(session: session), to: holder)
            }
        } else if random.chance(permille: 10) {
            let key = Self.name(random.below(Self.keyCount))
            if present.shard.evict(key, at: now) { world.coverage.add(.evictions) }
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

    /// Installs a table on a station; the near node also learns that it should copy every key.
    func install(_ table: Topology, on index: Int) throws(Finding) {
        try Self.placing { try stations[index].install(table, at: clock(index)) }
        guard index == NearStation.near else { return }
        let keys = (0..<Self.keyCount).map {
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
        let hash = KeyHash(of: name.span.bytes)
        if case .copy(let held) = node.router.route(
            Command(verb: .get, lineCount: 0), name.span.bytes, hash, .other(owner), isAlone: true,
            of: nil)
        {
            let (host, memory) = (node.host, memory)
            name.withUnsafeBytes { key in
                let route = node.router.readCopy(key, hash, held, of: nil) {
                    node.shard.shard.hasCopy(
                        key.bytes, hash, under: host.memory.leases.cells, at: now.instant)
                } awaited: {
                    host.mirror.expect(hash, in: memory)
                }
                guard route == nil else { return }
                RegionMirror.publish(key.bytes, hash, in: memory, of: host, at: now.instant)
            }
        }
        try finishTurn(of: NearStation.near)
        if random.chance(permille: 15) { memory.crowdOut() }
        world.schedule(.nodesTurn(bootID: node.bootID), after: 3_000_000)
    }

    /// Returns true if a planted bug keeps a message from the shared memory until the next turn.
    private func isMirroredLate(_ message: NearMessage) -> Bool {
        switch message.body {
        case .invalidation: has(.nearObeysFirst)
        case .recall: has(.nearForgottenFirst)
        default: false
        }
    }

    /// Postpones the changes that the shared memory has just missed.
    private mutating func mirrorLater(_ host: ClusterHost) {
        let (news, memory) = (host.news, memory)
        host.regions = [memory]
        postponed.append {
            for event in news { host.mirror.follow(event, in: [memory], of: host) }
            RegionMirror.copyLeases(host.memory.leases, to: memory)
        }
    }

    // MARK: Messages

    /// Ends a station's turn and sends each of its router's messages separately.
    private mutating func finishTurn(of index: Int) throws(Finding) {
        let station = stations[index]
        station.router.finishTurn()
        for execution in station.host.executions {
            guard let write = waiting[index].removeValue(forKey: execution.ticket) else {
                throw Finding("what waits is known", "nobody knows command \(execution.ticket)")
            }
            note(write)
        }
        (station.host.executions, station.host.lessors, station.host.news) = ([], [], [])
        for (receiver, _, output) in station.links where output.unsent > 0 {
            var rest = Array(output.bytes.unsafeBytes)[...]
            output.bytes.removeAll()
            while let header = PeerFrame(taking: &rest) {
                let message = NearMessage(
                    asker: index, bootID: station.bootID, asked: receiver, header: header,
                    payload: Array(rest.prefix(header.payloadCount)))
                rest = rest.dropFirst(header.payloadCount)
                say(.question(message))
            }
        }
    }

    /// Delivers a request to a station and sends its answer, if any.
    mutating func take(question message: NearMessage) throws(Finding) {
        let station = stations[message.asked]
        station.beginTurn(at: clock(message.asked))
        var answer = ByteWriter(capacity: 128)
        let isLate = isMirroredLate(message)
        if isLate { station.host.regions = [] }
        do {
            try message.payload.withUnsafeBytes {
                try station.router.handleMessage(
                    message.header, $0, of: NearStation.id(message.asker), over: station.peer,
                    answer: &answer)
            }
        } catch { throw Finding("messages survive their encoding", "\(error)") }
        if isLate { mirrorLater(station.host) }
        var forged: CoherenceMessage.Body?
        switch message.body {
        case .invalidation(let copy):
            world.coverage.add(.orders)
            if has(.nearObeysForPreviousProcess) { forged = .acknowledged(copy) }
        case .recall(let session):
            if has(.nearForgetsForPreviousProcess) { forged = .forgotten(session: session) }
        default: break
        }
        var reply = message
        reply.payload =
            forged.map {
                CoherenceMessage(sender: NearStation.id(message.asked), body: $0).protobuf
            }
            ?? Array(answer.unsafeBytes.dropFirst(PeerFrame.headerBytes))
        if !reply.payload.isEmpty { say(.answer(reply)) }
        try finishTurn(of: message.asked)
    }

    /// Delivers an answer to the station that sent the request.
    mutating func take(answer message: NearMessage) throws(Finding) {
        let (station, now) = (stations[message.asker], clock(message.asker))
        var bytes = ByteWriter(capacity: 128)
        message.header.encode(with: message.payload, into: &bytes)
        guard let link = station.links.first(where: { $0.station == message.asked }),
            (try? station.router.receive(bytes.unsafeBytes, over: link.number, at: now.instant))
                == bytes.count
        else { throw Finding("answers make sense", "\(message.payload)") }
        station.beginTurn(at: now)
        switch message.body {
        case .lease:
            world.coverage.add(.readLeases)
        case .copy(let copy):
            world.coverage.add(.fetches)
            world.coverage.add(copy.item == nil ? .fetchesRefused : .copiesKept)
        default: break
        }
        try finishTurn(of: message.asker)
    }
}
