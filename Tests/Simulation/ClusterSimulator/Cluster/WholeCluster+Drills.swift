// Checks that every key can be written and read through every node of a healthy cluster.

import Primitives
import Routing

extension WholeCluster {
    /// The timeout for a command in a drill.
    static let drillPatience: Int64 = 1_000_000_000
    /// The 5 s for which a write may wait for its key's next owner, plus clock drift and delays.
    static let outagePatience: Int64 = 5_300_000_000
    /// The 3 s for which a command may wait for a returning member's arcs, plus clock drift.
    static let returnPatience: Int64 = 3_100_000_000

    mutating func drill() throws(Finding) {
        isStopped = true
        // Let the operations in flight finish.
        try run(until: world.now + 100_000_000)
        let end = world.now + Self.returnPatience
        while hasPausedCommands, world.now < end { try run(until: world.now + 100_000_000) }
        for number in clients.indices {
            clients[number].open.removeAll()
            clients[number].connection = nil
        }
        for key in keys.indices {
            let writer = key % nodes.count
            let written = try carryOut(.set, key, at: writer)
            guard case .done = written.reply else {
                throw Finding(
                    "a healed cluster serves",
                    "\(written.operation.brief) through m\(writer) is told \(written.reply)")
            }
            for reader in nodes.indices {
                let read = try carryOut(.gets, key, at: reader)
                guard case .hit(let value, _) = read.reply,
                    value == written.operation.after?.value
                else {
                    throw Finding(
                        "a healed cluster serves",
                        "\(read.operation.brief) through m\(reader) is told \(read.reply)")
                }
            }
        }
        try drillOversize()
    }

    /// True if a node holds back a command that it may still execute.
    private var hasPausedCommands: Bool {
        let loops = nodes.flatMap { $0.process?.loops ?? [] }
        return loops.contains { $0.connections.contains(where: \.isPaused) }
    }

    /// Sends an oversize value through each node; no node may then return the old value.
    private mutating func drillOversize() throws(Finding) {
        for index in nodes.indices {
            let key = index % keys.count
            let refused = try carryOut(.oversize, key, at: index)
            let read = try carryOut(.gets, key, at: (index + 1) % nodes.count)
            guard refused.reply == .tooLarge, read.reply == .miss else {
                throw Finding(
                    "an oversize value deletes the old one",
                    "\(refused.operation.brief) through m\(index) is told \(refused.reply),"
                        + " and a read is told \(read.reply)")
            }
        }
    }

    /// Runs one command through one node with the drill client and waits for the reply.
    mutating func carryOut(
        _ kind: ClusterOperation.Kind, _ key: Int, at index: Int, loop: Int? = nil,
        fence: UInt64 = 0, seconds: Int? = nil, patience: Int64 = drillPatience
    ) throws(Finding) -> (operation: ClusterOperation, reply: ClusterReply) {
        let driller = ClusterClient.driller
        let operation = make(kind, key, driller, fence: fence, seconds: seconds)
        sendAsDriller(operation, over: try connectDriller(to: index, loop: loop))
        var end = world.now + patience
        while clients[driller].lastReply == nil, world.now < end {
            try run(until: world.now + 1_000_000)
            // A write whose owner was lost waits for the delete that its node then owes.
            let owed = nodes[index].process?.loops[0].host.memory.outages
            // A backed-up key waits as long, and a new process's first table may still list it.
            if operation.isBackedUp || !operation.isPlainRead && owed?.contains(hashes[key]) == true
            {
                end = max(end, operation.began + Self.outagePatience)
            }
            let longest = operation.began + Self.returnPatience + Self.drillPatience
            end = max(end, min(returnAwaitedUntil + Self.drillPatience, longest))
        }
        guard let reply = clients[driller].lastReply else {
            throw Finding(
                "a healed cluster serves", "\(operation.brief) through m\(index) has no answer")
        }
        return (operation, reply)
    }

    /// Gives the drill client a new connection to a node.
    mutating func connectDriller(
        to index: Int, loop: Int? = nil
    ) throws(Finding) -> ClusterConnection {
        let driller = ClusterClient.driller
        clients[driller].connection?.isWanted = false
        clients[driller].open = []
        guard let connection = connect(driller, to: index, loop: loop) else {
            throw Finding("a healed cluster serves", "m\(index) is down")
        }
        return connection
    }

    /// Sends a command of the drill client without waiting for its reply.
    mutating func sendAsDriller(_ operation: ClusterOperation, over connection: ClusterConnection) {
        clients[ClusterClient.driller].open.append(operation)
        clients[ClusterClient.driller].lastReply = nil
        world.schedule(
            .requests(ClusterBatch(connection, [operation])),
            after: delays.within(ClusterClient.delay))
    }
}
