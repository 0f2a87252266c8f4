// Flushes that clients send among their other commands.
//
// As on a real node, a flush is registered when it is read, and goes to the control plane once its
// connection's earlier commands are answered. That connection waits for the answer. The router's
// `FlushBarrier` orders the commands of all other connections.

import ControlPlane
import DataPlane
import Primitives
import Routing

/// A client's flush, from the moment that its node reads it.
final class ClientFlush {
    /// The time for which a flush must delay later commands, as the manual says.
    static let longestDelay = Duration.seconds(1)

    let operation: ClusterOperation
    let loop: LoopAddress
    /// The flush's number in its node's `PendingFlushes`.
    let number: UInt64
    /// The node's clock when it read the flush.
    let readAt: Instant
    /// True once the flush is on its way to the control plane.
    var isPosted = false
    /// True or false once the flush has succeeded or failed.
    var hasSucceeded: Bool?

    init(_ operation: ClusterOperation, _ loop: ClusterLoop, number: UInt64) {
        (self.operation, self.number) = (operation, number)
        (self.loop, readAt) = (loop.address, loop.clock)
    }

    /// Returns true if commands on `key` must still be ordered after this flush.
    func holds(_ key: [UInt8], at now: Instant) -> Bool {
        hasSucceeded == nil && key.starts(with: operation.prefix)
            && now < readAt.advanced(by: Self.longestDelay)
    }
}

extension WholeCluster {
    mutating func beginFlush(
        _ operation: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) {
        guard let memory = process(loop.address)?.memory else { return }
        world.coverage.add(.clientFlushes)
        let flush = ClientFlush(operation, loop, number: memory.flushes.begin(operation.prefix))
        loop.router.noteFlush(by: connection.routing)
        memory.noteFlush(sentBy: operation.caller.process)
        loop.router.beginFlush(operation.prefix, number: flush.number)
        memory.clientFlushes.append(flush)
        loop.knownFlushes.append(flush)
        (connection.flush, connection.readAhead) = (flush, 0)
        if !loop.router.hasOutstanding(connection.number) { post(flush) }
    }

    /// Tells the router of its node's flushes, and continues this loop's own; once per turn.
    mutating func reviewFlushes(_ loop: ClusterLoop) throws(Finding) {
        let memory = loop.host.memory
        loop.router.reviewFlushes(memory.flushes.progress) { memory.flushes.prefixes }
        loop.knownFlushes = memory.clientFlushes
        for connection in loop.connections where connection.isOpen {
            guard let flush = connection.flush,
                !loop.router.hasOutstanding(connection.number)
            else { continue }
            post(flush)
            guard let hasSucceeded = flush.hasSucceeded else { continue }
            connection.flush = nil
            compose(for: connection.number, loop)
            if !flush.operation.isQuiet {
                loop.reply.bytes.append(
                    hasSucceeded ? "OK\r\n" : "SERVER_ERROR outcome unknown\r\n")
            } else if !hasSucceeded {
                loop.router.cutOff(&connection.routing, behind: &loop.reply)
            }
            if !connection.isPaused { readWaiting(of: connection, loop) }
        }
        try closeCutConnections(loop)
    }

    /// Handles the flush of a connection that closes; it is cancelled if the connection was cut.
    mutating func abandon(_ flush: ClientFlush, isCut: Bool) {
        if isCut && !flush.isPosted { end(flush, hasSucceeded: false) } else { post(flush) }
    }

    private mutating func post(_ flush: ClientFlush) {
        guard !flush.isPosted else { return }
        flush.isPosted = true
        world.schedule(.clientFlush(flush), after: delays.within(5_000...500_000))
    }

    /// Passes a flush to its node's control plane.
    mutating func ask(_ flush: ClientFlush, _ action: ClusterAction) throws(Finding) {
        let (index, prefix) = (flush.loop.machine, flush.operation.prefix)
        guard process(flush.loop) != nil, !postponeControl(action, for: index) else { return }
        // A guest passes the flush to a member.
        guard flush.hasSucceeded == nil,
            let index = nodes[index].guest == nil ? index : reachableMember(from: index)?.index
        else { return end(flush, hasSucceeded: false) }
        flush.operation.executions = 1
        flush.operation.executedAt = world.now
        try self.flush(
            prefix.isEmpty ? nil : String(decoding: prefix, as: UTF8.self), at: index, for: flush)
    }

    /// Records that a flush has succeeded or failed, and wakes its node's loops.
    mutating func end(_ flush: ClientFlush, hasSucceeded: Bool) {
        guard let process = process(flush.loop), flush.hasSucceeded == nil else { return }
        flush.hasSucceeded = hasSucceeded
        process.memory.flushes.end(flush.number)
        process.memory.clientFlushes.removeAll { $0 === flush }
        for loop in process.loops { wake(loop.address, after: delays.within(1_000...200_000)) }
    }

    /// Leaves a command in its connection's input until the router resumes the connection.
    mutating func waitForFlush(
        _ operation: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) {
        world.coverage.add(.flushesAwaited)
        world.note("\(operation.brief) waits for a flush at m\(loop.address.machine)")
        connection.waiting.insert(operation, at: 0)
        (connection.isPaused, connection.readAhead, connection.isInLine) = (true, 0, false)
    }

    // MARK: The observer

    /// Records which flushes a node had read before a command; a read must not see their items.
    func noteEarlierFlushes(of operation: ClusterOperation, _ loop: ClusterLoop) {
        let key = keys[operation.key]
        let earlier =
            operation.earlierFlushes ?? loop.knownFlushes.filter { $0.holds(key, at: loop.clock) }
        operation.earlierFlushes = earlier
        guard operation.isPlainRead else { return }
        for flush in earlier where flush.hasSucceeded == true || flush.holds(key, at: loop.clock) {
            operation.floor.raise(began: flush.operation.began, version: 0)
        }
    }

    /// Checks that a write does not proceed while an earlier flush could still remove its item.
    func judgeFlushOrder(of operation: ClusterOperation, _ loop: ClusterLoop) throws(Finding) {
        guard !operation.isPlainRead,
            let flush = operation.earlierFlushes?.first(where: {
                $0.holds(keys[operation.key], at: loop.clock)
            })
        else { return }
        throw Finding(
            "a write waits for the flushes before it",
            "\(operation.brief) overtakes \(flush.operation.brief) at m\(loop.address.machine)")
    }
}
