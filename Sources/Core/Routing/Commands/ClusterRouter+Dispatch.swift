// Serves a command whose key this node does not serve now, for every protocol. Event loops and the
// simulator call this same function:
//
//     this node's copy ─▶ shared memory ─▶ wait for a fill ─▶ forward, or refuse

public import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives

/// The outcome of dispatching a command.
public enum Dispatch: Equatable, Sendable {
    /// A copy has answered the read; the reply lacks the `END` of a retrieval.
    case answered(CommandResult, isFromRegion: Bool)
    /// A shared fetch has answered the read; the reply lacks the `END` of a retrieval.
    case shared
    /// The command was forwarded, or gathered with the other keys of its line.
    case forwarded
    /// A meta get went to the key's owner, and waits if another client is filling the key.
    case awaitsFill
    /// No node can serve the key now, and the reply says so.
    case refused
    /// The command was refused and has no reply that could say so, so its connection was cut.
    case cut
}

extension ClusterRouter {
    /// Serves a command by the route that ``route(_:_:_:_:isAlone:of:)`` chose.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - route: Its route.
    ///   - connection: The connection that sent it.
    ///   - shards: The node's shards, none of which the caller has locked.
    ///   - line: The whole line of a retrieval, if it can be forwarded as it is.
    ///   - region: The shared memory of the client's account, on a near node.
    ///   - reply: The replies built so far for the connection.
    /// - Returns: The outcome.
    @inlinable @_transparent
    public mutating func dispatch(
        _ command: KeyedCommand, _ route: KeyRoute, of connection: inout RoutedConnection,
        in shards: some ShardSet, line: @autoclosure () -> UnsafeRawBufferPointer? = nil,
        region: (any MirroredRegion)? = nil, reply: inout ReplyBuffer
    ) -> Dispatch {
        routed.removeAll()
        if case .copy(let held) = route, mayReadCopy(command.hash, of: connection.queue) {
            if let leases, case let now = now,
                shards.use(
                    shards.shard(of: command.hash),
                    { command.readCopy(in: &$0, under: leases, at: now, reply: &reply) })
            {
                return .answered(CommandResult(.hit), isFromRegion: false)
            }
            fetchCopy(for: command, held)
        }
        return passOn(command, route, &connection, line(), region, &reply)
    }

    @usableFromInline
    mutating func fetchCopy(for read: KeyedCommand, _ held: HeldKey) {
        copies.fetch(read.key, read.hash, held, &forwarder)
    }

    /// Serves a command that no shard of this node has answered.
    @usableFromInline
    mutating func passOn(
        _ command: KeyedCommand, _ route: KeyRoute, _ connection: inout RoutedConnection,
        _ line: UnsafeRawBufferPointer?, _ region: (any MirroredRegion)?,
        _ reply: inout ReplyBuffer
    ) -> Dispatch {
        let previousRead = exchange(&connection.lastRead, with: command.hash)
        let (member, isToHolder): (Int, Bool)
        switch route {
        case .refused(let reason): return refuse(command, reason, &connection, &reply)
        case .member(let index, let isHolder): (member, isToHolder) = (index, isHolder)
        case .shared(let owner):
            if answerShared(command, of: connection, into: &reply) { return .shared }
            (member, isToHolder) = (owner, false)
        case .copy(let held):
            // A peer's request must not be forwarded again, so the peer has to ask the owner.
            guard !connection.isPeer else { return refuse(command, .moved, &connection, &reply) }
            responder.readWindow.addRead()
            member = Int(held.owner)
            isToHolder = false
        }
        if let region, command.isAnsweredByCopy {
            let read = NearRead(
                command: command, region: region, member: member, isToHolder: isToHolder)
            let result = copies.answer(
                read, of: connection.queue, forwarder, responder, responder.shared.crowds,
                into: &reply)
            if let result { return .answered(result, isFromRegion: true) }
        }
        let queue = queue(of: &connection)
        let isBackedUp = isBackedUp(command.key)
        // Only the owner knows of a fill, so a read that may need the backup node waits for none.
        if command.waitsForFill, !isBackedUp,
            awaitFill(command.parsed, command.text, lostFrom: nil, of: queue, behind: &reply)
        {
            return .awaitsFill
        }
        let caller = isBackedUp ? .nobody : fills.waits.caller(connection.caller, of: command.key)
        if case .retrieval(let verb, let exptime, isPart: false) = command.form {
            var sent = PeerCommand(verb, command.hash, ForwardFailure(verb, isPart: false))
            sent.isToHolder = isToHolder
            sent.isBackedUp = isBackedUp
            sent.caller = caller
            let text =
                line
                ?? self.line.loneKey.line(of: command.key, command.hash, verb, exptime: exptime)
            forward(sent, text, to: member, of: queue, behind: &reply)
        } else {
            if !command.isAnsweredByCopy { connection.lastRead = KeyHash(value: 0) }
            translate(
                command, of: caller, for: member, isToHolder: isToHolder,
                followsRead: previousRead == command.hash, of: queue, behind: &reply)
        }
        return .forwarded
    }

