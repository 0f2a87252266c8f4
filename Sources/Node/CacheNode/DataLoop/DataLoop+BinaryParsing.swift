// Parses binary protocol requests into batch entries.
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Parses one request from a client whose protocol is binary or still undecided; returns false
    /// if no complete request remains.
    @inline(never)
    mutating func parseRequest(_ window: Int) -> Bool {
        let connection = windows[window].connection
        let isLoggingIn = connection.state.isLoggingIn
        if connection.state.detectedProtocol == .undecided {
            connection.state.detectProtocol(
                firstByte: windows[window].bytes[windows[window].parsed])
            if connection.state.detectedProtocol == .text {
                return isLoggingIn ? parseLogin(window) : parseCommand(window)
            }
        }
        if batch.isFull {
            runBatch()
            let mayParse =
                isLoggingIn ? connection.state.isLoggingIn : connection.state.readsCommands
            if connection.state.isBlocked || !mayParse { return true }
        }
        let slot = batch.commandCount
        let bytes = windows[window].bytes.bytes
        let status = BinaryRequestParser(limits: parser.limits).parse(
            bytes, from: windows[window].parsed, into: &batch.commands[slot],
            head: &batch.heads[slot])
        switch status {
        case .needMore(let needed):
            connection.state.awaitCommand(bytes: needed)
            return false
        case .foreign:
            runBatch()
            endInError(window)
            return true
        case .broken:
            appendAnswer(window, slot, closes: true)
            return true
        case .refused, .complete:
            if isLoggingIn { return parseLoginRequest(window, slot) }
            // Check permissions for oversized writes too, because they delete the old value.
            let isForbidden = connection.state.access.forbids(
                batch.heads[slot], batch.commands[slot], in: windows[window].bytes)
            if isForbidden { batch.heads[slot].refusal = .authenticationError }
            if batch.heads[slot].refusal == nil { return appendRequest(window, slot) }
            refuse(window, slot)
            return true
        }
    }

    private mutating func appendRequest(_ window: Int, _ slot: Int) -> Bool {
        if batch.commands[slot].verb == .gets {
            let bytes = batch.commands[slot].lineCount
            let key = self.bytes(of: batch.commands[slot].key, window)
            if let start = key.baseAddress, ClusterDescription.isAskedFor(by: start, key.count) {
                appendAnswer(window, slot)
                return true
            }
            appendKeyedRequest(window, slot, bytes: bytes, verb: .gets)
            return true
        }
        switch batch.heads[slot].opcode {
        case .set, .add, .replace, .append, .prepend:
            guard windows[window].connection.state.access.hasGivenUp,
                !batch.commands[slot].needsMatchingCAS
            else {
                return appendStorageRequest(window, slot)
            }
            batch.heads[slot].refusal = .tooLarge
            refuse(window, slot)
        case .logIn, .continueLogin, .listMechanisms:
            guard shared.accounts != nil else {
                batch.heads[slot].refusal = .unknownCommand
                refuse(window, slot)
                return true
            }
            windows[window].connection.state.beginLogin(at: now.second)
        case .noop, .version, .statistics, .flush, .quit: appendAnswer(window, slot)
        case .delete
        where settings.interceptsWildcards
            && batch.commands[slot].deletesPrefix(in: windows[window].bytes):
            appendAnswer(window, slot)
        default:
            let verb = batch.heads[slot].opcode.verb ?? .touch
            appendKeyedRequest(window, slot, bytes: batch.commands[slot].lineCount, verb: verb)
        }
        return true
    }

    // MARK: Requests on one key

    /// Adds a request with a value to the batch once the whole value has arrived.
    private mutating func appendStorageRequest(_ window: Int, _ slot: Int) -> Bool {
        let command = batch.commands + slot
        let connection = windows[window].connection
        let needed = command.pointee.lineCount + command.pointee.valueCount
        let have = windows[window].count - windows[window].parsed
        guard have < needed else {
            let verb = batch.heads[slot].opcode.verb ?? .set
            batch.hasValues = true
            appendKeyedRequest(window, slot, bytes: needed, verb: verb)
            return true
        }
        guard needed > Self.uploadThresholdBytes && have >= Self.uploadStartBytes else {
            connection.state.awaitCommand(bytes: min(needed, Self.uploadThresholdBytes))
            return false
        }
        let key = bytes(of: command.pointee.key, window)
        return startUpload(window, slot, key, KeyHash(of: key.bytes), bytes: needed)
    }

    /// Returns a binary request's key as a slice of the received input.
    @inline(__always)
    func bytes(of key: Range<Int>, _ window: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: windows[window].base + key.lowerBound, count: key.count)
    }

    /// Adds a single-key request to the batch, and counts it as the equivalent text command.
    private mutating func appendKeyedRequest(
        _ window: Int, _ slot: Int, bytes: Int, verb: Verb
    ) {
        let connection = windows[window].connection
        let key = self.bytes(of: batch.commands[slot].key, window)
        let hash = KeyHash(of: key.bytes)
        guard let keyBytes = KeyBytes(key) else { return }
        if verb != .gets { clients.noteWrite(of: connection) }
        let place = router.place(
            batch.commands + slot, key, hash, of: &connection.pointee.routing)
        let lineStart = UInt32(truncatingIfNeeded: windows[window].parsed)
        guard case .here(let notBefore) = place else {
            return appendRouted(.binary, window, slot, verb, keyBytes, hash, place, bytes: bytes)
        }
        let shard = shards.shard(of: hash)
        probes[shard].prefetchBucket(hash)
        batch.commandCount &+= 1
        let request = LocalCommand(
            key: keyBytes, command: UInt8(truncatingIfNeeded: slot), lineStart: lineStart,
            notBefore: notBefore)
        batch.append(
            BatchEntry(
                hash: hash, window: Int32(truncatingIfNeeded: window),
                shard: Int16(truncatingIfNeeded: shard), verb: verb, step: .binary(request)))
        windows[window].parsed &+= bytes
    }

    // MARK: Others

    /// Adds a keyless or rejected binary request to the batch.
    mutating func appendAnswer(_ window: Int, _ slot: Int, closes: Bool = false) {
        batch.commandCount &+= 1
        appendStep(.binaryAnswer(command: UInt8(slot)), window, batch.commands[slot].verb)
        let end = windows[window].parsed &+ batch.commands[slot].lineCount
        windows[window].parsed = min(windows[window].count, end)
        if closes {
            runBatch()
            return endInError(window)
        }
        switch batch.heads[slot].opcode {
        // Run the batch now, because later requests depend on the outcome.
        case .quit, .flush, .statistics, .delete: runBatch()
        default: break
        }
    }

    /// Rejects a request and skips its value, so that the value is never parsed as requests.
    private mutating func refuse(_ window: Int, _ slot: Int) {
        let connection = windows[window].connection
        let valueCount = batch.commands[slot].valueCount
        appendAnswer(window, slot)
        guard valueCount > 0 else { return }
        runBatch()
        connection.state.beginSwallowing(bytes: valueCount)
    }

    // MARK: Text-only listeners

    /// Answers a binary request with an error and closes the connection.
    ///
    /// - Returns: False if the request's header is incomplete.
    mutating func refuseBinary(_ window: Int) -> Bool {
        let connection = windows[window].connection
        let received = windows[window].bytes
        guard received.count - windows[window].parsed >= BinaryHeader.byteCount else {
            connection.state.awaitCommand(bytes: BinaryHeader.byteCount)
            return false
        }
        let request = RefusedRequest(
            UnsafeRawBufferPointer(rebasing: received[windows[window].parsed...]))
        runBatch()
        guard !connection.state.isClosed else { return true }
        clients.assignReplyBuffer(for: connection, &router)
        request.appendRefusal(to: &clients.reply.bytes)
        clients.noteBinary(connection)
        if request.asksForMechanisms {
            windows[window].parsed += BinaryHeader.byteCount
        } else {
            windows[window].parsed = windows[window].count
            connection.state.beginClosing()
        }
        return true
    }
}
