// Commands on keys that other nodes hold copies of: they wait until all copies have ended.
//
//     command ─▶ enqueue ─▶ the shard's queue, behind the invalidation of its key
//             └▶ expect ──▶ a place among its connection's replies
//     holders ─▶ acknowledge, or their sessions end ─▶ the loop that learns of it runs the queue
//     results ─▶ the loop of the connection ─▶ finish ─▶ the reply; or the command is sent on
//
// The rules, beside those of `InvalidationRounds` and `Forwarder`:
//
// 1. A command is run once, by whichever loop learns that the copies have ended, and its own loop
//    gives the reply.
// 2. What a connection has sent on a key keeps its order: behind a command that waits, others wait.
// 3. A loop looks after the invalidations that its commands wait for, so that silent holders are
//    given up in time.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives

/// The fate of a command on a key that may have copies.
public enum Deferral: Equatable, Sendable {
    /// It is to be executed now.
    case notHeld
    /// It waits, under this number.
    case deferred(ticket: UInt64)
    /// Too many wait.
    case refused
    /// It is one key of another node's line, and left out.
    case skipped
}

/// A command of a connection that waits on this node for copies of its key to end.
struct DeferredCommand: Equatable, Sendable {
    let hash: KeyHash
    /// The number by which ``DeferredCommands`` knows it.
    let ticket: UInt64
}

/// The owner's side of copies: one loop's commands that wait for their end, and what it has to say
/// to holders.
struct DeferredCommands: ~Copyable {
    /// Commands of one loop's connections that may wait; further ones are refused.
    static let limit = 1 << 14
    /// The interval between two looks at invalidations under way.
    static let stepMilliseconds: Int64 = 5

    private let host: any RouterHost
    /// By ticket, the places of the replies.
    private(set) var replies: [UInt64: DeferredReply] = [:]
    private var nextNumber: UInt64 = 0
    /// Invalidations that holders are told of at the end of the turn.
    private var effects: [InvalidationRounds.Effect] = []
    /// Shards with invalidations that this loop looks after.
    private var shards: [Int] = []
    private var nextStep = Instant(nanoseconds: 0)

    init(_ host: any RouterHost) { self.host = host }

    /// True if the loop has invalidations to look after.
    var isWaiting: Bool { !shards.isEmpty }

    // MARK: Holders

    /// Answers a holder's question for a copy, which it has asked under the table of `epoch`.
    func answer(
        _ fetch: CoherenceMessage.Fetch, of holder: NodeID, epoch: UInt64, _ gate: ServeGate?,
        at now: Instant
    ) -> CoherenceMessage.Copy {
        var copy = CoherenceMessage.Copy(
            number: fetch.number, session: fetch.session, key: fetch.key)
        let hash = KeyHash(of: fetch.key.span.bytes)
        // Under a newer table another node may serve the key by now.
        guard host.copiesHotKeys, let gate, epoch <= gate.table.epoch,
            case .serve(let notBefore) = gate.verdict(fetch.key.span.bytes, hash)
        else { return copy }
        copy.item = host.use(hash) { shard in
            host.useSessions(at: now) {
                shard.answerFetch(fetch, hash, by: holder, $0, at: now, notBefore: notBefore)
            }
        }
        return copy
    }

    // MARK: Commands

    /// Queues a command behind the invalidation of its key, which begins unless it is under way.
    ///
    /// - Parameters:
    ///   - text: The command as a client sends it.
    ///   - key: Its key.
    ///   - hash: The hash of the key.
    ///   - deadline: The time after which it must not be run.
    ///   - shard: The shard of the key, whose lock is held.
    /// - Returns: The number for ``expect(_:ticket:_:)``, unless too many wait.
    mutating func enqueue(
        _ text: [UInt8], key: RawSpan, _ hash: KeyHash, until deadline: Instant,
        in shard: inout ShardInstance
    ) -> Deferral {
        guard replies.count < Self.limit else { return .refused }
        // Holders are waited for from now on, not from when a long turn began.
        let (ticket, now) = (DeferredResult.ticket(nextNumber, of: host.loop), host.now)
        let command = QueuedCommand(
            ticket: ticket, bytes: text, key: key.withUnsafeBytes { Array($0) },
            deadline: deadline)
        guard shard.rounds.enqueue(command, hash, at: now, effects: &effects) else {
            return .refused
        }
        nextNumber += 1
        watch(shard.index)
        return .deferred(ticket: ticket)
    }

    /// Has the value of a key go once its copies have ended, as the one that would replace it is
    /// refused; returns false if there are no copies.
    mutating func deleteLater(
        _ key: RawSpan, _ hash: KeyHash, in shard: inout ShardInstance, at now: Instant
    ) -> Bool {
        guard shard.rounds.isKept(hash) else { return false }
        // Nobody waits for it; its line's key is not looked at.
        let command = QueuedCommand(
            ticket: DeferredResult.nobody, bytes: Array("delete k noreply\r\n".utf8),
            key: key.withUnsafeBytes { Array($0) }, deadline: Instant(nanoseconds: .max))
        shard.rounds.enqueueDeletion(command, hash, at: now, effects: &effects)
        watch(shard.index)
        return true
    }

