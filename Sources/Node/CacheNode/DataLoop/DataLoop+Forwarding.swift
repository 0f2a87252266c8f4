// Passes the commands for keys that this node does not serve now to the router.

internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    // MARK: Adding to the batch

    /// Returns the route for a command whose key this node does not serve now, or nil if the client
    /// must wait first.
    ///
    /// `line` is the command's range in its window, or nil for one key of a multi-key retrieval.
    @inline(__always)
    mutating func route(
        _ slot: Int, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ place: KeyPlace,
        _ window: Int, _ line: Range<Int>?
    ) -> KeyRoute? {
        let connection = windows[window].connection
        let route = router.route(
            batch.commands + slot, key, hash, place, isAlone: line == 0..<windows[window].count,
            of: &connection.pointee.routing,
            region: sharesMemory ? clients.provideRegion(for: connection)?.number : nil)
        if case nil = route { connection.state.pause() }
        return route
    }

    /// Routes a text or binary command of `bytes` bytes, and adds it to the batch if it may go on.
    mutating func appendRouted(
        _ form: RoutedCommand.Form, _ window: Int, _ slot: Int, _ verb: Verb, _ key: KeyBytes,
        _ hash: KeyHash, _ place: KeyPlace, bytes: Int
    ) {
        let start = windows[window].parsed
        guard let route = route(slot, key.bytes, hash, place, window, start..<start &+ bytes) else {
            return
        }
        batch.commandCount &+= 1
        windows[window].parsed &+= bytes
        let step = RoutedCommand(
            key: key, form: form, command: UInt8(slot), argument: UInt32(start), route: route)
        append(step, window, verb, hash)
    }

    /// Adds a routed command or key to the batch, which runs early if the client has reached its
    /// limit on reads in flight.
    @inline(__always)
    mutating func append(_ step: RoutedCommand, _ window: Int, _ verb: Verb, _ hash: KeyHash) {
        var entry = BatchEntry(
            hash: hash, window: Int32(truncatingIfNeeded: window), verb: verb,
            step: .elsewhere(step))
        if case .copy = step.route {
            let shard = shards.shard(of: hash)
            probes[shard].prefetchBucket(hash)
            entry.shard = Int16(truncatingIfNeeded: shard)
        }
        batch.append(entry)
        guard case .member = step.route, verb.mayReturnValue else { return }
        let routed = windows[window].connection.pointee.routed
        batch.noteForwardedRead(of: window) {
            routed.map { router.readRoom(of: $0) } ?? ReplyOrder.firstReads
        }
    }

    // MARK: Executing

    /// Prefetches the batch's buckets in shared memory, so that their cache misses overlap.
    ///
    /// It uses the first connection's region, because a machine rarely has more than one.
    @inline(never)
    func prefetchCopies() {
        // Reads of hot keys must not even change the region's reference count, which loops share.
        guard
            let cold = (0..<batch.count).first(where: { !router.mayBeHot(batch.entries[$0].hash) })
        else { return }
        let first = windows[Int(batch.entries[cold].window)].connection
        guard let region = clients.region(of: first) else { return }
        for position in cold..<batch.count { region.prefetch(batch.entries[position].hash) }
    }

    /// Lets the router serve a routed command or key, and counts the outcome.
    @inline(never)
    mutating func delegate(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ step: RoutedCommand,
        _ connection: ConnectionPointer
    ) {
        let (verb, key, before) = (entry.pointee.verb, step.key.bytes, clients.reply.count)
        let command = KeyedCommand(form(of: step, entry), key: key, hash: entry.pointee.hash)
        let isNearRead = sharesMemory && command.isAnsweredByCopy && !hasBacklog(connection)
        let region = isNearRead ? clients.provideRegion(for: connection) : nil
        let outcome = router.dispatch(
            command, step.route, of: &connection.pointee.routing, in: shards,
            line: step.form == .onlyKey && verb == .get ? step.key.line : nil, region: region,
            reply: &clients.reply)
        var isAnswered = false
        switch outcome {
        case .cut:
            counters.add(.ownerlessKeys, 1)
            return clients.closeCutConnections(&router)
        case .refused:
            // A peer counts its refused requests itself, but takes one key of several for a miss.
            if !connection.pointee.isPeer || step.form == .innerKey || step.form == .lastKey {
                counters.add(.ownerlessKeys, 1)
            }
        case .forwarded, .awaitsFill:
            connection.pointee.routing.noteOutstanding(
                part(of: step, isRead: verb == .get || verb == .gets))
            countClientKey(of: entry)
            counters.add(.forwardedKeys, 1)
        case .shared:
            isAnswered = true
            if sampling.detector.countDown() {
                takeSample(entry, key, CommandResult(.hit), replyStart: before)
            }
            countClientKey(of: entry)
            counters.add(.forwardedKeys, 1)
            counters.add(.sharedReads, 1)
        case .answered(let result, let isFromRegion):
            isAnswered = true
            if isFromRegion {
                counters.add(result.outcome == .hit ? .regionHits : .regionMisses, 1)
            }
            countCopyRead(entry, step, result, replyStart: before, isLockFree: false)
        }
        finish(step, verb, isAnswered: isAnswered)
    }

    /// Counts a read of another node's key that a copy on this node answered.
    @inline(__always)
    mutating func countCopyRead(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ step: RoutedCommand, _ result: CommandResult,
        replyStart: Int, isLockFree: Bool
    ) {
        let key = step.key.bytes
        if sampling.detector.countDown() {
            takeSample(entry, key, result, replyStart: replyStart, isLockFree: isLockFree)
        }
        countClientKey(of: entry)
        counters.add(.copyReads, 1)
        counters.add(.savedBytes, key.count + max(0, clients.reply.count - replyStart))
    }

    /// Ends a routed command, unless more keys of its retrieval follow.
    @inline(__always)
    mutating func finish(_ step: RoutedCommand, _ verb: Verb, isAnswered: Bool) {
        guard step.form != .innerKey else { return }
        if step.form == .lastKey || step.form == .onlyKey && isAnswered { endRetrieval() }
        noteExecuted(verb)
    }

    /// Returns the form in which the client sent a routed command or key.
    @inline(__always)
    func form(of step: RoutedCommand, _ entry: UnsafeMutablePointer<BatchEntry>)
        -> KeyedCommand.Form
    {
        switch step.form {
        case .innerKey, .lastKey, .onlyKey:
            .retrieval(
                entry.pointee.verb, exptime: Int32(bitPattern: step.argument),
                isPart: step.form != .onlyKey)
        case .text: .text(received(entry, step.command, step.argument))
        case .binary:
            .binary(received(entry, step.command, step.argument), batch.heads + Int(step.command))
        }
    }

    /// Forwards the retrieval keys that were gathered for other nodes.
    ///
    /// Call this before reserving another reply slot, so that replies stay in key order.
    @inline(__always)
    mutating func sendGathered() {
        if router.isGathering { router.sendGathered(behind: &clients.reply) }
    }
}
