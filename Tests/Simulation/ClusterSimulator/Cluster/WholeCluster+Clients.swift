// Drives the simulated clients and checks their replies.

import Placement
import Primitives
import Routing

extension WholeCluster {
    mutating func startClients() {
        for number in 0...ClusterClient.driller {
            let none = Array(repeating: UInt64(0), count: keys.count)
            clients.append(ClusterClient(versions: none, tokens: none))
            guard number < ClusterClient.count else { continue }
            world.schedule(.client(number, sequence: 0), after: 1_000_000 * Int64(number + 1))
        }
    }

    /// Starts a client's next batch, or times out its current one.
    mutating func clientActs(_ number: Int, _ sequence: Int) throws(Finding) {
        guard clients[number].sequence == sequence, !isStopped, number != ClusterClient.driller
        else { return }
        guard clients[number].open.isEmpty else {
            world.coverage.add(.clientsGaveUp)
            return try hangUp(number)
        }
        guard !areClientsHeld, let connection = connect(number) else {
            return next(number, after: 20_000_000)
        }
        let batch = makeBatch(number)
        clients[number].open = batch
        world.note(
            "client \(number) to m\(connection.machine).\(connection.loop): "
                + batch.map(\.brief).joined(separator: "; "))
        send(batch, connection)
        let isHasty = choices.chance(permille: 50)
        next(
            number,
            after: isHasty ? choices.within(ClusterClient.haste) : ClusterClient.patience)
    }

    /// Sends a batch, sometimes split into two packets.
    private mutating func send(_ batch: [ClusterOperation], _ connection: ClusterConnection) {
        let ends = batch.indices.dropFirst().filter { batch[$0 - 1].keysBehind == 0 }
        let isSplit = choices.chance(permille: isBehind(connection) ? 900 : 300)
        let end = isSplit ? choices.pick(Array(ends)) : nil
        let arrival = delays.within(ClusterClient.delay)
        let first = Array(batch[..<(end ?? batch.count)])
        world.schedule(.requests(ClusterBatch(connection, first)), after: arrival)
        guard let end else { return }
        var pause = delays.within(ClusterClient.delay)
        if !isAtPeace, batch[0].isRetrieval, choices.chance(permille: 500) {
            // Delay one node's answers, so that another node finishes later commands first.
            let slow = choices.pick(nodes.indices.filter { $0 != connection.machine }) ?? 0
            world.network[from: slow, to: connection.machine].cloggedUntil =
                world.now + delays.within(ClusterClient.haste)
            pause = delays.within(0...20_000_000)
        }
        world.schedule(
            .requests(ClusterBatch(connection, Array(batch[end...]))), after: arrival + pause)
    }

    /// Returns true if a connection's loop still uses an older table than its process has.
    private func isBehind(_ connection: ClusterConnection) -> Bool {
        guard let process = nodes[connection.machine].process, process.bootID == connection.bootID
        else { return false }
        return process.loops[connection.loop].router.forwarder.epoch != process.table?.epoch ?? 0
    }

    /// Schedules a client's next action.
    private mutating func next(_ number: Int, after delay: Int64) {
        clients[number].sequence += 1
        world.schedule(.client(number, sequence: clients[number].sequence), after: delay)
    }

    /// Closes a client's connection, leaving its outstanding operations with unknown outcomes.
    private mutating func hangUp(_ number: Int) throws(Finding) {
        clients[number].connection?.isWanted = false
        clients[number].connection = nil
        for operation in clients[number].open { try ledger.answered(operation, .unknown) }
        clients[number].open.removeAll()
        clients[number].input = []
        next(number, after: choices.within(0...50_000_000))
    }

    /// Returns the client's connection, reconnecting occasionally, or nil if no node is up.
    private mutating func connect(_ number: Int) -> ClusterConnection? {
        if let connection = clients[number].connection, connection.isOpen,
            clients[number].loyalty > 0
        {
            clients[number].loyalty -= 1
            return connection
        }
        clients[number].connection?.isWanted = false
        clients[number].connection = nil
        if let lure, nodes[lure].process != nil, choices.chance(permille: 500) {
            return connect(number, to: lure)
        }
        guard let index = choices.pick(nodes.indices.filter { nodes[$0].process != nil }) else {
            return nil
        }
        return connect(number, to: index)
    }

