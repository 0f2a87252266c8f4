// The router's part in fills: it names each command's caller, and follows the owner's advice.
//
//     a miss here ─▶ the shard's advice ───────────────────┬▶ the holder: remember the lease
//     a miss elsewhere ─▶ the advice at the reply's end ───┴▶ another reader: wait, if it may
//
// A plain read waits only if it belongs to its connection's last request, that connection holds no
// lease, and the fill is expected within the read's limit.
internal import Coherence
public import DataPlane
internal import MemcacheProtocol
internal import NearRegion
internal import Placement
public import Primitives

/// The times of a plain read's wait.
public struct FillWait: Equatable, Sendable {
    /// The time at which the fill is overdue.
    let until: Instant
    /// The time at which the client stops waiting in any case.
    let deadline: Instant
}

extension ClusterRouter {
    /// The longest time that a read may wait for another client to fill its key.
    public static let longestWaitMilliseconds: UInt32 = 60_000

    /// Returns the caller of a connection's current command.
    @inline(__always)
    func caller(of connection: RoutedConnection, _ key: UnsafeRawBufferPointer) -> Caller {
        connection.isPeer
            ? served?.caller ?? .nobody : fills.waits.caller(connection.caller, of: key)
    }

    // MARK: Keys of this node

    /// Answers a plain read with a miss if its client is to refresh the item early.
    @usableFromInline @inline(never)
    mutating func refresh(
        by read: KeyedCommand, of connection: inout RoutedConnection, at moment: Moment,
        in shard: inout ShardInstance, reply: inout ReplyBuffer
    ) -> Execution? {
        let (key, start) = (read.key, reply.bytes.count)
        guard read.parsed.mayBeginFill,
            shard.takeRefresh(key.bytes, read.hash, by: caller(of: connection, key), at: moment)
        else { return nil }
        var absence = RegionCopy(read.hash, session: 0, cell: 0)
        absence.isMiss = true
        read.answer(
            with: absence, CopiedValue(UnsafeRawBufferPointer(start: nil, count: 0)), into: &reply)
        return conclude(read, .miss, from: start, for: &connection, in: &shard, reply: &reply)
    }

    /// Records a plain read's miss, and returns true if that has left something to conclude.
    @usableFromInline @inline(never)
    mutating func noteMiss(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, by connection: RoutedConnection,
        at moment: Moment, in shard: inout ShardInstance
    ) -> Bool {
        shard.noteMiss(key.bytes, hash, by: caller(of: connection, key), at: moment)
        return shard.fills.hasPendingEvents
    }

    /// Records any other command that may begin, end or overtake a fill.
    @usableFromInline @inline(never)
    mutating func reviewMisses(
        after command: KeyedCommand, _ result: CommandResult, of connection: RoutedConnection,
        at moment: Moment, in shard: inout ShardInstance
    ) {
        let (key, parsed) = (command.key, command.parsed)
        if let queue = connection.queue, parsed.mayChangeItem {
            fills.held.remove(command.hash, of: queue)
        }
        shard.reviewMisses(
            after: parsed, result.outcome, key.bytes, command.hash, by: caller(of: connection, key),
            at: moment)
    }

    /// Follows the shard's advice about a read, and returns the times of its wait if it may wait.
    ///
    /// The advice about another node's read goes into the reply.
    mutating func follow(
        _ advice: FillAdvice, about key: UnsafeRawBufferPointer,
        of connection: inout RoutedConnection, in shard: inout ShardInstance
    ) -> FillWait? {
        let number = advice.isHolder ? number(of: &connection) : queue(of: &connection)
        guard connection.isPeer else {
            let client = caller(of: connection, key)
            return follow(advice, about: key, of: client, number, slot: .max, in: &shard)
        }
        if served?.hasAdvice == false { fills.advice.removeAll(keepingCapacity: true) }
        guard fills.advice.count < FillReport.limit,
            fills.subscribe(number, to: advice, in: &shard, at: now.instant)
        else { return nil }
        fills.advice.append(advice)
        served?.hasAdvice = true
        return nil
    }

