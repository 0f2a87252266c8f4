// Values that are received directly into storage, and values that are too large to store.
//
// These functions take the shard's lock themselves. They call `observe` while they hold it, after a
// command has run, so that the event loop can collect the shard's events for `watch` clients.
internal import Coherence
public import DataPlane
public import MemcacheProtocol
internal import Placement
public import Primitives
internal import Storage

extension ClusterRouter {
    // MARK: Uploads

    /// Returns the lowest valid version of a key whose value may be received directly into storage.
    ///
    /// Returns nil if the value must be buffered, because it will be forwarded, rejected or held
    /// for a flush.
    public func placeUpload(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Version? {
        guard !barrier.isInFlight,
            case .here(let notBefore) = place(key, hash, isRead: false, isPeer: false)
        else { return nil }
        return notBefore
    }

    /// Reserves storage for the value of a text or binary write, of which only the line is needed.
    ///
    /// The connection's earlier commands must have been executed.
    public mutating func beginUpload(
        _ write: KeyedCommand, of connection: RoutedConnection, notBefore: Version,
        reply: inout ReplyBuffer, observe: (inout ShardInstance) -> Void = { _ in }
    ) -> ClientUpload.Start {
        let key = Array(write.key)
        let hash = write.hash
        let start = reply.bytes.count
        let (command, line, request) = textLine(of: write, key)
        let moment = Moment(
            now, notBefore: notBefore, writtenSince: addressBound(of: connection, write.key))
        let isClustered = isClustered
        // A deferred command whose invalidation has finished may still have to be retried.
        guard !isBehindDeferred(hash, connection) else { return .mustBuffer }
        var upload: Upload?
        let mustBuffer = host.use(hash) { shard in
            // A failed upload deletes the old item at once, which a backup would have to confirm.
            if shard.rounds.isKept(hash) || shard.backups.source.covers(key.span.bytes, hash) {
                return true
            }
            // The client then waits for a buffer. The margin covers the item's header and key.
            if shard.store.prefersBuffer(forBytes: command.valueCount + 512) { return true }
            upload = shard.beginUpload(
                command, line: line.span.bytes, key: key.span.bytes, hash: hash, at: moment,
                reply: &reply)
            if isClustered && upload != nil { shard.rounds.beginUpload(hash) }
            observe(&shard)
            return false
        }
        guard let upload = upload.take() else {
            if mustBuffer { return .mustBuffer }
            if let request { reply.translate(from: start, request.head, key: key) }
            return .failed
        }
        return .begun(
            ClientUpload(
                upload: upload, command: command, line: line, key: key, hash: hash,
                request: request))
    }

    /// Copies a write's command line, converting a binary request to the equivalent text command.
    private func textLine(
        of write: KeyedCommand, _ key: [UInt8]
    ) -> (Command, [UInt8], (head: BinaryHead, bytes: [UInt8])?) {
        switch write.form {
        case .text(let line):
            let command = line.command.pointee
            return (command.moved(by: -line.start), line.bytes(command.lineCount), nil)
        case .binary(let request, let head):
            let (command, line) = request.command.pointee.lineOfText(key, forwarder.parser)
            return (command, line, (head.pointee, request.bytes(request.command.pointee.lineCount)))
        case .retrieval, .plainMetaGet: preconditionFailure("a read has no value to upload")
        }
    }

    /// Executes a write whose value has arrived, or redirects it if its key cannot be written now.
    ///
    /// If `isWhole` is false, the value lacks its line terminator and is discarded. The connection
    /// may have been cut afterwards (``cutConnections``).
    public mutating func finishUpload(
        _ done: consuming ClientUpload, isWhole: Bool, of connection: inout RoutedConnection,
        behind reply: inout ReplyBuffer, observe: (inout ShardInstance) -> Void = { _ in }
    ) -> ClientUpload.End {
        let command = done.command
        let key = done.key
        let hash = done.hash
        let request = done.request
        // The key may have moved to another owner, and a flush may have begun, since the command
        // line arrived.
        let (place, isCovered) = key.withUnsafeBytes {
            (self.place($0, hash, isRead: false, isPeer: false), barrier.covers($0))
        }
        let isFlushing =
            isWhole && barrier.isInFlight && mustWaitForFlush(isCovered: isCovered, &connection)
        guard !isFlushing, case .here(let notBefore) = place else {
            let value = isWhole ? Array(UnsafeRawBufferPointer(done.destination)) : []
            let text = done.line + value + [13, 10]
            abandonUpload(done)
            if isFlushing { return .flushing(request.map { $0.bytes + value } ?? text) }
            return redirect(
                command, text, key, hash, request?.head, to: isWhole ? place : nil,
                of: &connection, behind: &reply)
        }
        guard isWhole else {
            abandonUpload(done)
            if command.reportsErrors { reply.bytes.append("CLIENT_ERROR bad data chunk\r\n") }
            return .executed
        }
        let line = done.line
        let start = reply.bytes.count
        let host = host
        let bound = key.withUnsafeBytes { addressBound(of: connection, $0) }
        let moment = Moment(now, notBefore: notBefore, writtenSince: bound)
        let client = key.withUnsafeBytes { isBackedUp($0) ? .nobody : caller(of: connection, $0) }
        if let queue = connection.queue { fills.held.remove(hash, of: queue) }
        var upload: Upload? = done.upload
        let needs = host.use(hash) { shard -> ReplyNeeds? in
            guard let upload = upload.take() else { return nil }
            shard.rounds.endUpload(hash)
            shard.finishUpload(
                upload, command, line: line.span.bytes, key: key.span.bytes, hash: hash, by: client,
                at: moment, reply: &reply)
            observe(&shard)
            return conclude(
                .write, of: key.span.bytes, hash, for: &connection, in: &shard, reply: &reply)
        }
        if let request { reply.translate(from: start, request.head, key: key) }
        guard let needs else { return .executed }
        var write = PeerCommand(command.verb, hash, ForwardFailure(command))
        write.isBackedUp = key.withUnsafeBytes { isBackedUp($0) }
        let response = key.withUnsafeBytes { key in
            request.map { AwaitedResponse($0.head, key: key) }
        }
        let queue = queue(of: &connection)
        let held = takeReply(to: write, from: start, response: response, of: queue, behind: &reply)
        if let held { hold(held, until: needs) }
        return .executed
    }

    /// Forwards or refuses a write whose key left this node while the value was arriving.
    ///
    /// The write is refused if `place` is nil.
    private mutating func redirect(
        _ command: Command, _ text: [UInt8], _ key: [UInt8], _ hash: KeyHash, _ head: BinaryHead?,
        to place: KeyPlace?, of connection: inout RoutedConnection, behind reply: inout ReplyBuffer
    ) -> ClientUpload.End {
        var write = PeerCommand(command.verb, hash, ForwardFailure(command))
        write.isBackedUp = key.withUnsafeBytes { isBackedUp($0) }
        write.caller = key.withUnsafeBytes { caller(of: connection, $0) }
        let queued = connection.queue
        let route = place.map {
            chooseRoute([command], key.span.bytes, hash, $0, isAlone: false, of: queued)
        }
        guard case .member(let owner, _)? = route else {
            if let head {
                head.appendWithheld(key.span.bytes, isChange: true, to: &reply.bytes)
            } else {
                _ = refuse(write, of: &connection, behind: &reply)
            }
            return .refused
        }
        let queue = queue(of: &connection)
        if let head { key.withUnsafeBytes { awaitResponse(head, $0, of: queue, behind: &reply) } }
        text.withUnsafeBytes { forward(write, $0, to: owner, of: queue, behind: &reply) }
        return .forwarded
    }

    /// Frees the storage of a value that will not be stored.
    public func abandonUpload(_ abandoned: consuming ClientUpload) {
        let hash = abandoned.hash
        var upload: Upload? = abandoned.upload
        host.use(hash) { shard in
            shard.rounds.endUpload(hash)
            if let upload = upload.take() { shard.abandonUpload(upload) }
        }
    }

    // MARK: Oversize values

    /// Deletes the item that a value too large to store would have replaced.
    ///
    /// The caller then appends the error reply. A client gets it only after the deletion, so that
    /// its next read on any node cannot return the stale value.
    ///
    /// - Returns: The state of the deletion, or nil if it was forwarded or is not awaited.
    @discardableResult
    public mutating func refuseOversize(
        _ command: Command, key: UnsafeRawBufferPointer, _ hash: KeyHash,
        of connection: inout RoutedConnection, behind reply: inout ReplyBuffer,
        observe: (inout ShardInstance) -> Void = { _ in }
    ) -> Execution? {
        // Only these commands replace a value unconditionally.
        let replaces = command.verb == .set || command.verb == .metaSet
        var deletion = PeerCommand(.metaDelete, hash, .silent)
        deletion.isBackedUp = isBackedUp(key)
        deletion.caller = caller(of: connection, key)
        let place = place(key, hash, isRead: false, isPeer: connection.isPeer)
        guard case .here(let notBefore) = place else {
            if !connection.isPeer { responder.tally.add(.tooLarge) }
            // The deletion is owed if the key has no owner now.
            guard replaces, !connection.isPeer,
                case .member(let owner, _) = chooseRoute(
                    [command], key.bytes, hash, place, isAlone: false, of: connection.queue)
            else { return nil }
            let queue = queue(of: &connection)
            Command.quietDeletion(of: key).withUnsafeBytes {
                forward(deletion, $0, to: owner, of: queue, behind: &reply)
            }
            return nil
        }
        let host = host
        let moment = Moment(now, notBefore: notBefore)
        var needs: ReplyNeeds?
        let execution = host.use(hash) { shard -> Execution? in
            if replaces, shard.rounds.isKept(hash) || isBehindDeferred(hash, connection) {
                return deferDeletion(
                    key, hash, by: deletion.caller, isAwaited: !connection.isPeer, in: &shard)
            }
            shard.refuseLargeValue(command, key: key.bytes, hash: hash, at: moment)
            observe(&shard)
            needs = conclude(
                .write, of: key.bytes, hash, for: &connection, in: &shard, reply: &reply)
            return .done(CommandResult(.refused))
        }
        if let needs {
            let queue = queue(of: &connection)
            let held = takeReply(to: deletion, from: reply.bytes.count, of: queue, behind: &reply)
            if let held { hold(held, until: needs) }
        }
        guard let execution, !execution.hasRun else { return execution }
        _ = expect(execution, deletion, isPart: false, of: queue(of: &connection), behind: &reply)
        return execution
    }

    /// Queues a key's deletion until its copies are invalidated.
    ///
    /// - Returns: The deferred command, or nil if the connection does not wait for it. Another
    ///   node's request cannot wait, because its reply is the error.
    private mutating func deferDeletion(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, by caller: Caller, isAwaited: Bool,
        in shard: inout ShardInstance
    ) -> Execution? {
        if isAwaited {
            let execution = deferred.enqueue(
                Command.quietDeletion(of: key), key: key.bytes, hash,
                until: .distantFuture, caller: caller, in: &shard)
            if execution != .refused { return execution }
        }
        deferred.deleteLater(key.bytes, hash, in: &shard, at: now.instant)
        return nil
    }
}

extension ReplyBuffer {
    /// Converts the text reply written since `start` into a binary response.
    fileprivate mutating func translate(from start: Int, _ head: BinaryHead, key: [UInt8]) {
        let text = Array(bytes.unsafeBytes[start...])
        bytes.truncate(to: start)
        let response = key.withUnsafeBytes { AwaitedResponse(head, key: $0) }
        var translated: [UInt8] = []
        text.withUnsafeBytes { PeerReply($0).append(as: response, to: &translated) }
        bytes.append(translated.span.bytes)
    }
}
