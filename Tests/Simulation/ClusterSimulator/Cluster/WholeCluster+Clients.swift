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
        if let place = batch.firstIndex(where: \.isUpload) {
            // Tables, flushes and copies may change while the value is on its way.
            let arrival = delays.within(ClusterClient.delay)
            // A drill expects the clients' last commands to finish promptly.
            let isSlow = !isAtPeace && delays.chance(permille: 300)
            let pause = delays.within(0...(isSlow ? 400_000_000 : 20_000_000))
            let (line, rest) = (Array(batch[...place]), Array(batch[place...]))
            world.schedule(.requests(ClusterBatch(connection, line)), after: arrival)
            return world.schedule(
                .requests(ClusterBatch(connection, rest)), after: arrival + 1 + pause)
        }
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
        } else if !isAtPeace, batch[0].isPlainRead, filling.random.chance(permille: 300) {
            // Another thread uses the connection while the first read may wait for a fill.
            pause = filling.random.within(0...50_000_000)
        }
        world.schedule(
            .requests(ClusterBatch(connection, Array(batch[end...]))), after: arrival + pause)
    }

    /// Returns true if a connection's loop still uses an older table than its process has.
    func isBehind(_ connection: ClusterConnection) -> Bool {
        guard let process = nodes[connection.machine].process, process.bootID == connection.bootID
        else { return false }
        return process.loops[connection.loop].router.epoch != process.table?.epoch ?? 0
    }

    /// Schedules a client's next action.
    private mutating func next(_ number: Int, after delay: Int64) {
        clients[number].sequence += 1
        world.schedule(.client(number, sequence: clients[number].sequence), after: delay)
    }

    /// Closes a client's connection, leaving its outstanding operations with unknown outcomes.
    mutating func hangUp(_ number: Int) throws(Finding) {
        clients[number].connection?.isWanted = false
        clients[number].connection = nil
        // A write of a backed-up key whose slow reply has begun can report a failure only this way.
        if clients[number].open.first?.isBackedUp == true { clients[number].lastReply = .unknown }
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
        guard let index = choices.pick(nodes.withGuests.filter(\.takesClients))?.index else {
            return nil
        }
        return connect(number, to: index)
    }

    mutating func connect(
        _ number: Int, to index: Int, loop: Int? = nil
    ) -> ClusterConnection? {
        guard let process = nodes[index].process else { return nil }
        let loop = process.loops[loop ?? choices.below(Self.loopsPerNode)]
        filling.connections += 1
        let connection = ClusterConnection(
            client: number, serial: filling.connections, machine: index, bootID: process.bootID,
            loop: loop.number, &loop.router)
        connection.isBinary = number != ClusterClient.driller && choices.chance(permille: 200)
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
            for (place, (operation, bytes)) in answers.enumerated() {
                let later = answers[(place + 1)...].map(\.0) + clients[number].open
                try answered(number, operation, bytes, before: later)
            }
        }
        if !clients[number].input.isEmpty, replies.bytes.count <= 2 {
            world.coverage.add(.slowReplies)
        }
        if replies.closes { return try hangUp(number) }
        if clients[number].open.isEmpty, !isStopped {
            next(number, after: clients[number].fill?.delay ?? choices.within(ClusterClient.rest))
        }
    }

    private mutating func answered(
        _ number: Int, _ operation: ClusterOperation, _ bytes: [UInt8],
        before later: [ClusterOperation]
    ) throws(Finding) {
        let reply = ClusterReply(bytes, to: operation)
        world.note("client \(number) is told \(reply) to #\(operation.number)")
        guard let connection = clients[number].connection else { return }
        // Backed-up keys are never discarded or hidden.
        if !ledger.wasBackedUp[operation.key] {
            try judgeReopened(operation, reply, over: connection)
            try judgeHidden(operation, reply, over: connection)
        }
        if try !judgeSoftAnswer(reply, to: operation, over: connection, before: later) {
            try ledger.answered(operation, reply)
            PromiseLedger.order(later, behind: operation, reply) {
                keys[$0].starts(with: operation.prefix)
            }
        }
        try judgeBackups(of: operation, reply)
        if operation.isBinary { world.coverage.add(.binaryResponses) }
        clients[number].lastReply = reply
        if reply == .miss, operation.isPlainRead { planFill(of: operation.key, number) }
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
}