    mutating func connect(
        _ number: Int, to index: Int, loop: Int? = nil
    ) -> ClusterConnection? {
        guard let process = nodes[index].process else { return nil }
        let loop = process.loops[loop ?? choices.below(Self.loopsPerNode)]
        let connection = ClusterConnection(
            client: number, machine: index, bootID: process.bootID, loop: loop.number,
            &loop.router)
        loop.ends[connection.number] = .client(connection)
        loop.connections.append(connection)
        clients[number].input = []
        clients[number].connection = connection
        clients[number].loyalty = Int(choices.within(1...30))
        return connection
    }

    /// Handles the node's end of a connection closing.
    mutating func closed(_ connection: ClusterConnection) {
        connection.isOpen = false
        guard connection.isWanted else { return }
        send(ClusterReplies(connection, [], closes: true))
    }

    /// Sends replies to a client, to arrive after all earlier ones.
    mutating func send(_ replies: ClusterReplies) {
        let connection = replies.connection
        connection.lastArrival = max(
            connection.lastArrival, world.now + delays.within(ClusterClient.delay))
        world.schedule(.replies(replies), after: connection.lastArrival - world.now)
    }

    /// Delivers replies to their client.
    mutating func deliver(_ replies: ClusterReplies) throws(Finding) {
        let number = replies.connection.client
        guard clients[number].connection === replies.connection else { return }
        clients[number].input += replies.bytes
        while let answers = try clients[number].takeReply(keys) {
            for (operation, bytes) in answers { try answered(number, operation, bytes) }
        }
        if replies.closes { return try hangUp(number) }
        if clients[number].open.isEmpty, !isStopped {
            next(number, after: choices.within(ClusterClient.rest))
        }
    }

    private mutating func answered(
        _ number: Int, _ operation: ClusterOperation, _ bytes: [UInt8]
    ) throws(Finding) {
        let reply = ClusterReply(bytes, to: operation)
        world.note("client \(number) is told \(reply) to #\(operation.number)")
        try ledger.answered(operation, reply)
        clients[number].lastReply = reply
        if let token = ClusterReply.fillToken(bytes) {
            world.coverage.add(.fillsGranted)
            try ledger.granted(token, by: operation)
            clients[number].tokens[operation.key] = token
        }
        if operation.kind == .fill {
            world.coverage.add(reply == .done ? .fillsStored : .fillsRefused)
        }
        if case .hit(_, let version?) = reply {
            clients[number].versions[operation.key] = version
        }
    }

    // MARK: Commands

    /// Generates a client's next batch at random.
    private mutating func makeBatch(_ number: Int) -> [ClusterOperation] {
        // Some clients fill a key late, and some never do.
        if let key = clients[number].tokens.firstIndex(where: { $0 > 0 }),
            choices.chance(permille: 200)
        {
            defer { clients[number].tokens[key] = 0 }
            if choices.chance(permille: 700) { return [make(.fill, key, number)] }
        }
        if choices.chance(permille: 70), let write = makeFencedWrite(number) { return [write] }
        let key = choices.below(keys.count)
        let isBehind = clients[number].connection.map(isBehind) ?? false
        switch isBehind && choices.chance(permille: 500) ? 16 : choices.below(100) {
        case 0..<8:
            // A connection must read its own write, even one sent with `noreply`.
            let read: ClusterOperation.Kind = choices.chance(permille: 500) ? .get : .gets
            let set = make(.set, key, number, isQuiet: true)
            // Consecutive reads are forwarded to their owner together.
            let other = choices.chance(permille: 500) ? [choices.below(keys.count)] : []
            return [set] + other.map { make(read, $0, number) }
                + [make(read, key, number, behind: true)]
        case 8..<13:
            return [
                make(.delete, key, number, isQuiet: true), make(.add, key, number, behind: true),
            ]
        case 13..<16:
            return [
                make(.set, key, number, isQuiet: true), make(.set, key, number, isQuiet: true),
                make(.metaGet, key, number, behind: true),
            ]
        case 16..<20:
            // A read must not see a write that follows it.
            let read: ClusterOperation.Kind = choices.chance(permille: 500) ? .gets : .metaGet
            return [make(read, key, number), make(.set, key, number)]
        case 20..<28:
            // A multi-key retrieval: each key is routed separately, and keys with the same owner
            // are forwarded together.
            let kind: ClusterOperation.Kind = choices.chance(permille: 500) ? .get : .gets
            let count = Int(choices.within(2...6))
            return (1...count).map {
                make(kind, choices.below(keys.count), number, keysBehind: count - $0)
            }
        case 28..<31:
            // A pipeline of single-key reads, which may be forwarded together.
            return (0..<Int(choices.within(2...4))).map { _ in
                make(.get, choices.below(keys.count), number)
            }
        default: return [make(kind(of: key, number), key, number)]
        }
    }