    /// Turns a command into the text that is forwarded, or gathers one of a retrieval's keys.
    @inline(never)
    private mutating func translate(
        _ command: KeyedCommand, of caller: Caller, for member: Int, isToHolder: Bool,
        followsRead: Bool, of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        let key = command.key
        let hash = command.hash
        let isBackedUp = isBackedUp(command.key)
        let isFill = followsRead && !isBackedUp && command.parsed.isAdd
        switch command.form {
        case .retrieval(let verb, let exptime, _):
            gather(
                key, hash, verb, exptime: exptime, isBackedUp: isBackedUp, caller: caller,
                for: member, of: connection, behind: &reply)
        case .text(let received), .plainMetaGet(let received):
            let input = received.input
            var sent = PeerCommand(received.command.pointee, hash, in: input.bytes)
            sent.isToHolder = isToHolder
            sent.isBackedUp = isBackedUp
            sent.isFill = isFill
            sent.caller = caller
            forward(sent, received.text, to: member, of: connection, behind: &reply)
        case .binary(let received, let head):
            let verb = received.command.pointee.verb
            let isText = Command.isText(key.bytes)
            let text = command.translated(received)
            defer { withExtendedLifetime(text) {} }
            awaitResponse(head.pointee, key, of: connection, behind: &reply)
            // Only a plain `gets` may share a frame with other reads.
            var sent = PeerCommand(
                head.pointee.opcode.verb ?? verb, hash,
                verb == .gets && !isText ? .metaMiss : ForwardFailure(received.command.pointee))
            sent.isToHolder = isToHolder
            sent.isBackedUp = isBackedUp
            sent.isFill = isFill
            sent.caller = caller
            sent.mayFill = received.command.pointee.becomesMetaGet(isText: isText)
            forward(sent, text.unsafeBytes, to: member, of: connection, behind: &reply)
        }
    }

    @inline(never)
    private mutating func refuse(
        _ command: KeyedCommand, _ reason: ServeGate.Refusal, _ connection: inout RoutedConnection,
        _ reply: inout ReplyBuffer
    ) -> Dispatch {
        if !connection.isPeer { responder.tally.count(command.described.verb) }
        guard !connection.isPeer else {
            // In a multi-key read, the refused key is a miss and the others are still answered.
            if !command.isPart { served?.refusal = reason }
            return .refused
        }
        var refused = command.described
        // A miss would tell the client that a backed-up key has no item.
        if refused.failure.isMiss, isExpectedAsBackedUp(command.key) {
            refused = PeerCommand(refused.verb, command.hash, command.isPart ? .close : .error)
        }
        guard let head = command.head else {
            return refuse(refused, of: &connection, behind: &reply) ? .refused : .cut
        }
        head.appendWithheld(
            command.key.bytes, isChange: refused.failure.isOfChange, to: &reply.bytes)
        return .refused
    }
}
