// Parses a connection's received bytes (its input window) into batch entries.
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// The command size, including the value, above which the value is received directly into
    /// storage.
    static let uploadThresholdBytes = receiveBytes
    /// The number of bytes that must arrive before storage is reserved for a large value.
    ///
    /// This keeps a client from reserving memory just by sending a command line.
    static let uploadStartBytes = 16 << 10

    /// Parses a connection's received bytes into batch entries, running the batch whenever it
    /// fills.
    mutating func parse(_ window: Int) {
        let connection = windows[window].connection
        if connection.state.isBehindStall { reviewStalled(connection) }
        if connection.state.upload != nil {
            runBatch()
            finishUpload(connection)
        }
        if connection.pointee.isPeer {
            oneHop.seesPeers = true
            return parseFrames(window)
        }
        var commands = 0
        while windows[window].parsed < windows[window].count && !connection.state.isBlocked {
            if commands == shared.configuration.requestsPerEvent && windowCount > 1
                && connection.state.readsCommands
            {
                return clients.yieldTurn(connection)
            }
            commands &+= 1
            switch connection.state.phase {
            case .commands:
                let isText = connection.state.detectedProtocol == .text
                guard isText ? parseCommand(window) : parseRequest(window) else { return }
            case .swallowing: swallow(window)
            case .login:
                let isText = connection.state.detectedProtocol == .text
                guard isText ? parseLogin(window) : parseRequest(window) else { return }
            case .streaming: guard parseFurtherFlush(window) else { return }
            case .uploading, .closing, .closed: return
            }
        }
    }

    /// Discards the data block of a rejected command.
    ///
    /// If the block lacks its terminator, the connection is closed, because the following input
    /// cannot be parsed.
    func swallow(_ window: Int) {
        let rest = UnsafeRawBufferPointer(
            rebasing: windows[window].bytes[windows[window].parsed...])
        let (count, isWhole) = windows[window].connection.state.swallow(rest)
        windows[window].parsed += count
        if !isWhole { endInError(window) }
    }

    /// Parses one command; returns false if no complete command remains in the window.
    mutating func parseCommand(_ window: Int) -> Bool {
        if batch.isFull {
            runBatch()
            // Running the batch may have closed or blocked the connection.
            let connection = windows[window].connection
            if connection.state.isBlocked || !connection.state.readsCommands { return true }
        }
        let slot = batch.commandCount
        switch parseLine(window, into: slot) {
        case .needMore:
            windows[window].connection.state.awaitCommand(bytes: 0)
            return false
        case .failed(let error):
            if error.reason == .binaryProtocol, !windows[window].connection.pointee.isPeer {
                return refuseBinary(window)
            }
            // Some clients log in with a `set` line that is otherwise malformed.
            if let isParsed = detectLogin(window) { return isParsed }
            let judged = windows[window].connection.state.handleParseError(
                error, batch.commands[slot], in: windows[window].bytes, at: now.second)
            if judged.closes && !error.closes { counters.add(.clientsGivenUp, 1) }
            appendFailure(window, slot, judged)
            return true
        case .complete:
            if windows[window].connection.state.access.needsPermissionCheck {
                if let isParsed = detectLogin(window) { return isParsed }
                if let error = windows[window].connection.state.checkPermission(
                    batch.commands[slot], in: windows[window].bytes)
                {
                    appendFailure(window, slot, error)
                    return true
                }
            }
            return appendCommand(window, slot)
        }
    }

    mutating func parseLine(_ window: Int, into slot: Int) -> ParseStatus {
        let bytes = windows[window].bytes.bytes
        let from = windows[window].parsed
        let connection = windows[window].connection
        let parser = connection.pointee.isPeer ? traffic.parser : parser
        guard let started = connection.state.partial.retrieval else {
            return parser.parse(bytes, from: from, into: &batch.commands[slot])
        }
        let status = parser.parseContinuation(
            bytes, from: from, of: started.verb, into: &batch.commands[slot])
        batch.commands[slot].exptime = started.exptime
        return status
    }

    private mutating func appendCommand(_ window: Int, _ slot: Int) -> Bool {
        switch batch.commands[slot].verb {
        case .get, .gets, .gat, .gats:
            appendKeys(window, slot)
            return true
        case .set, .add, .replace, .append, .prepend, .cas, .metaSet:
            return appendStorage(window, slot)
        case .incr, .decr, .touch, .delete, .metaGet, .metaDelete, .metaArithmetic, .metaDebug:
            if settings.interceptsWildcards && !windows[window].connection.pointee.isPeer
                && batch.commands[slot].deletesPrefix(in: windows[window].bytes)
            {
                appendNode(window, slot)
            } else {
                appendKeyed(window, slot, bytes: batch.commands[slot].lineCount)
                // Run the batch now, because this read may block and must then block later
                // commands.
                if batch.commands[slot].meta.waitMilliseconds > 0 { runBatch() }
            }
            return true
        default:
            let connection = windows[window].connection
            if !connection.pointee.isPeer,
                let command = AdministrativeCommand(
                    batch.commands[slot], in: windows[window].bytes, shared),
                !command.admit(from: connection, shared, at: now.instant)
            {
                appendFailure(window, slot, ProtocolError(.forbidden, .skipLine))
            } else {
                appendNode(window, slot)
            }
            return true
        }
    }

    // MARK: Retrievals

    private mutating func appendKeys(_ window: Int, _ slot: Int) {
        let connection = windows[window].connection
        let command = batch.commands + slot
        let verb = command.pointee.verb
        let exptime = command.pointee.exptime
        let ends = !command.pointee.continues
        let wasContinuing = connection.state.partial.retrieval != nil
        if !wasContinuing
            && router.mustWaitForFlush(
                command, in: windows[window].bytes, of: &connection.pointee.routing)
        {
            connection.state.pause()
            return
        }
        if !ends && !wasContinuing {
            connection.state.continueRetrieval(LongRetrieval(verb: verb, exptime: exptime))
        } else if ends {
            connection.state.continueRetrieval(nil)
        }
        let lineCount = command.pointee.lineCount
        let lineEnd = windows[window].parsed &+ lineCount
        windows[window].parsed = lineEnd
        let base = UnsafeRawPointer(windows[window].base)
        var keys = KeyList(command.pointee)
        var key = keys.next(at: base)
        if key.count == 0 && ends {
            if batch.isFull { runBatch() }
            appendStep(.end, window, verb)
        }
        var isFirst = !wasContinuing
        while key.count > 0 {
            if batch.isFull {
                runBatch()
                // The connection has closed, and its input is gone.
                if !connection.state.readsCommands { return }
                if connection.state.isBlocked {
                    // Parse the rest of the line after the client has read the pending replies.
                    connection.state.continueRetrieval(
                        LongRetrieval(
                            verb: verb, exptime: exptime))
                    windows[window].parsed = key.start
                    return
                }
            }
            let start = base + key.start
            let count = key.count
            key = keys.next(at: base)
            if ClusterDescription.isAskedFor(by: start, count) {
                appendStep(.clusterKey(isLast: ends && key.count == 0), window, verb)
                isFirst = false
                continue
            }
            let hash = KeyHash(of: UnsafeRawBufferPointer(start: start, count: count).bytes)
            let isLast = ends && key.count == 0
            let bytes = UnsafeRawBufferPointer(start: start, count: count)
            let place = router.place(
                bytes, hash, isRead: verb == .get || verb == .gets,
                isPeer: connection.pointee.isPeer)
            let isOnly = isLast && isFirst
            isFirst = false
            guard case .here(let notBefore) = place else {
                let lineStart = lineEnd &- lineCount
                let line = isOnly ? lineStart..<lineEnd : nil
                guard let route = route(slot, bytes, hash, place, window, line) else {
                    windows[window].parsed = isOnly ? lineStart : start - base
                    if isOnly { return }
                    // Answer the keys so far, and parse the rest when the client is resumed.
                    connection.state.continueRetrieval(LongRetrieval(verb: verb, exptime: exptime))
                    return runBatch()
                }
                let step = RoutedCommand(
                    key: KeyBytes(start, count),
                    form: isOnly ? .onlyKey : isLast ? .lastKey : .innerKey, command: 0,
                    argument: UInt32(truncatingIfNeeded: exptime), route: route)
                append(step, window, verb, hash)
                continue
            }
            let shard = shards.shard(of: hash)
            probes[shard].prefetchBucket(hash)
            batch.append(
                BatchEntry(
                    hash: hash, window: Int32(truncatingIfNeeded: window),
                    shard: Int16(truncatingIfNeeded: shard), verb: verb,
                    step: .key(
                        LocalKey(
                            key: KeyBytes(start, count), isLast: isLast, isOnly: isOnly,
                            exptime: Int32(truncatingIfNeeded: exptime), notBefore: notBefore))))
        }
        // Run the batch now, so that this line's forwarded keys are not mixed with another
        // client's.
        if !ends { runBatch() }
    }

    /// Adds a step that needs no shard lookup.
    mutating func appendStep(
        _ step: BatchEntry.Step, _ window: Int, _ verb: Verb, _ hash: KeyHash = KeyHash(value: 0)
    ) {
        batch.append(BatchEntry(hash: hash, window: Int32(window), verb: verb, step: step))
    }

    // MARK: Commands on one key

    /// Adds a command with a data block to the batch once the whole block has arrived.
    private mutating func appendStorage(_ window: Int, _ slot: Int) -> Bool {
        // Use a pointer, because `Command` is too large to copy for every request.
        let command = batch.commands + slot
        let lineCount = command.pointee.lineCount
        let start = windows[window].parsed
        let needed = lineCount + command.pointee.valueCount + 2
        let have = windows[window].count - start
        if have < needed {
            guard needed > Self.uploadThresholdBytes && have >= Self.uploadStartBytes else {
                windows[window].connection.state.awaitCommand(
                    bytes: min(
                        needed, Self.uploadThresholdBytes))
                return false
            }
            guard let (key, hash) = key(of: slot, window) else { return true }
            return startUpload(window, slot, key, hash, bytes: needed)
        }
        let end = windows[window].base + (start + needed - 2)
        let isWhole =
            end.load(as: UInt8.self) == 13 && end.load(fromByteOffset: 1, as: UInt8.self) == 10
        if !isWhole {
            appendFailure(window, slot, ProtocolError(.badDataBlock, .close))
            return true
        }
        batch.hasValues = true
        appendKeyed(window, slot, bytes: needed)
        return true
    }

    private mutating func appendKeyed(_ window: Int, _ slot: Int, bytes: Int) {
        guard let (key, hash) = key(of: slot, window), let keyBytes = KeyBytes(key) else { return }
        if batch.commands[slot].verb != .metaGet {
            clients.noteWrite(of: windows[window].connection)
        }
        let place = router.place(
            batch.commands + slot, key, hash, of: &windows[window].connection.pointee.routing)
        guard case .here(let notBefore) = place else {
            let verb = batch.commands[slot].verb
            return appendRouted(.text, window, slot, verb, keyBytes, hash, place, bytes: bytes)
        }
        let shard = shards.shard(of: hash)
        probes[shard].prefetchBucket(hash)
        batch.commandCount &+= 1
        let isPlainRead =
            batch.commands[slot].verb == .metaGet
            && batch.commands[slot].meta.letters == MetaArguments.bit(UInt8(ascii: "v"))
        let command = LocalCommand(
            key: keyBytes, command: UInt8(truncatingIfNeeded: slot),
            lineStart: UInt32(truncatingIfNeeded: windows[window].parsed), notBefore: notBefore)
        batch.append(
            BatchEntry(
                hash: hash, window: Int32(truncatingIfNeeded: window),
                shard: Int16(truncatingIfNeeded: shard), verb: batch.commands[slot].verb,
                step: isPlainRead ? .metaKey(command) : .command(command)))
        windows[window].parsed &+= bytes
    }

    /// Returns a command's decoded key and its hash, or adds a failure and returns nil if the key
    /// is not valid base64.
    private mutating func key(of slot: Int, _ window: Int) -> (UnsafeRawBufferPointer, KeyHash)? {
        let range = batch.commands[slot].key
        let sent = UnsafeRawBufferPointer(
            start: windows[window].base + range.lowerBound, count: range.count)
        guard batch.commands[slot].meta.keyIsBase64 else { return (sent, KeyHash(of: sent.bytes)) }
        let space = batch.decodedKey(slot)
        guard let count = Base64.decode(sent.bytes, into: space), count > 0 else {
            let swallows = batch.commands[slot].verb == .metaSet
            appendFailure(
                window, slot, ProtocolError(.keyNotBase64, swallows ? .skipValue : .skipLine))
            return nil
        }
        let key = UnsafeRawBufferPointer(rebasing: space[0..<count])
        return (key, KeyHash(of: key.bytes))
    }

    // MARK: Others

    mutating func appendNode(_ window: Int, _ slot: Int) {
        if windows[window].connection.pointee.isPeer {
            return appendFailure(window, slot, ProtocolError(.unknownCommand, .close))
        }
        batch.commandCount &+= 1
        appendStep(.node(command: UInt8(slot)), window, batch.commands[slot].verb)
        windows[window].parsed &+= batch.commands[slot].lineCount
        switch batch.commands[slot].verb {
        case .quit, .shutdown, .watch, .lruCrawler, .stats, .kiln, .flushAll, .lock, .unlock,
            .refreshCerts, .delete, .metaDelete:
            // Run the batch now, because later commands depend on the outcome.
            runBatch()
        default: break
        }
    }

    private mutating func appendFailure(_ window: Int, _ slot: Int, _ error: ProtocolError) {
        let connection = windows[window].connection
        batch.errors[slot] = error
        batch.commandCount &+= 1
        appendStep(.failure(command: UInt8(slot)), window, batch.commands[slot].verb)
        connection.state.continueRetrieval(nil)
        if error.closes {
            shared.warnings.warnOfStranger(error, connection.pointee.peer, at: now.instant)
            runBatch()
            return endInError(window)
        }
        let lineCount = batch.commands[slot].lineCount
        windows[window].parsed = min(windows[window].count, windows[window].parsed &+ lineCount)
        if error.swallowsValue {
            let valueCount = batch.commands[slot].valueCount
            runBatch()
            connection.state.beginSwallowing(bytes: valueCount + 2)
        }
    }
}
