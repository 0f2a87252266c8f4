// Commands that the node answers without accessing a shard.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Routing

extension DataLoop {
    /// Executes a command without a key; its replies go to the connection of `window`.
    ///
    /// - Returns: False if the command is a flush or `stats detail` and was rejected.
    @discardableResult
    mutating func answer(_ command: MemcacheProtocol.Command, window: Int) -> Bool {
        let connection = windows[window].connection
        let line = UnsafeRawBufferPointer(start: windows[window].base, count: windows[window].count)
        noteExecuted(command.verb)
        switch command.verb {
        case .metaNoop: clients.reply.bytes.append("MN\r\n")
        case .version:
            clients.reply.bytes.append("VERSION ")
            clients.reply.bytes.append(KilnVersion.memcached)
            clients.reply.bytes.append("\r\n")
        case .quit: connection.state.beginClosing()
        case .flushAll: return traffic.flushAll(command, connection, &clients, &router)
        case .delete, .metaDelete: return deletePrefix(command, line, connection)
        case .refreshCerts: refreshSecrets(command, connection)
        case .lock, .unlock: askForLock(command, line, connection)
        case .kiln where command.words(in: line).first == "guest":
            clients.greet(
                Array(command.words(in: line).dropFirst()), connection,
                isLast: windows[window].parsed == windows[window].count, &router)
        case .kiln where command.words(in: line) == ["tool"]:
            connection.state.isTool = true
            clients.reply.bytes.append("OK\r\n")
        default: return answerNodeCommand(command, connection, command.words(in: line))
        }
        return true
    }

    /// Answers a command that inspects or configures the node.
    private mutating func answerNodeCommand(
        _ command: MemcacheProtocol.Command, _ connection: ConnectionPointer, _ words: [String]
    ) -> Bool {
        let answer = ServerAnswer(
            to: command, words, of: connection, shared, at: now, loop: number)
        answer.text.withBytes { clients.reply.bytes.append($0) }
        switch answer.rest {
        case .stream(let stream): clients.start(stream, for: connection)
        case .question(let question): clients.ask(question, connection, &router)
        case .flush(let prefix, let success):
            return traffic.flush(
                prefix, connection, isSilent: false, success: success, &clients, &router)
        case .end(let reason): connection.state.beginClosing(reason)
        case nil: break
        }
        return !answer.isRefused
    }

    /// Handles `refresh_certs`; the client waits while another thread reloads the files.
    private mutating func refreshSecrets(
        _ command: MemcacheProtocol.Command, _ connection: ConnectionPointer
    ) {
        guard shared.tls != nil || shared.accounts != nil || isClustered else {
            if !command.noreply { clients.reply.bytes.append(ReplyText.tlsNotEnabled) }
            return
        }
        let request = AuthRequest(AuthQuestion(work: .reload), loop: number)
        guard shared.authWorker.ask(request) else {
            if !command.noreply {
                clients.reply.bytes.append("SERVER_ERROR too many requests under way\r\n")
            }
            return
        }
        clients.start(AnswerStream(request: request, isSilent: command.noreply), for: connection)
    }

    /// Handles the lock commands `ml` and `mu`, which wait for the control thread's answer.
    private mutating func askForLock(
        _ command: MemcacheProtocol.Command, _ line: UnsafeRawBufferPointer,
        _ connection: ConnectionPointer
    ) {
        guard isClustered else {
            return clients.reply.bytes.append(
                text: "SERVER_ERROR locks need a cluster, if only of one: start this node with"
                    + " --data-dir\r\n")
        }
        clients.start(
            LockStream(command, line, of: connection.pointee.number, loop: number),
            for: connection)
    }

    /// Handles a delete whose key ends in `*` by flushing that prefix.
    private mutating func deletePrefix(
        _ command: MemcacheProtocol.Command, _ line: UnsafeRawBufferPointer,
        _ connection: ConnectionPointer
    ) -> Bool {
        let key = UnsafeRawBufferPointer(rebasing: line[command.key])
        let isSilent = command.verb == .delete && command.noreply
        guard settings.deletesPrefixes else {
            return clients.failRequest(
                "cannot tell yet whether * is a wildcard", connection, isSilent, &router)
        }
        guard key.count > 1 else {
            return clients.refuseFlush(
                "a lone * is no prefix: flush_all deletes everything", isSilent)
        }
        // A `*` inside the account's own key prefix is not a wildcard. A `noreply` client would not
        // see a refusal and would keep reading the old values, so its `*` is taken literally.
        let ownBytes = connection.state.access.narrowestLimits?.prefix.count ?? 0
        guard isSilent || !key.dropLast().dropFirst(ownBytes).contains(UInt8(ascii: "*")) else {
            return clients.refuseFlush("* is allowed only at the end of a prefix", isSilent)
        }
        guard command.deletesAtOnce else {
            return clients.refuseFlush(
                "a key that ends in * is deleted without conditions", isSilent)
        }
        var success = ByteWriter(capacity: 64)
        command.appendDeleted(line: line.bytes, key: key.bytes, to: &success)
        return traffic.flush(
            Array(key.dropLast()), connection, isSilent: isSilent,
            success: Array(success.unsafeBytes), &clients, &router)
    }
}

// MARK: Series of flushes

// Reads further `noreply` flushes from a connection that waits in a `FlushStream`.

extension DataLoop {
    /// Handles the epoll `events` of a connection that is in a stream.
    mutating func receiveInStream(_ connection: ConnectionPointer, _ events: UInt32) {
        guard connection.state.openFlushes != nil else {
            return clients.receiveInStream(connection, events, &router)
        }
        // Reading an EOF would close the connection before its flushes and buffered commands end.
        guard events == EPOLLIN.rawValue, connection.pointee.input.count == 0 else {
            return stopReadingAhead(connection)
        }
        receive(connection)
    }

    /// Starts the next command if it is a flush that may join the stream; otherwise returns false.
    mutating func parseFurtherFlush(_ window: Int) -> Bool {
        let connection = windows[window].connection
        guard connection.state.openFlushes != nil else { return false }
        guard !batch.isFull else {
            runBatch()
            return true
        }
        let slot = batch.commandCount
        guard case .complete = parseLine(window, into: slot),
            isSilentFlush(batch.commands[slot], window)
        else {
            stopReadingAhead(connection)
            return false
        }
        appendNode(window, slot)
        return true
    }

    /// Returns true if a command is an immediate `noreply` flush that its client may send.
    private func isSilentFlush(_ command: MemcacheProtocol.Command, _ window: Int) -> Bool {
        let (connection, bytes) = (windows[window].connection, windows[window].bytes)
        let isFlush =
            command.verb == .delete
            ? settings.deletesPrefixes && command.deletesPrefix(in: bytes)
            : command.verb == .flushAll && command.exptime <= 0
        return isFlush && command.noreply
            && connection.state.access.refusal(of: command, in: bytes, isContinuing: false)
                == nil
    }

    private func stopReadingAhead(_ connection: ConnectionPointer) {
        connection.state.openFlushes?.readsAhead = false
        clients.setInterest(connection, connection.state.interest)
    }
}