    /// Keeps a place for the reply of a command that was queued: the next one of its connection, or
    /// the answer to another node's request.
    mutating func expect(_ reply: DeferredReply, ticket: UInt64, _ forwarder: inout Forwarder) {
        guard let queue = forwarder.replies.connections.find(reply.connection) else { return }
        var reply = reply
        if reply.request == nil { reply.slot = forwarder.reserveReply(reply.command.hash, queue) }
        queue.pointee.deferred.append(DeferredCommand(hash: reply.command.hash, ticket: ticket))
        replies[ticket] = reply
    }

    /// Gives the reply of a command of this loop that has waited, or sends the command to whoever
    /// owns its key by now.
    ///
    /// - Returns: What was kept for it; nil if that is nothing.
    mutating func finish(_ result: DeferredResult, _ forwarder: inout Forwarder) -> DeferredReply? {
        guard let reply = replies.removeValue(forKey: result.ticket) else { return nil }
        // A closed connection's number is nobody's, whoever has its place.
        guard let queue = forwarder.replies.connections.find(reply.connection) else { return reply }
        queue.pointee.deferred.removeAll { $0.ticket == result.ticket }
        for earlier in queue.pointee.deferred
        where result.reply != nil && earlier.ticket < result.ticket
            && earlier.hash == reply.command.hash
        {
            // Should it come back, it has failed: a later one has been run before it.
            replies[earlier.ticket]?.isOvertaken = true
        }
        if let request = reply.request {
            let refusal: ServeGate.Refusal = reply.isOvertaken ? .withheld : .moved
            let frame = PeerFrame(
                result.reply == nil ? .notExecuted : .reply, identifier: request,
                epoch: forwarder.epoch, deadline: forwarder.now)
            forwarder.replies.append(
                frame, result.text(isWhole: true) ?? [refusal.rawValue] + result.command,
                to: reply.connection)
        } else {
            answerClient(reply, result, queue, &forwarder)
        }
        return reply
    }

    private func answerClient(
        _ reply: DeferredReply, _ result: DeferredResult,
        _ queue: UnsafeMutablePointer<ReplyQueue>, _ forwarder: inout Forwarder
    ) {
        let request = PendingRequest(
            reply.command, of: reply.connection, slot: reply.slot, isPart: reply.isPart,
            isUnordered: false, at: forwarder.now)
        if let text = result.text(isWhole: !reply.isPart) {
            if !forwarder.hasOvertaken(request) {
                return forwarder.replies.complete(reply.slot, of: reply.connection, with: text)
            }
        } else if !reply.isPart && !reply.isOvertaken {
            // Another node may own the key by now: it is sent there like any other.
            queue.pointee.setReserved(reply.slot, false)
            if forwarder.keepForRetry(request, result.command, epoch: 0) { return }
        }
        forwarder.answerFailure(request, isKnown: true)
    }

    // MARK: Invalidations

    /// Ends all copies of a key that is not hot any more.
    mutating func recall(_ hash: KeyHash) {
        // The turn has yet to look at the clock: by the last one's, holders would seem silent.
        let (host, now) = (host, host.now)
        host.use(hash) { $0.rounds.recall(hash, at: now, effects: &effects) }
        watch(host.shard(of: hash))
    }

    /// Notes that a holder has invalidated its copy; returns true if that was the last one.
    func acknowledge(_ copy: CoherenceMessage.Invalidation, by holder: NodeID) -> Bool {
        host.use(copy.hash) {
            $0.rounds.acknowledge(copy.hash, id: copy.id, by: holder, session: copy.session)
        }
    }

    /// Gives silent holders up, if it is time to look; returns the keys whose copies have all
    /// ended.
    mutating func step(at now: Instant) -> [KeyHash] {
        guard now >= nextStep else { return [] }
        nextStep = now.advanced(by: .milliseconds(Self.stepMilliseconds))
        // Those whose last invalidation ends now are given up the next time.
        shards.removeAll { [host] in !host.use($0) { $0.rounds.hasRounds } }
        return shards.flatMap { number in
            host.use(number) { shard in
                host.useSessions(at: now) { shard.rounds.step(&$0, at: now) }
            }
        }
    }

    /// Tells holders which copies to invalidate.
    ///
    /// One that can't be reached is silent: its session will run out.
    mutating func tellHolders(_ forwarder: inout Forwarder) {
        for case .invalidate(let holder, let session, let id, let hash) in effects {
            forwarder.tell(.invalidation(.init(session: session, id: id, hash: hash)), to: holder)
        }
        effects.removeAll(keepingCapacity: true)
    }

    /// Looks after a shard's invalidations, as some may be under way.
    private mutating func watch(_ shard: Int) {
        if !shards.contains(shard) { shards.append(shard) }
    }
}

extension DeferredResult {
    private static let end = Array("END\r\n".utf8)

    /// Returns the reply, with the `END` of a whole retrieval; nil if the command was not run.
    fileprivate func text(isWhole: Bool) -> [UInt8]? {
        reply.map { isWhole && isRetrieval ? $0 + Self.end : $0 }
    }
}
