// Binary requests that the node answers without accessing a shard.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Synchronization

extension DataLoop {
    /// Answers a binary request that has no key or was rejected.
    mutating func answerBinary(_ slot: Int, window: Int) {
        let head = batch.heads[slot]
        let connection = windows[window].connection
        if let refusal = head.refusal {
            counters.add(.protocolErrors, 1)
            if refusal == .tooLarge {
                var command = batch.commands[slot]
                // A rejected `set` deletes the old value, and so does a write whose client has hung
                // up.
                let isLate = connection.state.access.hasGivenUp && head.opcode != .add
                command.verb = head.opcode == .set || isLate ? .set : .add
                refuseLargeValue(command, window: window, slot: slot, isAbandoned: isLate)
            }
            return head.appendError(refusal, to: &clients.reply.bytes)
        }
        switch head.opcode {
        case .version:
            noteExecuted(.version)
            head.append(text: KilnVersion.memcached, to: &clients.reply.bytes)
        case .flush:
            guard shared.allowsFlushes else {
                return head.appendError(.authenticationError, to: &clients.reply.bytes)
            }
            answerAsText(batch.commands[slot], head, window)
        case .delete: answerAsText(batch.commands[slot], head, window)
        case .statistics: answerStatistics(batch.commands[slot], head, window)
        case .quit:
            noteExecuted(.quit)
            head.appendSuccess(to: &clients.reply.bytes)
            connection.state.beginClosing()
        case .get, .getWithKey: retrieveNodes(head, connection)
        default:
            noteExecuted(.metaNoop)
            head.appendSuccess(to: &clients.reply.bytes)
        }
    }

    /// Answers a read of ElastiCache's discovery key with the node list.
    private mutating func retrieveNodes(_ head: BinaryHead, _ connection: ConnectionPointer) {
        noteExecuted(.gets)
        let name = ClusterDescription.key
        let key = UnsafeRawBufferPointer(start: name.utf8Start, count: name.utf8CodeUnitCount)
        guard let description = ClusterDescription(shared, for: connection) else {
            return head.appendMiss(key: key.bytes, to: &clients.reply.bytes)
        }
        head.appendHit(
            flags: 0, cas: description.number, key: key.bytes, valueCount: description.text.count,
            to: &clients.reply.bytes)
        clients.reply.bytes.append(description.text.span.bytes)
    }

    /// Executes a request as the equivalent text command and responds with success or an error.
    private mutating func answerAsText(_ command: Command, _ head: BinaryHead, _ window: Int) {
        let start = clients.reply.bytes.count
        let isAccepted = answer(command, window: window)
        let text = Array(clients.reply.bytes.unsafeBytes[start...])
        _ = clients.reply.truncate(to: start)
        if answersLater(head, window) { return }
        if !isAccepted {
            text.withUnsafeBytes { head.appendError(line: $0, to: &clients.reply.bytes) }
        } else {
            head.appendSuccess(to: &clients.reply.bytes)
        }
    }

    /// Returns true if the request waits for the control thread, and makes that answer binary.
    private func answersLater(_ head: BinaryHead, _ window: Int) -> Bool {
        guard let stream = windows[window].connection.state.stream,
            var answer = stream.pointee as? AnswerStream<ControlQuery, ControlAnswer>
        else { return false }
        answer.head = head
        stream.pointee = answer
        return true
    }

    /// The `stats` subcommands that are unavailable over the binary protocol, because memcached
    /// lacks them there or they take too long.
    private static let textStatistics = ["conns", "cachedump", "extstore", "sizes"]

    /// Sends one binary response per `stats` line.
    private mutating func answerStatistics(
        _ command: Command, _ head: BinaryHead, _ window: Int
    ) {
        let words = command.words(in: windows[window].bytes)
        guard !Self.textStatistics.contains(words.first ?? "") else {
            return head.appendError(.notFound, to: &clients.reply.bytes)
        }
        let start = clients.reply.bytes.count
        let isAccepted = answer(command, window: window)
        if answersLater(head, window) { return }
        let text = Array(clients.reply.bytes.unsafeBytes[start...])
        _ = clients.reply.truncate(to: start)
        if words == ["detail", "dump"], isAccepted {
            head.appendStatistic(
                Array("detailed".utf8).span.bytes, text.span.bytes, to: &clients.reply.bytes)
            return head.appendStatistic(RawSpan(), RawSpan(), to: &clients.reply.bytes)
        }
        head.appendStatistics(text, to: &clients.reply.bytes)
    }
}

extension BinaryHead {
    /// Appends another thread's answer as a binary response.
    func append(_ answer: some ClientAnswer, to writer: inout ByteWriter) {
        switch opcode {
        case .statistics: appendStatistics(Array(answer.text.utf8), to: &writer)
        case .logIn, .continueLogin:
            if answer.isSuccess { return append(text: Self.admitted, to: &writer) }
            appendError(.authenticationError, to: &writer)
        default:
            if answer.isSuccess { return appendSuccess(to: &writer) }
            Array(answer.text.utf8).withUnsafeBytes { appendError(line: $0, to: &writer) }
        }
    }
}
