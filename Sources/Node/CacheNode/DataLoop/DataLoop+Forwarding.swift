// Forwards or rejects commands for keys that this node cannot serve now.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    // MARK: Adding to the batch

    /// Returns the route for a command whose key this node cannot serve now, or nil if the client
    /// must wait first.
    ///
    /// `line` is the command's range in its window, or nil for one key of a multi-key retrieval.
    mutating func route(
        _ slot: Int, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ place: KeyPlace,
        _ window: Int, _ line: Range<Int>?
    ) -> KeyRoute? {
        let connection = windows[window].connection
        if case .flushing = place {
            connection.state.pause(for: .flush)
            return nil
        }
        let route = router.route(
            batch.commands[slot], key.bytes, hash, place,
            isAlone: line == 0..<windows[window].count, of: connection.pointee.routed)
        guard case .member(let member, _) = route else { return route }
        if batch.isBusy(member, { router.isLinkBusy(to: member) }) {
            router.block(router.queue(of: connection), on: member)
        } else if !batch.commands[slot].verb.mayReturnValue
            || router.admitsRead(of: router.queue(of: connection))
        {
            return route
        }
        connection.state.pause(for: .link)
        return nil
    }

    /// Adds a command to the batch according to its route.
    mutating func appendCommand(
        _ route: KeyRoute, _ window: Int, _ slot: Int, _ key: KeyBytes, _ hash: KeyHash, bytes: Int
    ) {
        let (verb, start) = (batch.commands[slot].verb, UInt32(windows[window].parsed))
        batch.commandCount &+= 1
        windows[window].parsed &+= bytes
        switch route {
        case .copy(let held):
            let copy = CopyCommand(key: key, command: UInt8(slot), lineStart: start, held: held)
            appendCopy(.copyCommand(copy), window, verb, hash)
        case .member(let node, let isToHolder):
            let command = ForwardedCommand(
                start: start, byteCount: UInt32(bytes), node: Int32(node), command: UInt8(slot),
                isToHolder: isToHolder)
            appendStep(.forward(command), window, verb, hash)
            if verb.mayReturnValue { limitReads(window) }
        case .refused(let reason):
            appendStep(
                .withheld(WithheldCommand(command: UInt8(slot), reason: reason)), window, verb)
        }
    }

    /// Adds one key of a retrieval to the batch according to its route.
    mutating func appendKey(
        _ route: KeyRoute, _ window: Int, _ verb: Verb, _ key: KeyBytes, _ hash: KeyHash,
        exptime: Int64, isLast: Bool, isOnly: Bool
    ) {
        switch route {
        case .copy(let held):
            let copy = CopyKey(key: key, isLast: isLast, isOnly: isOnly, held: held)
            appendCopy(.copyKey(copy), window, verb, hash)
        case .member(let node, let isToHolder):
            let forwarded = ForwardedKey(
                key: key, isLast: isLast, isOnly: isOnly, isToHolder: isToHolder,
                exptime: Int32(truncatingIfNeeded: exptime), node: Int32(node))
            appendStep(.forwardKey(forwarded), window, verb, hash)
            limitReads(window)
        case .refused(let reason):
            let withheld = WithheldKey(isLast: isLast, isOnly: isOnly, reason: reason)
            appendStep(.withheldKey(withheld), window, verb)
        }
    }

    private mutating func appendCopy(
        _ step: BatchEntry.Step, _ window: Int, _ verb: Verb, _ hash: KeyHash
    ) {
        let shard = shards.shard(of: hash)
        probes[shard].prefetchBucket(hash)
        batch.append(
            BatchEntry(
                hash: hash, window: Int32(window), shard: Int16(shard), verb: verb, step: step))
    }

    /// Counts a forwarded read toward the client's limit on reads in flight.
    ///
    /// The batch runs early if it would otherwise exceed that limit.
    mutating func limitReads(_ window: Int) {
        let routed = windows[window].connection.pointee.routed
        batch.noteForwardedRead(of: window) {
            routed.map { router.readRoom(of: $0) } ?? ReplyOrder.firstReads
        }
    }

    // MARK: Executing

    /// Executes a step that involves another node.
    @inline(never)
    mutating func executeBetweenNodes(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) {
        switch entry.pointee.step {
        case .forwardKey(let key): forward(entry, key, connection)
        case .forward(let command): forward(entry, command, connection)
        case .requestStart(let request):
            router.beginRequest(
                request.identifier, deadline: request.deadline, isUnordered: request.isUnordered,
                into: &clients.reply)
            if router.served?.isOverdue == true {
                batch.withhold(from: entry - batch.entries + 1, .expired)
            }
        case .requestEnd(let request):
            router.endRequest(
                bytes(request.start, request.byteCount, entry),
                of: router.queue(of: connection), into: &clients.reply)
        case .requestRefused(let request):
            router.refuse(request.identifier, request.reason, into: &clients.reply.bytes)
        case .withheldKey(let key): withhold(entry, key.reason, isPart: !key.isOnly, connection)
        case .withheld(let command): withhold(entry, command.reason, isPart: false, connection)
        default: assertionFailure("\(entry.pointee.step) does not involve another node")
        }
    }

    /// Forwards a command to a member and reserves its slot in the connection's reply order.
    @inline(__always)
    mutating func forward(
        _ command: PeerCommand, _ text: UnsafeRawBufferPointer, to member: Int,
        for connection: ConnectionPointer
    ) {
        router.forward(
            command, text, to: member, of: router.queue(of: connection),
            behind: &clients.reply)
    }

    /// Forwards the retrieval keys that were gathered for other nodes.
    ///
    /// Call this before reserving another reply slot, so that replies stay in key order.
    @inline(__always)
    mutating func sendGathered() {
        if router.isGathering { router.sendGathered(behind: &clients.reply) }
    }

    private mutating func forward(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ key: ForwardedKey,
        _ connection: ConnectionPointer
    ) {
        let (verb, hash, node) = (entry.pointee.verb, entry.pointee.hash, Int(key.node))
        if sharesMemory, verb == .get || verb == .gets {
            let read = KeyedCommand(
                .retrieval(verb, exptime: 0, isPart: !key.isOnly), key: key.key.bytes, hash: hash)
            if answerFromRegion(entry, read, to: node, isToHolder: key.isToHolder, connection) {
                return skip(entry, isLast: key.isLast)
            }
        }
        countForward(of: entry)
        guard key.isOnly else {
            router.gather(
                key.key.bytes, hash, verb, exptime: key.exptime, for: node,
                of: router.queue(of: connection), behind: &clients.reply)
            return skip(entry, isLast: key.isLast)
        }
        noteExecuted(verb)
        if hasFillRules, verb == .get || verb == .gets, waitAfterMiss(entry) { return }
        var command = PeerCommand(verb, hash, ForwardFailure(verb, isPart: false))
        command.isToHolder = key.isToHolder
        if verb == .get, let line = key.key.line {
            return forward(command, line, to: node, for: connection)
        }
        batch.loneKey.removeAll()
        batch.loneKey.add(key.key.bytes, hash, verb, exptime: key.exptime)
        batch.loneKey.end()
        forward(command, batch.loneKey.bytes, to: node, for: connection)
    }

    private mutating func forward(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ forwarded: ForwardedCommand,
        _ connection: ConnectionPointer
    ) {
        let text = bytes(forwarded.start, forwarded.byteCount, entry)
        let command = batch.commands + Int(forwarded.command)
        noteExecuted(entry.pointee.verb)
        if sharesMemory, answerFromRegion(entry, forwarded, connection) { return }
        countForward(of: entry)
        if command.pointee.meta.waitMilliseconds > 0,
            router.awaitFill(
                command.pointee, Array(text), lostFrom: nil,
                of: router.queue(of: connection), behind: &clients.reply)
        {
            return
        }
        var sent = peerCommand(of: entry, isPart: false)
        sent.isToHolder = forwarded.isToHolder
        forward(sent, text, to: Int(forwarded.node), for: connection)
    }

    /// Rejects a command or retrieval key that this node must not execute.
    private mutating func withhold(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ reason: ServeGate.Refusal, isPart: Bool,
        _ connection: ConnectionPointer
    ) {
        if connection.pointee.isPeer {
            router.refuseCommand(reason, isPart: isPart)
        } else {
            let command = peerCommand(of: entry, isPart: isPart)
            guard
                router.refuse(
                    command, of: &connection.pointee.routing, behind: &clients.reply)
            else { return clients.closeCutConnections(&router) }
        }
        guard isPart, case .withheldKey(let key) = entry.pointee.step else {
            return noteExecuted(entry.pointee.verb)
        }
        skip(entry, isLast: key.isLast)
    }

    /// Moves past a retrieval key without writing a hit, ending the reply after the last key.
    mutating func skip(_ entry: UnsafeMutablePointer<BatchEntry>, isLast: Bool) {
        guard isLast else { return }
        endRetrieval()
        noteExecuted(entry.pointee.verb)
    }

    /// Returns the router's description of a batch entry, which may be a command or a retrieval
    /// key.
    private func peerCommand(of entry: UnsafeMutablePointer<BatchEntry>, isPart: Bool)
        -> PeerCommand
    {
        let (verb, hash) = (entry.pointee.verb, entry.pointee.hash)
        guard let command = entry.pointee.command else {
            return PeerCommand(verb, hash, ForwardFailure(verb, isPart: isPart))
        }
        let window = windows[Int(entry.pointee.window)]
        return PeerCommand(batch.commands[command], hash, in: window.bytes.bytes)
    }

    private func bytes(
        _ start: UInt32, _ count: UInt32, _ entry: UnsafeMutablePointer<BatchEntry>
    ) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(
            start: windows[Int(entry.pointee.window)].base + Int(start), count: Int(count))
    }
}