    private mutating func follow(
        _ advice: FillAdvice, about key: UnsafeRawBufferPointer, of caller: Caller,
        _ connection: ConnectionNumber, slot: Int, in shard: inout ShardInstance
    ) -> FillWait? {
        if advice.isHolder {
            fills.hold(advice, of: caller, connection, from: nil, at: now.instant, &responder)
            return nil
        }
        let wait = fills.wait(
            for: [advice], key, of: connection, slot: slot, since: now.instant, &responder)
        if wait != nil { fills.endings.listen(advice.hash, in: &shard, at: now.instant) }
        return wait
    }

    /// Takes a plain read's miss, which begins at `start`, out of `reply`, and lets the read wait.
    mutating func begin(
        _ wait: FillWait, of read: KeyedCommand, from start: Int, _ connection: RoutedConnection,
        behind reply: inout ReplyBuffer
    ) {
        var miss = host.take(from: start, of: &reply)
        if case .retrieval = read.form { miss = Array("END\r\n".utf8) }
        if isGathering { sendGathered(behind: &reply) }
        guard let number = connection.queue, let queue = responder.replies.connections.find(number)
        else { return }
        holdBack(&reply, of: number)
        if let head = read.head {
            awaitResponse(head, read.key, of: number, behind: &reply)
            miss = Array("EN\r\n".utf8)
        }
        var command = read.described
        command.caller = caller(of: connection, read.key)
        responder.replies.markDirty(queue)
        queue.pointee.keys.insert(read.hash)
        let request = PendingRequest(
            command, of: number, slot: queue.pointee.expect(), isPart: read.isPart,
            isUnordered: true, at: now.instant)
        queue.pointee.pauseIfFull(&responder.effects)
        fills.begin(wait, of: request, .local, read.text, for: [read.hash], keeping: miss)
    }

    // MARK: Keys of other nodes

    /// Delivers a reply that ends with the owner's advice, or lets its read wait.
    mutating func handle(
        _ report: FillReport, to request: PendingRequest, from owner: NodeID, epoch: UInt64,
        over link: Int
    ) {
        for advice in report.advice where advice.isHolder {
            fills.hold(
                advice, of: request.caller, request.connection, from: owner, at: now.instant,
                &responder)
            guard responder.replies.client(of: request.connection) == nil else { continue }
            forwarder.sendMessage(.missGivenUp(advice.hash, by: request.caller), to: owner)
        }
        // A read that is asked again must reach the same owner, in front of any later write.
        guard !report.request.isEmpty, epoch == self.epoch, owner != forwarder.id,
            !request.failure.isOfChange, case let text = Array(report.request),
            fills.reads.hasRoom(for: text.count + report.reply.count, of: request.connection),
            let key = forwarder.parser.key(ofReturned: text, for: request),
            case let awaited = report.advice.filter({ !$0.isHolder }),
            let wait = key.withUnsafeBytes({
                fills.wait(
                    for: awaited, $0, of: request.connection, slot: request.slot,
                    since: request.beganAt, &responder)
            })
        else { return responder.complete(request, with: report.reply) }
        fills.begin(
            wait, of: request, .link(link), text, for: awaited.map(\.hash),
            keeping: Array(report.reply))
    }

    // MARK: Meta gets

