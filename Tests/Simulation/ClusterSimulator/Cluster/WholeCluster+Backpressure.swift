// Clients that read slowly, backlogged links and a full read window.

internal import Routing

extension WholeCluster {
    /// Gives the loops of some processes limits that a few commands reach.
    mutating func tightenLimits(of loop: ClusterLoop) {
        if delays.chance(permille: 400) {
            loop.router.shrinkValues(large: 1, piece: Int(delays.within(6...40)))
        }
        guard delays.chance(permille: 300) else { return }
        loop.router.tightenLimits(
            slots: 2 + Int(delays.within(0...6)), linkRequests: 1 + Int(delays.within(0...5)))
    }

    /// Leaves a command in its connection's input, because the router has not admitted it.
    mutating func waitForAdmission(
        _ operation: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) {
        let isForLink = loop.router.isPaused(connection.number, for: .link)
        let isForArcs = loop.router.isPaused(connection.number, for: .arcs)
        let isForFetch = loop.router.isPaused(connection.number, for: .fetch)
        let other: CoverageEvent = isForFetch ? .fetchesAwaited : .readWindowsAwaited
        world.coverage.add(isForArcs ? .returnsAwaited : isForLink ? .linksAwaited : other)
        if isForArcs { returnAwaitedUntil = world.now + Self.returnPatience }
        world.note("\(operation.brief) is not admitted at m\(loop.address.machine)")
        // The earlier keys of its line are answered meanwhile.
        if loop.router.isGathering { loop.router.sendGathered(behind: &loop.reply) }
        connection.noteGathered(loop)
        connection.waiting.insert(operation, at: 0)
        (connection.isPaused, connection.readAhead) = (true, 0)
    }

    /// Returns true if a client leaves its replies in the router's queue for now.
    mutating func isReadLater(_ number: ConnectionNumber, _ loop: ClusterLoop) -> Bool {
        guard case .client(let connection)? = loop.ends[number] else { return false }
        if connection.readsAt == nil, !isAtPeace, delays.chance(permille: 20) {
            world.coverage.add(.slowReads)
            let delay = delays.within(100_000...50_000_000)
            connection.readsAt = world.now + delay
            wake(loop.address, after: delay)
        }
        return connection.readsAt != nil
    }

    /// Sends the replies of the clients that read again.
    func resumeSlowReaders(of loop: ClusterLoop) {
        for connection in loop.connections where connection.readsAt ?? .max <= world.now {
            connection.readsAt = nil
            loop.router.review(connection.number)
        }
    }
}
