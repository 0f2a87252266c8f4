// Executes commands on the keys that this node serves. Event loops and the simulator call these
// same functions, for every protocol:
//
//     place ─▶ here ─▶ lock the shard ─▶ execute ─▶ unlock ─▶ finish, unless it is done
//           └▶ elsewhere ─▶ route ─▶ dispatch
//
// The functions on the path of a hit are inlinable, so that each caller gets code for its own form
// of command. Everything that may wait is behind a call. `execute` is `@_transparent`, because
// Swift 6.3 ignores `@inline(__always)` for it, and the call costs 64 instructions per command.
public import Coherence
public import DataPlane
public import MemcacheProtocol
public import Placement
public import Primitives
internal import Storage

extension ClusterRouter {
    // MARK: Placing

    /// Returns where a key of `get`, `gets`, `gat` or `gats` is served.
    ///
    /// A client's read misses while a flush of its key is in flight. For `gat` and `gats`, call
    /// ``mustWaitForFlush(_:in:of:)`` before the line's first key.
    @inlinable @inline(__always)
    public func place(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, isRead: Bool, isPeer: Bool
    ) -> KeyPlace {
        guard isClustered else { return .here(notBefore: .lowest) }
        if barrier.isInFlight && isRead && !isPeer && barrier.covers(key) { return .withheld }
        return clusterPlace(key, hash, isRead: isRead, isPeer: isPeer).seen(byRead: isRead)
    }

    /// Returns where a single-key command is served.
    ///
    /// If the result is ``KeyPlace/paused``, the caller must leave the command in the
    /// connection's input until the router resumes it.
    @inlinable @inline(__always)
    public mutating func place(
        _ command: UnsafePointer<Command>, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        of connection: inout RoutedConnection
    ) -> KeyPlace {
        guard isClustered else { return .here(notBefore: .lowest) }
        let isRead = command.pointee.isCopyRead
        if barrier.isInFlight && !isRead
            && mustWaitForFlush(isCovered: barrier.covers(key), &connection)
        {
            return .paused
        }
        return place(key, hash, isRead: isRead, isPeer: connection.isPeer)
    }

    @usableFromInline @inline(never)
    func clusterPlace(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, isRead: Bool, isPeer: Bool)
        -> KeyPlace
    {
        guard let gate else { return .withheld }
        if !isPeer { noteGroup(of: key) }
        // Until an owed delete is done, the key's reads miss and its writes wait.
        if !isPeer && outages.owes(key, hash) { return .unsettled }
        let place = KeyPlace(ServeGate.verdict(gate, key.bytes, hash), isPeer: isPeer)
        guard precautions.contains(.backups) else { return place }
        // A miss would be wrong if the item is yet to be loaded.
        if case .here = place, backups.isLoading, isBackedUp(key) { return .unsettled }
        guard case .moved = place, isRead, backups.isAskedAsBackup, !backups.isLoading else {
            return place
        }
        return Self.placeAsBackupNode(gate, key, hash)
    }

    @inline(never)
    private static func placeAsBackupNode(
        _ gate: UnsafePointer<ServeGate>, _ key: UnsafeRawBufferPointer, _ hash: KeyHash
    ) -> KeyPlace {
        gate.pointee.backupBound(key.bytes, hash).map { .here(notBefore: $0) } ?? .moved
    }

    /// Returns true if a retrieval line changes keys that a flush in flight covers.
    ///
    /// The caller must then leave it unread, as for ``KeyPlace/paused``.
    @inlinable @inline(__always)
    public mutating func mustWaitForFlush(
        _ retrieval: UnsafePointer<Command>, in input: UnsafeRawBufferPointer,
        of connection: inout RoutedConnection
    ) -> Bool {
        barrier.isInFlight && retrieval.pointee.mayChangeItem
            && mustWaitForFlush(
                isCovered: barrier.coversAny(of: retrieval.pointee, in: input), &connection)
    }

    @usableFromInline
    mutating func mustWaitForFlush(isCovered: Bool, _ connection: inout RoutedConnection) -> Bool {
        // Another node's request is ordered by the flushes of the node that its client uses.
        guard !connection.isPeer, barrier.holds(connection.queue, isCovered: isCovered) else {
            return false
        }
        let number = queue(of: &connection)
        responder.pause(number, for: .flush, on: barrier.latest.number)
        return true
    }