    /// Suspends a meta get whose client asked to wait while another client fills the key.
    ///
    /// - Parameters:
    ///   - command: The meta get.
    ///   - text: The command's bytes.
    ///   - start: The offset in `reply` of the response saying that another client holds the lease,
    ///     or nil if the key's owner is another node and must be asked first.
    ///   - connection: The client's connection, whose later commands wait too.
    ///   - reply: The replies built so far for the connection.
    /// - Returns: False if the command does not wait.
    mutating func awaitFill(
        _ command: borrowing Command, _ text: [UInt8], lostFrom start: Int?,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) -> Bool {
        guard let queue = responder.replies.connections.find(connection), !queue.pointee.isPeer,
            let key = forwarder.parser.key(of: text), case let hash = KeyHash(of: key.span.bytes),
            !key.withUnsafeBytes({ outages.owes($0, hash) })
        else { return false }
        let losing = start.map { host.take(from: $0, of: &reply) }
        holdBack(&reply, of: connection)
        var asked = PeerCommand(.metaGet, hash, ForwardFailure(command))
        asked.waitsForFill = true
        // This read may create a placeholder item, so later commands must not overtake it.
        if asked.failure.isOfChange { queue.pointee.keys.markOrdered(hash) }
        queue.pointee.keys.insert(hash)
        responder.replies.markDirty(queue)
        let slot = queue.pointee.expect(echo: forwarder.parser.echo(of: text))
        responder.pause(queue, for: .fill)
        let wait = Interval.milliseconds(Int64(command.meta.waitMilliseconds))
        let read = WaitingRead(
            request: PendingRequest(
                asked, of: connection, slot: slot, isUnordered: false, at: now.instant),
            route: .requested, text: text, hashes: [hash],
            deadline: now.instant + min(wait, WaitReason.fill.timeout ?? .zero))
        if let losing {
            fills.reads.insert(read)
            fills.lose(read, losing, &responder)
        } else {
            ask(read)
        }
        return true
    }

    // MARK: Asking again

    /// Reports the fill leases that have ended, and asks again for the reads that waited for them.
    ///
    /// If `hasRoom` is false, clients are behind in reading their replies, so only one read is
    /// asked for, and none that would copy a shared value.
    @inline(never)
    mutating func finishFillTurn(hasRoom: Bool) {
        fills.step(at: now.instant, &forwarder, &responder)
        var bytes = 0
        while bytes < LoopFills.turnBytes,
            let read = fills.reads.takeReady(hasRoom: hasRoom, at: now.instant, &responder)
        {
            bytes += ask(read)
            guard hasRoom else { break }
        }
        fills.finishTurn()
    }

    /// Sends a read to its key's owner, and returns the size of the reply if it is known at once.
    @discardableResult
    private mutating func ask(_ waiting: WaitingRead) -> Int {
        var read = waiting
        read.state = .asked
        read.request.askAgain(at: now.instant)
        switch read.route {
        case .requested where host.leaseCells != nil:
            fills.reads.insert(read)
            forwarder.ask(for: read, &responder)
        case .requested, .local: return askHere(read)
        case .link(let link) where forwarder.links[link]?.pointee.takesRequests == true:
            if let count = share(read, over: link) { return count }
            read.text.withUnsafeBytes {
                _ = forwarder.offer(read.request, $0, to: link, &responder)
            }
        case .link: fills.reads.giveUp(read, &responder)
        }
        return 0
    }

    private mutating func askHere(_ read: WaitingRead) -> Int {
        let (host, request) = (host, read.request)
        guard let key = forwarder.parser.key(of: read.text),
            let moment = key.withUnsafeBytes({ moment(ofAskingAgain: read, $0) })
        else {
            fills.reads.giveUp(read, &responder)
            return 0
        }
        var command = QueuedCommand(
            ticket: UInt64(request.slot), bytes: read.text, key: key, deadline: read.deadline)
        command.caller = request.caller
        let (answer, isLost, wait) = host.use(request.hash) { shard in
            var output = ReplyBuffer(capacity: 256)
            let (result, isRetrieval) = host.run(command, in: &shard, at: moment, reply: &output)
            let answer = shard.takeFlat(&output) + (isRetrieval ? "END\r\n" : "").utf8
            let (grant, advice) = fills.takeEvents(of: &shard, &forwarder)
            if let grant {
                fills.bind(grant, to: request.connection, request: nil, in: &shard, responder)
            }
            let wait = advice.flatMap { advice in
                key.withUnsafeBytes {
                    follow(
                        advice, about: $0, of: request.caller, request.connection,
                        slot: request.slot, in: &shard)
                }
            }
            return (answer, result.fill == .lost, wait)
        }
        if let wait {
            fills.begin(wait, of: request, .local, read.text, for: read.hashes, keeping: answer)
        } else if isLost, read.route == .requested {
            fills.reads.insert(read)
            fills.lose(read, answer, &responder)
        } else {
            answer.withUnsafeBytes { responder.complete(request, with: $0) }
        }
        return answer.count
    }