    private mutating func kind(of key: Int, _ number: Int) -> ClusterOperation.Kind {
        switch choices.below(100) {
        case 0..<20: .get
        case 20..<40: .gets
        case 40..<47: .metaGet
        case 47..<51: choices.chance(permille: 500) ? .vivify : .patientRead
        case 51..<68: .set
        case 68..<74: .add
        case 74..<82: .delete
        case 82..<88: isCounter(key) ? .increment : .metaSet
        default: clients[number].versions[key] > 0 ? .cas : .gets
        }
    }

    /// Returns true for the last quarter of the keys, which hold numbers.
    private func isCounter(_ key: Int) -> Bool { key >= keys.count - keys.count / 4 }

    /// Creates an operation; with `behind`, it must observe the preceding quiet write to its key.
    mutating func make(
        _ kind: ClusterOperation.Kind, _ key: Int, _ number: Int, isQuiet: Bool = false,
        behind: Bool = false, keysBehind: Int = 0, fence: UInt64 = 0
    ) -> ClusterOperation {
        operations += 1
        world.coverage.add(.operations)
        var floor = ledger.floor(key)
        if behind { floor.began = max(floor.began, world.now) }
        let isSet = kind == .set || kind == .fenced
        let mayEnd = isSet && !isStopped && choices.chance(permille: 150)
        let seconds = mayEnd ? Int(choices.within(1...3)) : 0
        return ClusterOperation(
            number: operations, client: number, kind: kind, key: key, isQuiet: isQuiet,
            keysBehind: keysBehind,
            text: text(kind, key, number, isQuiet: isQuiet, seconds, fence), seconds: seconds,
            token: kind == .fill ? clients[number].tokens[key] : 0, fence: fence,
            began: world.now, floor: floor)
    }

    private func text(
        _ kind: ClusterOperation.Kind, _ key: Int, _ number: Int, isQuiet: Bool,
        _ seconds: Int, _ fence: UInt64
    ) -> String {
        let name = "key-\(key)"
        let value = isCounter(key) ? "\(operations)00000" : "v\(operations)"
        let size = value.utf8.count
        let ending = isQuiet ? " noreply\r\n" : "\r\n"
        switch kind {
        case .get: return "get \(name)\r\n"
        case .gets: return "gets \(name)\r\n"
        case .metaGet: return "mg \(name) v c\r\n"
        case .vivify: return "mg \(name) v c N30\r\n"
        case .patientRead: return "mg \(name) v c N30 P\(1 + operations % 1_500)\r\n"
        case .set: return "set \(name) 0 \(seconds) \(size)\(ending)\(value)\r\n"
        case .add: return "add \(name) 0 0 \(size)\(ending)\(value)\r\n"
        case .cas:
            let version = clients[number].versions[key]
            return "cas \(name) 0 0 \(size) \(version)\(ending)\(value)\r\n"
        case .delete: return "delete \(name)\(ending)"
        case .increment: return "incr \(name) 1\(ending)"
        case .fill:
            return "ms \(name) \(size) c C\(clients[number].tokens[key])\r\n\(value)\r\n"
        case .fenced:
            return "ms \(name) \(size) c T\(seconds) G\(fence)\r\n\(value)\r\n"
        case .metaSet: return "ms \(name) \(size) c\r\n\(value)\r\n"
        }
    }
}
