// Receives large values directly into storage and commits them in command order.
internal import Coherence
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Tells a key's shard that a large value is about to be received directly into storage.
    ///
    /// - Returns: False if that is not allowed, because other nodes hold copies of the key.
    func announceUpload(_ hash: KeyHash) -> Bool {
        guard isClustered else { return true }
        return shards.withShard(shards.shard(of: hash)) { shard in
            guard !shard.rounds.isKept(hash) else { return false }
            shard.rounds.beginUpload(hash)
            return true
        }
    }

    /// Starts receiving the rest of a large value directly into storage.
    ///
    /// A binary request is converted to the equivalent text command.
    mutating func startUpload(
        _ window: Int, _ command: Command, key: UnsafeRawBufferPointer, _ hash: KeyHash,
        notBefore: Version, for head: BinaryHead? = nil
    ) {
        let connection = windows[window].connection
        let shard = shards.shard(of: hash)
        let time = now
        let lineStart = windows[window].parsed
        let received = Array(
            UnsafeRawBufferPointer(
                start: windows[window].base + lineStart, count: command.lineCount))
        let keyBytes = Array(key)
        // The saved line starts at offset 0, so shift the command's ranges to match.
        let (moved, line) =
            head == nil
            ? (command.moved(by: -lineStart), received)
            : command.lineOfText(keyBytes, traffic.parser)
        clients.assignReplyBuffer(for: connection)
        let start = clients.reply.bytes.count
        var upload: Upload?
        shards.withShard(shard) { instance in
            upload = instance.beginUpload(
                moved, line: line.span.bytes, key: keyBytes.span.bytes, hash: hash,
                at: Moment(time, notBefore: notBefore), reply: &clients.reply)
            if !instance.watching.isEmpty {
                clients.tap.collect(
                    &instance, command.verb, key, descriptor: connection.pointee.descriptor,
                    at: time)
            }
        }
        windows[window].parsed += command.lineCount
        guard let upload = upload.take() else {
            if isClustered { shards.withShard(shard) { $0.rounds.endUpload(hash) } }
            connection.pointee.phase = .swallowing
            connection.pointee.swallowBytes = command.valueCount + (head == nil ? 2 : 0)
            if let head { clients.reply.translate(from: start, AwaitedResponse(head, key: key)) }
            return
        }
        let pending = UnsafeMutablePointer<PendingUpload>.allocate(capacity: 1)
        pending.initialize(
            to: PendingUpload(
                upload: upload, command: moved, line: line, key: keyBytes, hash: hash, shard: shard,
                request: head.map { ($0, received) })
        )
        connection.pointee.upload = pending
        connection.pointee.phase = .uploading
        pending.pointee.copyReceived(
            UnsafeRawBufferPointer(
                start: windows[window].base + windows[window].parsed,
                count: windows[window].count - windows[window].parsed))
        windows[window].parsed = windows[window].count
    }

    /// Executes the command whose value has arrived in full.
    mutating func finishUpload(_ connection: ConnectionPointer) {
        guard connection.pointee.upload?.pointee.isComplete == true,
            let done = connection.pointee.takeUpload()
        else { return }
        connection.pointee.phase = .commands
        clients.assignReplyBuffer(for: connection)
        let time = now
        let isWhole = done.tail == (UInt8(ascii: "\r"), UInt8(ascii: "\n"))
        // The key may have moved to another owner since the command line arrived.
        let hash = done.hash
        let place: KeyPlace = done.key.withUnsafeBytes { self.place($0, hash, connection) }
        if !isWhole {
            // Close the connection, since the following input may still be part of the value.
            connection.pointee.phase = .closing
            connection.pointee.closeReason = .error
        }
        let isEnded = done.key.withUnsafeBytes { traffic.flushes.covers($0) }
        let isFlushed = isWhole && traffic.mustWaitForFlush(connection, isEnded)
        guard !isFlushed, case .here(let notBefore) = place else {
            return redirect(done, to: place, connection, isWhole: isWhole, isFlushed: isFlushed)
        }
        let (command, key, request) = (done.command, done.key, done.request)
        let start = clients.reply.bytes.count
        let finished = done.finish(
            shards: shards, isWhole: isWhole, notBefore: notBefore, at: time,
            reply: &clients.reply, tap: &clients.tap, descriptor: connection.pointee.descriptor)
        if !finished && command.reportsErrors {
            clients.reply.bytes.append("CLIENT_ERROR bad data chunk\r\n")
        }
        if let request {
            key.withUnsafeBytes {
                clients.reply.translate(from: start, AwaitedResponse(request.head, key: $0))
            }
        }
        if sampling.detector.countDown() { takeSample(of: command, hash, key, connection) }
        noteExecuted(request?.head.opcode.verb ?? command.verb)
    }

    /// Handles a fully received large value that cannot be stored here now.
    ///
    /// The write is forwarded if the key has a new owner, or delayed if the key is being flushed.
    private mutating func redirect(
        _ done: consuming PendingUpload, to place: KeyPlace, _ connection: ConnectionPointer,
        isWhole: Bool, isFlushed: Bool
    ) {
        let (command, hash, key, request) = (done.command, done.hash, done.key, done.request)
        let value = isWhole ? Array(UnsafeRawBufferPointer(done.upload.destination)) : []
        let text = isWhole ? done.line + value + [13, 10] : []
        done.abandon(shards: shards)
        if isFlushed {
            // Put the command back in the input, to run normally after the flush.
            let again = request.map { $0.bytes + value } ?? text
            again.withUnsafeBytes {
                guard let start = $0.baseAddress else { return }
                connection.pointee.input.append(start, count: $0.count)
            }
            return traffic.waitForFlush(connection, &clients)
        }
        if let request {
            let queue = clients.prepareQueue(connection)
            let response = key.withUnsafeBytes { AwaitedResponse(request.head, key: $0) }
            clients.router.replies.awaitResponse(response, of: queue)
            if forward(text, command, hash, place, connection) { return }
            clients.router.replies.awaitResponse(nil, of: queue)
            return request.head.appendError(
                .temporaryFailure, text: "no serve lease", to: &clients.reply.bytes)
        }
        if isWhole && forward(text, command, hash, place, connection) { return }
        let failure = ForwardFailure(command)
        if failure == .close { connection.pointee.phase = .closing }
        if failure == .error { clients.reply.bytes.append(ForwardFailure.withheld) }
    }

    /// Forwards a write whose key changed owner while the value was arriving.
    ///
    /// - Returns: False if no node can accept the write.
    private mutating func forward(
        _ text: [UInt8], _ command: Command, _ hash: KeyHash, _ place: KeyPlace,
        _ connection: ConnectionPointer
    ) -> Bool {
        let owner: Int?
        switch place {
        case .other(let index): owner = index
        case .unsettled: owner = clients.router.gate?.pointee.table.ownIndex
        case .here, .withheld, .stale, .moved, .flushing: owner = nil
        }
        guard let owner else { return false }
        noteExecuted(command.verb)
        text.withUnsafeBytes {
            forward(
                PeerCommand(command.verb, hash, ForwardFailure(command)), $0, to: owner,
                for: connection)
        }
        clients.closeCutConnections()
        traffic.carryOut(&clients)
        return true
    }
}
