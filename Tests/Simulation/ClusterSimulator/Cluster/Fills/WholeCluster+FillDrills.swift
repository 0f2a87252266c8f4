// Fills in a healed and quiet cluster, through members and guests, whose outcome is certain:
//
// - Several readers of a missing key get one miss, and the others get the value.
// - If the holder disconnects, one of the others gets a miss.
// - A holder does not wait for another key, and its own flush does not overtake its fill.
// - Before a slow fill's item expires, exactly one reader gets a miss, even if all have copies.

import Primitives
import Routing

/// A key, and the clients that read it in a drill.
private struct Stampede {
    let key: Int
    let owner: Int
    /// The nodes that the readers connect to.
    let machines: [Int]
    let readers = FillHabits.separateClients
}

extension WholeCluster {
    private static let millisecond: Int64 = 1_000_000
    /// The time for a few round trips, which is far below any wait for a fill.
    private static let promptly = 60 * millisecond
    /// The number of fills after which a node has forgotten a pattern's bad past.
    private static let trainingFills = 12

    mutating func drillFills() throws(Finding) {
        guard !options.hasFlash, let (key, owner) = drawOwnedKey(), !ledger.wasBackedUp[key],
            nodes[owner].protocolVersion >= PeerVersions.callers
        else { return }
        areClientsHeld = true
        defer { areClientsHeld = false }
        try run(atMost: 2 * ClusterClient.patience) { $0.clients.allSatisfy(\.open.isEmpty) }
        let usable = nodes.withGuests.filter {
            $0.takesClients && $0.protocolVersion >= PeerVersions.callers
                && keys[key].starts(with: $0.guest?.prefix ?? [])
        }
        let guests = usable.filter { $0.guest != nil }.map(\.index)
        let drawn = FillHabits.separateClients.map { _ in filling.random.pick(usable)?.index }
        let stampede = Stampede(key: key, owner: owner, machines: guests + drawn.compactMap(\.self))
        guard let epoch = topologies.keys.max(), servedKeys(of: owner).contains(key) else { return }
        world.note("drill: clients of \(stampede.machines) fill key-\(key) of m\(owner)")
        let complaint = try complaint(about: stampede)
        for reader in stampede.readers { try hangUp(reader) }
        // A new table ends all waits, and may move the key.
        guard let complaint, epoch == topologies.keys.max() else { return }
        throw Finding("a miss causes one fill", "key-\(key): \(complaint)")
    }

    private mutating func complaint(about stampede: Stampede) throws(Finding) -> String? {
        // New accounts have no hang-ups that would shorten their waits.
        filling.connections += FillHabits.accountSize
        for (reader, machine) in zip(stampede.readers, stampede.machines) {
            try hangUp(reader)
            guard connect(reader, to: machine) != nil else { return nil }
        }
        // Opening a link may take longer than a fill.
        for reader in stampede.readers { try perform(.set, stampede.key, as: reader) }
        try train(stampede)
        if let complaint = try shareFill(stampede) { return complaint }
        if let complaint = try holdTwoLeases(stampede) { return complaint }
        if let complaint = try flushAndFill(stampede) { return complaint }
        world.coverage.add(.stampedesDrilled)
        return filling.random.chance(permille: 500) ? try refreshEarly(stampede) : nil
    }

    /// Teaches the owner that fills are quick, and that one may take 120 ms.
    private mutating func train(_ stampede: Stampede) throws(Finding) {
        let (key, filler) = (stampede.key, ClusterClient.driller)
        _ = try connectDriller(to: stampede.owner)
        for round in 1...Self.trainingFills {
            try perform(.delete, key, as: filler)
            try perform(.get, key, as: filler)
            if round == Self.trainingFills { try run(until: world.now + 2 * Self.promptly) }
            try perform(.set, key, as: filler)
        }
    }

    private mutating func shareFill(_ stampede: Stampede) throws(Finding) -> String? {
        try perform(.delete, stampede.key, as: ClusterClient.driller)
        var waiting = stampede.readers
        for reader in waiting { issue(.get, stampede.key, as: reader) }
        for closes in filling.random.chance(permille: 500) ? [true, false] : [false] {
            try run(until: world.now + Self.promptly)
            let answered = waiting.filter { clients[$0].open.isEmpty }
            guard answered.count == 1, let holder = answered.first,
                let connection = clients[holder].connection
            else { return "of clients \(waiting), \(answered) get a miss" }
            waiting.removeAll { $0 == holder }
            guard closes else {
                try perform(.set, stampede.key, as: holder)
                break
            }
            try hangUp(holder)
            let (machine, loop) = (connection.machine, connection.loop)
            wake(LoopAddress(machine: machine, bootID: connection.bootID, loop: loop), after: 1_000)
            _ = connect(holder, to: machine, loop: loop)
        }
        try run(atMost: Self.promptly) { $0.clients.allSatisfy(\.open.isEmpty) }
        return waiting.first { !hasHit($0) }.map { "client \($0) does not get the value" }
    }