    // MARK: Executing

    /// The epoch before which this node's address hides values; 0 if it hides none.
    @inlinable @inline(__always)
    var ownBound: UInt64 { gate?.pointee.table.addressBound ?? 0 }

    /// Returns the epoch before which values are hidden from a connection's current command.
    ///
    /// It is the bound of the address at which the client asked, whichever node owns the key.
    /// Only that address's own node knows its ``GroupBounds``.
    @inlinable @inline(__always)
    func ordinaryBound(of connection: RoutedConnection, _ key: UnsafeRawBufferPointer) -> UInt64 {
        let bound = connection.isPeer ? served?.addressBound ?? 0 : ownBound
        return bound == 0 ? 0 : max(bound, groupBound(of: key, isPeer: connection.isPeer))
    }

    /// Like ``ordinaryBound(of:_:)``, but only outages from before its backup hide a backed-up key.
    public func addressBound(of connection: RoutedConnection, _ key: UnsafeRawBufferPointer)
        -> UInt64
    {
        let bound = ordinaryBound(of: connection, key)
        guard bound > 0, let plan = backups.plan else { return bound }
        let address = connection.isPeer ? served?.sender ?? forwarder.id : forwarder.id
        return plan.table.topology.ring.backups.addressBound(of: key.bytes, at: address) ?? bound
    }

    /// Executes a command on a key that this node serves, unless the command must wait.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - connection: The connection that sent it.
    ///   - notBefore: The key's lowest valid version, from ``KeyPlace/here(notBefore:)``.
    ///   - shard: The key's shard, whose lock is held.
    ///   - reply: Receives the reply, without the `END` of a retrieval.
    /// - Returns: The command's state.
    @inlinable @_transparent
    public mutating func execute(
        _ command: KeyedCommand, of connection: inout RoutedConnection, notBefore: Version,
        in shard: inout ShardInstance, reply: inout ReplyBuffer
    ) -> Execution {
        if !precautions.isEmpty,
            let execution = executeWithPrecautions(
                command, of: &connection, notBefore: notBefore, in: &shard, reply: &reply)
        {
            return execution
        }
        let moment = Moment(
            now, notBefore: notBefore, writtenSince: ordinaryBound(of: connection, command.key))
        return run(
            command, of: &connection, at: moment, isBackedUp: false, in: &shard, reply: &reply)
    }

    /// Executes a command that may have to wait, or returns nil if it is an ordinary one.
    @usableFromInline @inline(never)
    mutating func executeWithPrecautions(
        _ command: KeyedCommand, of connection: inout RoutedConnection, notBefore: Version,
        in shard: inout ShardInstance, reply: inout ReplyBuffer
    ) -> Execution? {
        if connection.isPeer, let write = backups.servedRepeat,
            let execution = answer(
                repeated: write, command, of: &connection, in: &shard, reply: &reply)
        {
            return execution
        }
        if hasDeferred, isBehindDeferred(command.hash, connection) {
            // The earlier invalidation may already have finished on another event loop. Queuing is
            // still safe, because a new invalidation completes at once if no node holds a copy.
            return enqueue(command, of: &connection, in: &shard)
        }
        if connection.isPeer, let caller = served?.caller, caller.isRepeat {
            shard.fills.misses.forgetMiss(of: command.hash, by: caller)
        }
        if values.isForced {
            shard.store.demote(command.key.bytes, hash: command.hash, at: now.instant)
        }
        guard
            isBackedUp(command.key) || shard.backups.source.covers(command.key.bytes, command.hash)
        else {
            return nil
        }
        if shard.backups.source.isFull && !command.isAnsweredByCopy { return .refused }
        // The sender may repeat a write after its deadline, and another loop may have run that.
        if connection.isPeer, let served, !served.isUnordered, host.now > served.deadline {
            self.served?.refusal = .expired
            return .skipped
        }
        let bound = addressBound(of: connection, command.key)
        let moment = Moment(now, notBefore: notBefore, writtenSince: bound)
        return run(
            command, of: &connection, at: moment, isBackedUp: true, in: &shard, reply: &reply)
    }

