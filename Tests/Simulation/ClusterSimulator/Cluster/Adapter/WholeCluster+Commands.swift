// The simulator's version of `DataLoop`: passes each command to the router, which decides whether
// it runs here, waits or is forwarded.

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
        try closeCutConnections(loop)
        guard connection.isOpen, isRead(operation, of: connection, loop) else { return }
        compose(for: connection.number, loop)
        announce(operation, of: connection, loop)
        operation.isBackedUp = keys[operation.key].withUnsafeBytes { loop.router.isBackedUp($0) }
        operation.addressBound = addressBound(of: operation.key, loop)
        if connection.hasGivenUp, operation.sent.command.verb.hasDataBlock,
            !operation.sent.command.needsMatchingCAS
        {
            return try refuseAbandoned(operation, connection, loop)
        }
        if operation.isUpload && !operation.isLineRead {
            operation.isLineRead = true
            return try beginUpload(operation, connection, loop)
        }
        if operation.kind == .flush { return beginFlush(operation, connection, loop) }
        if operation.kind == .oversize { return try refuseOversize(operation, connection, loop) }
        let floor = operation.floor
        // A line that changes its keys waits for flushes as a whole, before its first key.
        if !connection.isInLine || operation.isPlainRead { noteEarlierFlushes(of: operation, loop) }
        if connection.isUploading {
            try finishUpload(operation, connection, loop)
            // An upload that waits for a flush is read again.
            if connection.waiting.first !== operation { noteReceived(operation, by: loop) }
            return
        }
        let isPart = connection.isInLine || operation.keysBehind > 0
        (operation.isPart, operation.isBehindFlush) = (isPart, !loop.knownFlushes.isEmpty)
        let end = ClusterEnd.client(connection)
        let place = place(operation.sent, operation, isFirst: !connection.isInLine, end, loop)
        if place == .paused { return waitForFlush(operation, connection, loop) }
        try judgeFlushOrder(of: operation, loop)
        guard let isAnswered = try execute(operation, place, isPart: isPart, end, nil, loop) else {
            // An earlier flush may fail before the command is admitted, so the floor is set then.
            operation.floor = floor
            return waitForAdmission(operation, connection, loop)
        }
        noteReceived(operation, by: loop)
        connection.isInLine = operation.keysBehind > 0
        guard connection.isOpen, operation.isRetrieval, isPart ? !connection.isInLine : isAnswered
        else { return }
        if loop.router.isGathering { loop.router.sendGathered(behind: &loop.reply) }
        connection.noteGathered(loop)
        loop.reply.bytes.append(ReplyText.end)
    }

    /// Asks the router where a command is served; `isFirst` is false for the later keys of a line.
    private func place(
        _ wire: WireCommand, _ operation: ClusterOperation, isFirst: Bool, _ end: ClusterEnd,
        _ loop: ClusterLoop
    ) -> KeyPlace {
        let hash = hashes[operation.key]
        let place = keys[operation.key].withUnsafeBytes { key in
            guard wire.isRetrieval else {
                return wire.withParsed { command, _ in
                    loop.router.place(command, key, hash, of: &end.routing)
                }
            }
            let mustWait =
                isFirst
                && (operation.wholeLine ?? wire).withParsed {
                    loop.router.mustWaitForFlush($0, in: $1, of: &end.routing)
                }
            return mustWait
                ? .paused
                : loop.router.place(
                    key, hash, isRead: wire.command.isCopyRead, isPeer: end.routing.isPeer)
        }
        return has(.epochIgnored) && place == .moved ? .here(notBefore: .lowest) : place
    }

    /// Serves a request or message frame from another node.
    mutating func serve(_ frame: ClusterFrame, _ loop: ClusterLoop) throws(Finding) {
        let peer = loop.peer(of: frame)
        guard !peer.isPaused else { return peer.waiting.append(frame) }
        compose(for: peer.number, loop)
        var header = frame.header
        guard header.kind.isRequest else {
            return try take(frame, from: peer, loop)
        }
        if has(.epochIgnored) { header.epoch = 0 }
        if has(.forwardAfterDeadline) { header.deadline = Instant(nanoseconds: .max) }
        if loop.router.mustWaitForTable(header.epoch, peer.number) {
            return peer.waiting.append(frame)
        }
        if let refusal = loop.router.refusal(of: header) {
            world.coverage.add(refusal == .behind ? .refusedBehind : .refusedExpired)
            return frame.payload.withUnsafeBytes {
                loop.router.refuse(header.identifier, refusal, text: $0, into: &loop.reply.bytes)
            }
        }
        try judgeAccepting(header, loop)
        // A leap of the sender's clock has extended the deadline, which no owner can know. That
        // fault is excluded if it lets a write outlast its late answer or its repetition.
        if frame.isMistimed, world.now > frame.givenUpAt,
            frame.operations.contains(where: { $0.isAnsweredSoftly || $0.isBackedUp })
        {
            return world.note("\(frame.operations[0].brief) is dropped after a clock leap")
        }
        if header.kind == .backupRead { world.coverage.add(.backupReads) }
        try takeNote(of: frame, header, loop)
        loop.router.beginRequest(
            header.identifier, of: frame.node, caller: header.caller, deadline: header.deadline,
            isUnordered: header.kind.isUnordered, into: &loop.reply)
        for line in loop.router.served?.isOverdue == true ? [] : frame.lines {
            for operation in line {
                let place = place(operation.forwarded, operation, isFirst: true, .peer(peer), loop)
                _ = try execute(operation, place, isPart: line.count > 1, .peer(peer), frame, loop)
                if operation.isShared { offerValue(of: operation) }
            }
            if line.first?.forwarded.isRetrieval == true { loop.reply.bytes.append(ReplyText.end) }
        }
        frame.payload.withUnsafeBytes {
            loop.router.endRequest($0, of: peer.number, into: &loop.reply)
        }
    }

    private mutating func take(
        _ frame: ClusterFrame, from peer: ClusterPeer, _ loop: ClusterLoop
    ) throws(Finding) {
        guard !isWithheld(frame) else { return }
        if frame.header.kind == .reach, case let member = NodeID(frame.header.identifier) {
            peer.questions[member] = peer.questions[member] ?? world.now
        }
        let start = loop.reply.bytes.count
        do {
            try frame.payload.withUnsafeBytes {
                try loop.router.handleMessage(
                    frame.header, $0, of: frame.node, over: peer.number, answer: &loop.reply.bytes)
            }
        } catch PeerFrameError.forbidden where frame.link.guest?.pass.keys.prefix.isEmpty == false {
            // Such a guest's clients ask for keys outside its prefix on purpose.
            return
        } catch { throw Finding("messages survive their encoding", "\(frame.header): \(error)") }
        noteUnseenMiss(in: frame, loop)
        try judge(frame, answer: Array(loop.reply.bytes.unsafeBytes[start...]), loop)
    }

    /// Executes or dispatches a command.
    ///
    /// - Returns: True if it was answered locally, or nil if it was not admitted.
    private mutating func execute(
        _ operation: ClusterOperation, _ place: KeyPlace, isPart: Bool, _ end: ClusterEnd,
        _ frame: ClusterFrame?, _ loop: ClusterLoop
    ) throws(Finding) -> Bool? {
        if case .here(let notBefore) = place {
            if let frame { try judgeDeadline(frame, loop) }
            return try execute(operation, notBefore: notBefore, isPart: isPart, end, frame, loop)
        }
        let (wire, isAlone) = (end.wire(of: operation), !isPart && loop.isAlone(end))
        feignCrowd(before: operation, loop)
        let region = loop.region(of: end)?.number
        let route = keys[operation.key].withUnsafeBytes {
            loop.router.route(
                [wire.command], $0, hashes[operation.key], place, isAlone: isAlone,
                of: &end.routing, region: region)
        }
        guard let route else { return nil }
        return try dispatch(operation, route, isPart: isPart, end, loop)
    }

    private mutating func dispatch(
        _ operation: ClusterOperation, _ route: KeyRoute, isPart: Bool, _ end: ClusterEnd,
        _ loop: ClusterLoop
    ) throws(Finding) -> Bool {
        let (key, region) = (keys[operation.key], loop.region(of: end))
        let (slot, shard) = (loop.router.nextReply(of: end.number), hashes[operation.key])
        var seen: StoredValue?
        if case .copy = route {
            seen = loop.shard(of: shard).peek(key, notBefore: .lowest, at: loop.clocks)
        }
        if case .client(let connection) = end { connection.noteDispatch(of: operation) }
        let hotReply = loop.hotReply(for: shard) {
            end.wire(of: operation).withCommand(key, isPart: isPart) {
                loop.router.readHot(
                    $0, route, of: end.routing, region: region?.number, reply: &loop.reply)
            }
        }
        let start = loop.reply.bytes.count
        let outcome = end.wire(of: operation).withCommand(key, isPart: isPart) {
            loop.router.dispatch(
                $0, route, of: &end.routing, in: loop.host, region: region, reply: &loop.reply)
        }
        let event: CoverageEvent =
            if case .copy = route { .hotReadsOfCopies } else { .hotReadsOfRegions }
        try judge(hotReply: hotReply, as: event, against: start, of: operation, loop)
        if outcome == .forwarded || outcome == .awaitsFill {
            end.routing.noteOutstanding(operation.part)
        }
        switch (outcome, end) {
        case (.answered(let result, let isFromRegion), _):
            if isFromRegion {
                world.coverage.add(result.outcome == .hit ? .nearReads : .knownMisses)
                seen = region?.copy(of: key)?.item
            }
            try judgeCopy(seen, readBy: operation, end, loop)
            return true
        case (.shared, .client):
            world.coverage.add(.sharedReplies)
            return true
        case (.forwarded, .client(let connection)) where isPart:
            // The router sends the keys gathered so far if a `gat` has two for one owner.
            if connection.nextReply(loop) > slot { connection.noteGathered(loop) }
            connection.gathered.append(operation)
        case (.forwarded, .client(let connection)), (.awaitsFill, .client(let connection)):
            if outcome == .awaitsFill { world.coverage.add(.fillsAwaited) }
            connection.note([operation], loop)
        case (.refused, .peer):
            let isWithheld = route == .refused(.withheld) || route == .refused(.unsettled)
            world.coverage.add(isWithheld ? .refusedWithheld : .refusedMoved)
        case (.refused, .client), (.cut, .client):
            world.coverage.add(.withheld)
            try closeCutConnections(loop)
        default: throw Finding("a request is forwarded once", operation.brief)
        }
        return false
    }

    /// Executes a command on a key that this node owns, unless the command must wait.
    private mutating func execute(
        _ operation: ClusterOperation, notBefore: Version, isPart: Bool, _ end: ClusterEnd,
        _ frame: ClusterFrame?, _ loop: ClusterLoop
    ) throws(Finding) -> Bool {
        let (key, shard) = (keys[operation.key], loop.shard(of: hashes[operation.key]))
        demote(operation.key, on: loop.address.machine)
        let (notBefore, start) = (loop.host.memory.bound(notBefore), loop.reply.bytes.count)
        let hotReply = loop.hotReply(for: hashes[operation.key]) {
            end.wire(of: operation).withCommand(key, isPart: isPart) {
                loop.router.readHot($0, notBefore: notBefore, of: end.routing, reply: &loop.reply)
            }
        }
        let bound = key.withUnsafeBytes { loop.router.addressBound(of: end.routing, $0) }
        let snapshot = ClusterExecution.Snapshot(
            key, in: &shard.shard,
            at: Moment(loop.clocks, notBefore: notBefore, writtenSince: bound))
        let execution = end.wire(of: operation).withCommand(key, isPart: isPart) {
            loop.router.execute(
                $0, of: &end.routing, notBefore: notBefore, in: &shard.shard, reply: &loop.reply)
        }
        // A read that may start a fill waits for another client's write, which a hit need not do.
        if execution.hasRun || operation.isPlainRead {
            try judge(hotReply: hotReply, as: .hotReads, against: start, of: operation, loop)
        }
        if execution.hasRun {
            let reply = Array(loop.reply.bytes.unsafeBytes[start...])
            let seen = ClusterExecution(
                execution.result.outcome, since: snapshot, in: &shard.shard, reply: reply)
            try judge(seen, of: operation, from: end, frame, loop)
            // Simulated clients never outrun a hand-off, so throttle one at random instead.
            if !isAtPeace, !operation.isPlainRead, delays.chance(permille: 20) {
                loop.router.slowDown(end.number)
            }
        }
        if case .done = execution { return true }
        let goesOn = end.wire(of: operation).withCommand(key, isPart: isPart) {
            loop.router.finish(execution, $0, of: &end.routing, behind: &loop.reply)
        }
        note(execution, of: operation, end, frame, loop)
        if case .client(let connection) = end {
            if case .awaitsFill = execution {
                world.coverage.add(.fillsAwaited)
                connection.routing.noteOutstanding(operation.part)
                connection.noteGathered(loop, before: 1)
                connection.note([operation], loop)
            }
            if !goesOn { try closeCutConnections(loop) }
        }
        return false
    }
}