    private mutating func holdTwoLeases(_ stampede: Stampede) throws(Finding) -> String? {
        let (first, second) = (stampede.readers[0], stampede.readers[1])
        let others = servedKeys(of: stampede.owner).filter { !ledger.wasBackedUp[$0] }
        guard let other = others.first(where: { $0 != stampede.key }) else { return nil }
        for (key, holder) in [(stampede.key, first), (other, second)] {
            try perform(.set, key, as: ClusterClient.driller)
            try perform(.delete, key, as: ClusterClient.driller)
            try perform(.get, key, as: holder)
        }
        let read = try perform(.get, stampede.key, as: second)
        try perform(.set, other, as: second)
        try perform(.set, stampede.key, as: first)
        return read.waitsSince == nil ? nil : "\(read.brief) waits although it holds key-\(other)"
    }

    private mutating func flushAndFill(_ stampede: Stampede) throws(Finding) -> String? {
        let (key, filler) = (stampede.key, stampede.readers[0])
        guard clients[filler].connection?.isBinary == false else { return nil }
        try perform(.delete, key, as: ClusterClient.driller)
        try perform(.get, key, as: filler)
        try perform(.flush, key, as: filler)
        let fill = try perform(.set, key, as: filler)
        return fill.executions == 0 || fill.after != nil ? nil : "a flush overtakes its sender"
    }

    /// Stores a slow fill for 2 s, whose refresh is due after two thirds of that time.
    private mutating func refreshEarly(_ stampede: Stampede) throws(Finding) -> String? {
        let (key, filler) = (stampede.key, ClusterClient.driller)
        try perform(.delete, key, as: filler)
        try perform(.get, key, as: filler)
        let waiter = issue(.get, key, as: stampede.readers[0])
        try run(until: world.now + Self.longestFillWait.nanoseconds + Self.promptly)
        guard waiter.isAnswered else { return "\(waiter.brief) waits for too long" }
        guard let stored = try perform(.set, key, as: filler, seconds: 2).executedAt else {
            return nil
        }
        var readers = stampede.readers
        guard try misses(of: key, by: readers, until: stored + 1_200 * Self.millisecond) == 0 else {
            return "a read misses long before the expiry"
        }
        let holders = readers.filter { hasCopy(of: key, $0) }
        if !holders.isEmpty { readers = holders }
        let count = try misses(of: key, by: readers, until: stored + 1_800 * Self.millisecond)
        world.coverage.add(.refreshesDrilled)
        return count == 1 ? nil : "clients \(readers) get \(count) misses before the expiry"
    }

    /// Lets some clients read a key several times before `end`, and returns the number of misses.
    private mutating func misses(of key: Int, by readers: [Int], until end: Int64) throws(Finding)
        -> Int
    {
        var count = 0
        for left in (1...4).reversed() {
            try run(until: world.now + (end - world.now) / Int64(left))
            for reader in readers { issue(.get, key, as: reader) }
            try run(atMost: Self.promptly) { $0.clients.allSatisfy(\.open.isEmpty) }
            count += readers.count { !hasHit($0) }
        }
        return count
    }

    // MARK: The clients

    private func hasHit(_ client: Int) -> Bool {
        if case .hit? = clients[client].lastReply { true } else { false }
    }

    /// Returns true if a client's node has a copy of a key, in a shard or in shared memory.
    private func hasCopy(of key: Int, _ client: Int) -> Bool {
        guard let machine = clients[client].connection?.machine else { return false }
        return nodes[machine].process?.shards[key % Self.shardsPerNode].copy(of: keys[key]) != nil
            || !nearCopies(of: key, on: nodes[machine]).isEmpty
    }

    /// Sends a command over a client's connection without waiting for its reply.
    @discardableResult
    private mutating func issue(
        _ kind: ClusterOperation.Kind, _ key: Int, as client: Int, seconds: Int = 0
    ) -> ClusterOperation {
        let prefix = kind == .flush ? "key-\(key)" : nil
        let operation = make(kind, key, client, seconds: seconds, prefix: prefix)
        guard let connection = clients[client].connection else { return operation }
        world.note("client \(client) to m\(connection.machine): \(operation.brief)")
        // The client's own timer would take the open command for one that has timed out.
        clients[client].sequence += 1
        clients[client].open.append(operation)
        clients[client].lastReply = nil
        world.schedule(
            .requests(ClusterBatch(connection, [operation])),
            after: delays.within(ClusterClient.delay))
        return operation
    }

    /// Sends a command over a client's connection, and waits for its reply.
    @discardableResult
    private mutating func perform(
        _ kind: ClusterOperation.Kind, _ key: Int, as client: Int, seconds: Int = 0
    ) throws(Finding) -> ClusterOperation {
        let operation = issue(kind, key, as: client, seconds: seconds)
        try run(atMost: Self.outagePatience) { $0.clients[client].open.isEmpty }
        return operation
    }
}
