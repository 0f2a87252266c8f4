// The simulator's version of `DataLoop`: executes commands for the node's own keys and passes all
// others to the router.

import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// Serves a client's command, or one key of a multi-key retrieval.
    mutating func serve(
        _ operation: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) throws(Finding) {
        guard connection.isOpen, isRead(operation, of: connection, loop) else { return }
        loop.compose(for: connection.number)
        let isPart = connection.isInLine || operation.keysBehind > 0
        connection.isInLine = operation.keysBehind > 0
        let isAnswered = try execute(operation, isPart: isPart, .client(connection), nil, loop)
        guard operation.isRetrieval, isPart ? !connection.isInLine : isAnswered else { return }
        sendGathered(connection, loop)
        loop.reply.bytes.append(ReplyText.end)
    }

    /// Serves a request or message frame from another node.
    mutating func serve(_ frame: ClusterFrame, _ loop: ClusterLoop) throws(Finding) {
        let peer = loop.peer(of: frame)
        guard !peer.isPaused else { return peer.waiting.append(frame) }
        loop.compose(for: peer.number)
        var header = frame.header
        guard header.kind == .request || header.kind == .unorderedRead else {
            return try take(frame, from: peer, loop)
        }
        if has(.epochIgnored) { header.epoch = 0 }
        if has(.forwardAfterDeadline) { header.deadline = Instant(nanoseconds: .max) }
        if loop.router.forwarder.mustWaitForTable(header.epoch, peer.number) {
            return peer.waiting.append(frame)
        }
        if let refusal = loop.router.refusal(of: header) {
            world.coverage.add(refusal == .behind ? .refusedBehind : .refusedExpired)
            return loop.router.refuse(header.identifier, refusal, into: &loop.reply.bytes)
        }
        loop.router.beginRequest(
            header.identifier, deadline: header.deadline,
            isUnordered: header.kind == .unorderedRead,
            into: &loop.reply)
        for line in loop.router.served?.isOverdue == true ? [] : frame.lines {
            for operation in line {
                _ = try execute(operation, isPart: line.count > 1, .peer(peer), frame, loop)
            }
            if line.first?.isRetrieval == true { loop.reply.bytes.append(ReplyText.end) }
        }
        frame.payload.withUnsafeBytes {
            loop.router.endRequest($0, of: peer.number, into: &loop.reply)
        }
    }

    private mutating func take(
        _ frame: ClusterFrame, from peer: ClusterPeer, _ loop: ClusterLoop
    ) throws(Finding) {
        let start = loop.reply.bytes.count
        do {
            try frame.payload.withUnsafeBytes {
                try loop.router.handleMessage(
                    frame.header, $0, of: frame.node, over: peer.number, answer: &loop.reply.bytes)
            }
        } catch { throw Finding("messages survive their encoding", "\(frame.header): \(error)") }
        try judge(frame, answer: Array(loop.reply.bytes.unsafeBytes[start...]), loop)
    }

    /// Executes or routes a command; returns true if it was executed locally.
    private mutating func execute(
        _ operation: ClusterOperation, isPart: Bool, _ end: ClusterEnd,
        _ frame: ClusterFrame?, _ loop: ClusterLoop
    ) throws(Finding) -> Bool {
        let (key, hash, number) = (keys[operation.key], hashes[operation.key], end.number)
        var place = verdict(loop, operation.key).map { KeyPlace($0, isPeer: frame != nil) }
        place = place?.seen(byRead: operation.command.isCopyRead)
        if has(.epochIgnored), place == .moved { place = .here(notBefore: .lowest) }
        if case .here(let notBefore) = place {
            if let frame { try judgeDeadline(frame, loop) }
            return try execute(operation, notBefore, isPart: isPart, end, frame, loop)
        }
        var route: KeyRoute? = loop.router.route(
            operation.command, key.span.bytes, hash, place ?? .withheld,
            isAlone: !isPart && loop.isAlone(end), of: number)
        if case .copy(let held) = route { route = try readCopy(operation, held, end, loop) }
        var command = operation.forPeer(hash, isPart: isPart)
        switch (route, end) {
        case (.member(let member, _), .client(let connection)) where isPart:
            connection.gathered.append(operation)
            key.withUnsafeBytes {
                loop.router.gather(
                    $0, hash, command.verb, exptime: 0, for: member, of: number, behind: &loop.reply
                )
            }
        case (.member(let member, let isToHolder), .client(let connection)):
            command.isToHolder = isToHolder
            if !awaitFill(operation, lostFrom: nil, end, loop) {
                operation.text.withUnsafeBytes {
                    loop.router.forward(command, $0, to: member, of: number, behind: &loop.reply)
                }
                connection.note([operation], loop)
            }
        case (.refused(let reason), .peer):
            world.coverage.add(reason == .moved ? .refusedMoved : .refusedWithheld)
            loop.router.refuseCommand(reason, isPart: isPart)
        case (.refused, .client(let connection)):
            world.coverage.add(.withheld)
            if !command.failure.refuse(into: &loop.reply.bytes) { try cutOff(connection, loop) }
        case (nil, _): return true
        default: throw Finding("a request is forwarded once", operation.brief)
        }
        return false
    }

    /// Executes a command on a key that this node owns, unless the command must wait.
    private mutating func execute(
        _ operation: ClusterOperation, _ notBefore: Version, isPart: Bool, _ end: ClusterEnd,
        _ frame: ClusterFrame?, _ loop: ClusterLoop
    ) throws(Finding) -> Bool {
        let (key, shard) = (keys[operation.key], loop.shard(of: hashes[operation.key]))
        let (notBefore, start) = (loop.host.memory.bound(notBefore), loop.reply.bytes.count)
        let snapshot = ClusterExecution.Snapshot(
            key, in: &shard.shard, at: Moment(loop.clocks, notBefore: notBefore))
        let execution = operation.withCommand(key, isPart: isPart) {
            loop.router.execute(
                $0, of: &end.routing, notBefore: notBefore, in: &shard.shard, reply: &loop.reply)
        }
        if execution.hasRun {
            let reply = Array(loop.reply.bytes.unsafeBytes[start...])
            let seen = ClusterExecution(since: snapshot, in: &shard.shard, reply: reply)
            try judge(seen, of: operation, from: end, loop)
            // Simulated clients never outrun a hand-off, so throttle one at random instead.
            if !isAtPeace, !operation.isPlainRead, delays.chance(permille: 20) {
                loop.router.slowDown(end.number)
            }
        }
        if case .done = execution { return true }
        let goesOn = operation.withCommand(key, isPart: isPart) {
            loop.router.finish(execution, $0, of: &end.routing, behind: &loop.reply)
        }
        note(execution, of: operation, end, frame, loop)
        if case .client(let connection) = end {
            if execution.hasRun {
                world.coverage.add(.fillsAwaited)
                connection.note([operation], loop)
            }
            if !goesOn { try cutOff(connection, loop) }
        }
        return false
    }

    private mutating func readCopy(
        _ operation: ClusterOperation, _ held: HeldKey, _ end: ClusterEnd, _ loop: ClusterLoop
    ) throws(Finding) -> KeyRoute? {
        let (key, hash) = (keys[operation.key], hashes[operation.key])
        let (shard, now) = (loop.shard(of: hash), loop.clocks)
        let seen = shard.peek(key, notBefore: .lowest, at: now)
        let route = operation.withCommand(key) { read in
            loop.router.readCopy(read.key, hash, held, of: end.number) {
                read.readCopy(
                    in: &shard.shard, under: loop.host.memory.leases.cells, at: now,
                    reply: &loop.reply)
            }
        }
        if route == nil { try judgeCopy(seen, readBy: operation, end, loop) }
        return route
    }

    private mutating func awaitFill(
        _ operation: ClusterOperation, lostFrom start: Int?, _ end: ClusterEnd, _ loop: ClusterLoop
    ) -> Bool {
        guard operation.command.meta.waitMilliseconds > 0,
            loop.router.awaitFill(
                operation.command, operation.text, lostFrom: start, of: end.number,
                behind: &loop.reply)
        else { return false }
        world.coverage.add(.fillsAwaited)
        if case .client(let connection) = end { connection.note([operation], loop) }
        return true
    }

    private func sendGathered(_ connection: ClusterConnection, _ loop: ClusterLoop) {
        guard loop.router.isGathering else { return }
        loop.router.sendGathered(behind: &loop.reply)
        connection.noteGathered(loop)
    }
}