    /// Runs a command, unless it must wait for its key's copies.
    @inlinable @_transparent
    mutating func run(
        _ command: KeyedCommand, of connection: inout RoutedConnection, at moment: Moment,
        isBackedUp: Bool, in shard: inout ShardInstance, reply: inout ReplyBuffer
    ) -> Execution {
        let start = reply.bytes.count
        if shard.fills.refreshDue <= moment.instant, !isBackedUp,
            let miss = refresh(by: command, of: &connection, at: moment, in: &shard, reply: &reply)
        {
            return miss
        }
        if let result = command.read(in: &shard, at: moment, reply: &reply) {
            guard
                isBackedUp || reply.hasGap
                    || result.outcome == .miss
                        && noteMiss(
                            of: command.key, command.hash, by: connection, at: moment, in: &shard)
            else { return .done(result) }
            return conclude(
                command, result, from: start, for: &connection, in: &shard, reply: &reply)
        }
        if shard.epoch < moment.writtenSince, refusesEarlyWrite(command, connection) {
            return .skipped
        }
        if isClustered && shard.rounds.isActive && shard.rounds.mayBeKept(command.hash),
            mustWait(command, in: &shard, at: moment)
        {
            return enqueue(command, of: &connection, in: &shard)
        }
        let result = command.run(in: &shard, at: moment, reply: &reply)
        // Neither a hit with a value nor a store of a key that nobody has missed concerns a fill.
        let mayConcernFill =
            result.outcome == .stored
            ? shard.fills.misses.contains(command.hash)
            : result.outcome != .hit || result.valueCount == 0
        if mayConcernFill, !isBackedUp {
            reviewMisses(after: command, result, of: connection, at: moment, in: &shard)
        }
        guard
            isBackedUp || reply.hasGap || shard.isHandingOff || shard.fills.hasPendingEvents
                || result.fill == .lost
        else { return .done(result) }
        return conclude(command, result, from: start, for: &connection, in: &shard, reply: &reply)
    }

    /// Makes another node retry a write whose value its address would hide, because the shard still
    /// issues versions of an earlier epoch.
    ///
    /// This node's own clients are not answered before its shards have that epoch.
    @usableFromInline
    mutating func refusesEarlyWrite(_ command: KeyedCommand, _ connection: RoutedConnection) -> Bool
    {
        guard connection.isPeer, !command.isPart, command.parsed.mayChangeItem else { return false }
        served?.refusal = .unsettled
        return true
    }

    /// Reserves the reply slot of a command that waits, or reports that it was refused.
    ///
    /// Call this after releasing the shard's lock, because queuing the earlier replies may need it.
    ///
    /// - Returns: False if the connection was cut, because the command has no reply that could
    ///   report its failure.
    public mutating func finish(
        _ execution: Execution, _ command: KeyedCommand, of connection: inout RoutedConnection,
        behind reply: inout ReplyBuffer
    ) -> Bool {
        let queue = queue(of: &connection)
        switch (execution, command.head) {
        case (.done, _): return true
        case (.awaitsFill(_, let start, let wait?), _):
            begin(wait, of: command, from: start, connection, behind: &reply)
            return true
        case (.awaitsFill(_, let start, nil), _):
            _ = awaitFill(command.parsed, command.text, lostFrom: start, of: queue, behind: &reply)
            return true
        case (.held(_, let start, let needs), _):
            let held = takeReply(to: command, from: start, needs, of: queue, behind: &reply)
            if let held { hold(held, until: needs) }
            return true
        case (.deferred, let head?): awaitResponse(head, command.key, of: queue, behind: &reply)
        case (_, let head?):
            if command.described.failure.isOfChange {
                head.appendError(
                    .busy, text: "too many commands wait for this key", to: &reply.bytes)
            } else {
                head.appendMiss(key: command.key.bytes, to: &reply.bytes)
            }
            return true
        case (_, nil): break
        }
        var described = describe(command)
        described.caller = caller(of: connection, command.key)
        if expect(execution, described, isPart: command.isPart, of: queue, behind: &reply) {
            return true
        }
        cutOff(&connection, behind: &reply)
        return false
    }