    /// Returns the moment of a read that this node repeats, or nil if it no longer serves the key.
    private func moment(ofAskingAgain read: WaitingRead, _ key: UnsafeRawBufferPointer) -> Moment? {
        guard read.route == .local else { return Moment(now, notBefore: .lowest) }
        guard
            case .here(let notBefore) = place(key, read.request.hash, isRead: true, isPeer: false),
            !isBackedUp(key)
        else { return nil }
        let bound = ordinaryBound(of: RoutedConnection(1), key)
        return Moment(now, notBefore: notBefore, writtenSince: bound)
    }

    // MARK: Ending waits

    /// Stops waiting for another client's fill, because this client has stopped sending.
    ///
    /// If `isAtOnce` is false, a meta get is answered after the next reply from the key's owner.
    public mutating func endWait(of connection: ConnectionNumber, isAtOnce: Bool = true) {
        endClientRequest(of: connection)
        fills.reads.endRequestedWait(of: connection, isAtOnce: isAtOnce, &responder)
    }

    /// Ends the waits of a client that has hung up, and learns its timeout from them.
    mutating func endWaits(afterHangUpOf connection: ConnectionNumber) {
        if let queue = responder.replies.connections.find(connection),
            let since = queue.pointee.keys.request.waitsSince,
            case let time = host.now - since, time >= FillWaits.shortestTimeout,
            fills.reads.hasPlainRead(of: connection)
        {
            let mail = RouterMail.timedOut(account: host.account(of: queue.pointee.client), time)
            for loop in 0..<host.loops {
                if loop == host.loop {
                    handleMail(mail)
                } else {
                    host.notify(.mail(mail, loop: loop))
                }
            }
        }
        endClientRequest(of: connection)
    }

    // MARK: Flushes

    /// Tells all owners that a client sends a flush, which must not overtake its process's fills.
    public mutating func noteFlush(by connection: RoutedConnection) {
        let process = connection.caller.process
        host.forEach { $0.fills.misses.noteFlush(by: process) }
        forwarder.tellOwners(.flushSent(process: process))
    }
}

extension Forwarder {
    /// Sends a meta get that may wait for a fill to the key's owner.
    fileprivate mutating func ask(for read: WaitingRead, _ responder: inout Responder) {
        guard let key = parser.key(of: read.text),
            let link = findLink(toOwnerOf: key.span.bytes, &responder.effects)
        else {
            recover(read.request, from: .cannotWait, &responder)
            return
        }
        read.text.withUnsafeBytes { _ = offer(read.request, $0, to: link, &responder) }
    }

    /// Sends a message about plain reads' leases to every other member that understands it.
    mutating func tellOwners(_ body: CoherenceMessage.Body) {
        let message = CoherenceMessage(sender: id, body: body).protobuf
        for member in 0..<(table?.topology.members.count ?? 0) {
            guard let link = links.number(at: member).flatMap({ links[$0] }),
                link.pointee.state.open?.pointee.takesCallers == true
            else { continue }
            append(message, to: link)
        }
    }
}

extension RequestParser {
    /// Returns the first key of a text that an owner has returned, if it is the request's read.
    fileprivate func key(ofReturned text: [UInt8], for request: PendingRequest) -> [UInt8]? {
        var (command, end) = (Command(verb: .version, lineCount: 0), 0)
        for _ in 0..<request.readCount {
            guard end < text.count, parse(text.span.bytes, from: end, into: &command) == .complete,
                command.mayBeginFill
            else { return nil }
            end += command.lineCount
        }
        guard end == text.count, let key = key(of: text),
            request.keyBits & 1 &<< KeyHash(of: key.span.bytes).value != 0
        else { return nil }
        return key
    }
}
