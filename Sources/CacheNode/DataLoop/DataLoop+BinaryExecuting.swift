// Executes binary requests on keys locally or forwards them to the key's owner.
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Answers a binary read of a key that this node owns.
    @inline(__always)
    mutating func retrieveBinary(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand
    ) {
        let hash = entry.pointee.hash
        let moment = Moment(now, notBefore: local.notBefore)
        let head = batch.heads[Int(local.command)]
        let isSample = sampling.detector.countDown()
        let (before, start) = (isSample ? clients.reply.count : 0, clients.reply.bytes.count)
        let result = shards.withShard(Int(entry.pointee.shard)) { shard in
            let result = shard.retrieve(
                head, key: local.key.bytes.bytes, hash: hash, at: moment, reply: &clients.reply)
            if !shard.watching.isEmpty { watch(&shard, entry, moment.clocks) }
            return result
        }
        if isSample {
            takeSample(
                entry, local.key.bytes, result, batch.commands + Int(local.command),
                replyStart: before)
        }
        noteExecuted(.gets)
        guard
            hasFillRules && result.outcome == .miss
                && shared.configuration.fillRules.apply(to: head, local.key.bytes)
        else {
            return
        }
        // Report the miss only if no other client is filling the key.
        let miss = Array(clients.reply.bytes.unsafeBytes[start...])
        clients.reply.bytes.truncate(to: start)
        if !waitForValue(entry, windows[Int(entry.pointee.window)].connection) {
            clients.reply.bytes.append(miss.span.bytes)
        }
    }

    /// Executes any binary request except a read, for a key that this node owns.
    mutating func executeBinary(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand
    ) {
        execute(entry, local, batch.heads[Int(local.command)])
    }

    /// Encodes a binary request as the equivalent text command, including its value.
    func encodeAsText(_ request: LocalCommand, _ window: Int) -> ByteWriter {
        let command = batch.commands[Int(request.command)]
        let value = UnsafeRawBufferPointer(
            start: windows[window].base + (Int(request.lineStart) + command.lineCount),
            count: command.valueCount)
        var text = ByteWriter(capacity: 1024 + value.count)
        command.appendText(key: request.key.bytes.bytes, value: value.bytes, to: &text)
        return text
    }

    // MARK: Waiting for fills

    /// Makes a binary read that missed wait for another client to store the key.
    private mutating func waitForValue(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) -> Bool {
        let queue = clients.prepareQueue(connection)
        awaitResponse(to: entry, in: queue)
        if waitAfterMiss(entry) { return true }
        clients.router.replies.awaitResponse(nil, of: queue)
        return false
    }

    // MARK: Other nodes

    /// Marks a queue's next reply as the response to this entry's binary request.
    mutating func awaitResponse(
        to entry: UnsafeMutablePointer<BatchEntry>, in queue: ConnectionNumber
    ) {
        guard let command = entry.pointee.command else { return }
        clients.router.replies.awaitResponse(
            AwaitedResponse(batch.heads[command], key: entry.pointee.key), of: queue)
    }

    /// Handles a request for a key that another node owns or that no node may serve now.
    @inline(never)
    mutating func executeElsewhere(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ request: BinaryForward,
        _ connection: ConnectionPointer
    ) {
        let slot = Int(request.command)
        let command = batch.commands[slot]
        let key = request.key.bytes
        noteExecuted(entry.pointee.verb)
        guard request.node != BinaryForward.noNode else {
            return batch.heads[slot].appendWithheld(
                key.bytes, isChange: ForwardFailure(command).isOfChange, to: &clients.reply.bytes)
        }
        if command.verb == .gets, answerFromCopy(entry, command, batch.heads[slot], connection) {
            return
        }
        if hasFillRules && shared.configuration.fillRules.apply(to: batch.heads[slot], key)
            && waitForValue(entry, connection)
        {
            return
        }
        guard traffic.canTake(key, Int(request.node), clients) else {
            return batch.heads[slot].appendError(
                .temporaryFailure, text: "the key's node runs a release that takes no such key",
                to: &clients.reply.bytes)
        }
        let local = LocalCommand(
            key: request.key, command: request.command, lineStart: request.lineStart,
            notBefore: .lowest)
        let composed = encodeAsText(local, Int(entry.pointee.window))
        defer { withExtendedLifetime(composed) {} }
        let text = composed.unsafeBytes
        let queue = clients.prepareQueue(connection)
        awaitResponse(to: entry, in: queue)
        let isPlainRead = command.verb == .gets && text.starts(with: "gets ".utf8)
        // Only a plain `gets` may share a frame with other reads.
        let failure =
            command.verb == .gets && !isPlainRead ? .metaMiss : ForwardFailure(command)
        var sent = PeerCommand(entry.pointee.verb, entry.pointee.hash, failure)
        sent.isToHolder = request.isToHolder
        sent.mayFill = text.starts(with: "mg ".utf8)
        forward(sent, text, to: Int(request.node), for: connection)
    }
}

extension ReplyBuffer {
    /// Converts the text reply written since `start` into a binary response.
    mutating func translate(from start: Int, _ response: AwaitedResponse) {
        let text = Array(bytes.unsafeBytes[start...])
        bytes.truncate(to: start)
        var translated: [UInt8] = []
        text.withUnsafeBytes { PeerReply($0).append(as: response, to: &translated) }
        bytes.append(translated.span.bytes)
    }
}