    /// Returns the description that a command's reply slot keeps.
    private func describe(_ command: KeyedCommand) -> PeerCommand {
        var described = command.described
        described.isBackedUp = isBackedUp(command.key)
        return described
    }

    /// Completes the reply to a client's command, and moves it out of `reply`.
    private mutating func takeReply(
        to command: KeyedCommand, from start: Int, _ needs: ReplyNeeds,
        of connection: ConnectionNumber,
        behind reply: inout ReplyBuffer
    ) -> HeldReply? {
        if case .retrieval(_, _, isPart: false) = command.form { reply.bytes.append(ReplyText.end) }
        let described = describe(command)
        // If the backup node never confirms, a read is sent again, and a delete is owed.
        let needsText =
            !needs.changes.isEmpty
            && (!described.failure.isOfChange || RequestKind(command.parsed) == .delete)
        return takeReply(
            to: described, from: start, isPart: command.isPart,
            response: command.head.map { AwaitedResponse($0, key: command.key) },
            text: needsText ? command.text : [], of: connection, behind: &reply)
    }

    // MARK: Writes that wait for invalidation

    /// Returns true if a command must wait until the copies of its key are invalidated.
    @usableFromInline
    func mustWait(_ command: KeyedCommand, in shard: inout ShardInstance, at now: Moment) -> Bool {
        deferred.waitsForCopies
            && host.useSessions(at: now.instant) {
                shard.mustWait(
                    command.parsed, key: command.key.bytes, hash: command.hash, $0, at: now)
            }
    }

    /// Returns true if an earlier command on this connection and key is still deferred.
    ///
    /// This is always false for another node's unordered reads. That node's clients share one link,
    /// so the deferred command may belong to a different client.
    @usableFromInline
    func isBehindDeferred(_ hash: KeyHash, _ connection: RoutedConnection) -> Bool {
        guard let number = connection.queue, request(of: number)?.isUnordered != true,
            let queue = responder.replies.connections.find(number)
        else { return false }
        return queue.pointee.deferred.contains { $0.hash == hash }
    }

    /// Adds a command to the queue of its key in `shard`.
    @usableFromInline
    mutating func enqueue(
        _ command: KeyedCommand, of connection: inout RoutedConnection,
        in shard: inout ShardInstance
    ) -> Execution {
        let request = request(of: queue(of: &connection))
        // Another node's multi-key reads and unordered reads never wait for an invalidation, so
        // this key is reported as a miss.
        if let request, command.isPart || request.isUnordered { return .skipped }
        let deadline = request?.deadline ?? .distantFuture
        let bound = addressBound(of: connection, command.key)
        let isExempt =
            isBackedUp(command.key) || shard.backups.source.covers(command.key.bytes, command.hash)
        if let queue = connection.queue { fills.held.remove(command.hash, of: queue) }
        return deferred.enqueue(
            command.text, key: command.key.bytes, command.hash, until: deadline,
            writtenSince: bound, receipt: receiptID(of: command, connection),
            caller: isExempt ? .nobody : caller(of: connection, command.key), in: &shard)
    }

    /// Reserves a reply slot for a deferred command, or rejects the command if it was not queued.
    ///
    /// - Returns: False if the only way to report the failure is to close the connection.
    mutating func expect(
        _ deferral: Execution, _ command: PeerCommand, isPart: Bool,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) -> Bool {
        let request = request(of: connection)?.identifier
        guard case .deferred(let ticket) = deferral else {
            let error: StaticString = "SERVER_ERROR too many commands wait for this key\r\n"
            if deferral == .skipped
                || command.failure.refuse(error: error, repeating: command.echo, into: &reply.bytes)
            {
                return true
            }
            // Do not close a peer's link, because many clients share it. Refuse the request
            // instead, which makes the peer close only the affected client's connection.
            if request != nil { served?.refusal = .withheld }
            return request != nil
        }
        if isGathering { sendGathered(behind: &reply) }
        if request == nil { holdBack(&reply, of: connection) } else { served?.isDeferred = true }
        let place = DeferredReply(
            connection: connection, command: command, request: request, isPart: isPart)
        deferred.expect(place, ticket: ticket, &responder)
        precautions.insert(.deferredCommands)
        return true
    }
}
