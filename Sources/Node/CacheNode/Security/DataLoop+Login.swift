// Handles clients that must log in before they can send commands.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing

extension DataLoop {
    /// Parses and handles a text login; returns false if more input is needed.
    mutating func parseLogin(_ window: Int) -> Bool {
        let connection = windows[window].connection
        let bytes = UnsafeRawBufferPointer(
            rebasing: windows[window].bytes[windows[window].parsed...])
        connection.state.awaitCommand(bytes: 0)
        if bytes.first == BinaryHeader.requestMagic { return refuseBinary(window) }
        switch TextLogin(bytes) {
        case .incomplete(let needed):
            connection.state.awaitCommand(bytes: needed)
            return false
        case .noLine: connection.state.beginClosing()
        case .refused(let text, let count, let closes, let stranger):
            windows[window].parsed += count
            clients.noteRefusedGuest(bytes.prefix(count), connection)
            refuseLogin(connection) { $0.append(text) }
            if let stranger {
                shared.warnings.warnOfStranger(stranger, connection.pointee.peer, at: now.instant)
            }
            if closes { connection.state.beginClosing() }
        case .credentials(let name, let password, let count):
            windows[window].parsed += count
            logIn(connection, name, password)
        }
        return true
    }

    /// Begins a login if the next command is one, and logins are optional.
    ///
    /// From then on the connection behaves as if logins were required.
    ///
    /// - Returns: Nil for any other command, or else false if more input is needed.
    @inline(never)
    mutating func detectLogin(_ window: Int) -> Bool? {
        let connection = windows[window].connection
        guard connection.state.access.isLoginOffered, connection.state.partial.retrieval == nil,
            let accounts = shared.accounts
        else { return nil }
        let bytes = UnsafeRawBufferPointer(
            rebasing: windows[window].bytes[windows[window].parsed...])
        switch LoginIntent(
            bytes, hasWritten: connection.state.hasWritten,
            isLoggedIn: connection.state.access.account != nil, isUser: accounts.hasUser)
        {
        case .command: return nil
        case .incomplete(let needed):
            connection.state.awaitCommand(bytes: needed)
            return false
        case .login:
            // Earlier commands must not run under the account.
            runBatch()
            connection.state.beginLogin(at: now.second)
            return true
        }
    }

    /// Checks a password and replies in text, or in binary if `head` is given.
    private mutating func logIn(
        _ connection: ConnectionPointer, _ name: [UInt8], _ password: [UInt8],
        _ head: BinaryHead? = nil
    ) {
        guard let accounts = shared.accounts else { return }
        counters.add(.authCommands, 1)
        switch accounts.checkQuickly(name, password) {
        case .admitted(let account):
            connection.state.admit(account)
            answerLogin(connection) {
                if let head {
                    head.append(text: BinaryHead.admitted, to: &$0)
                } else {
                    $0.append("STORED\r\n")
                }
            }
        case .refused:
            clients.recordFailedLogin(connection)
            refuseLogin(connection) {
                if let head {
                    head.appendError(.authenticationError, to: &$0)
                } else {
                    $0.append("CLIENT_ERROR authentication failure\r\n")
                }
            }
        case .slow: checkPasswordOnWorker(connection, name, password, head)
        }
    }

    /// Sends a password to the auth worker; the connection waits for the result.
    private mutating func checkPasswordOnWorker(
        _ connection: ConnectionPointer, _ name: [UInt8], _ password: [UInt8], _ head: BinaryHead?
    ) {
        let request = AuthRequest(
            AuthQuestion(work: .login(name, password), host: connection.pointee.peer.host),
            loop: number)
        guard shared.authWorker.ask(request) else {
            answerLogin(connection) {
                if let head {
                    head.appendError(.busy, text: "too many logins under way", to: &$0)
                } else {
                    $0.append("SERVER_ERROR too many logins under way\r\n")
                }
            }
            return connection.state.beginClosing()
        }
        runBatch()
        guard connection.state.isLoggingIn else { return }
        var stream = AnswerStream(request: request)
        stream.head = head
        clients.start(stream, for: connection)
    }

    private mutating func refuseLogin(
        _ connection: ConnectionPointer, _ compose: (inout ByteWriter) -> Void
    ) {
        answerLogin(connection, compose)
        connection.state.refuseLogin()
    }

    /// Writes a login reply after running the current batch.
    private mutating func answerLogin(
        _ connection: ConnectionPointer, _ compose: (inout ByteWriter) -> Void
    ) {
        runBatch()
        guard !connection.state.isClosed else { return }
        clients.assignReplyBuffer(for: connection, &router)
        compose(&clients.reply.bytes)
    }

    // MARK: Binary protocol logins with SASL PLAIN (RFC 4616)

    /// Handles a binary request from a client that has not logged in; returns false if more input
    /// is needed.
    mutating func parseLoginRequest(_ window: Int, _ slot: Int) -> Bool {
        let command = batch.commands[slot]
        let head = batch.heads[slot]
        if head.refusal == nil {
            switch head.opcode {
            case .version:
                appendAnswer(window, slot)
                return true
            case .listMechanisms:
                windows[window].parsed += command.lineCount
                answerLogin(windows[window].connection) {
                    head.append(text: "PLAIN", to: &$0)
                }
                return true
            case .logIn where command.valueCount <= TextLogin.credentialBytes,
                .continueLogin where command.valueCount <= TextLogin.credentialBytes:
                return parseCredentials(window, command, head)
            default: break
            }
        } else if head.opcode == .logIn || head.opcode == .continueLogin,
            command.valueCount <= TextLogin.credentialBytes
        {
            return refuseMechanism(window, command, head)
        }
        batch.heads[slot].refusal = .authenticationError
        appendAnswer(window, slot, closes: true)
        return true
    }

    /// Refuses a login whose SASL mechanism name is too long; returns false if more input is
    /// needed.
    private mutating func refuseMechanism(
        _ window: Int, _ command: Command, _ head: BinaryHead
    ) -> Bool {
        let connection = windows[window].connection
        let needed = command.lineCount + command.valueCount
        guard windows[window].count - windows[window].parsed >= needed else {
            connection.state.awaitCommand(bytes: needed)
            return false
        }
        windows[window].parsed += needed
        clients.recordFailedLogin(connection, "the name of the SASL mechanism is too long")
        refuseLogin(connection) { head.appendError(.invalidArguments, to: &$0) }
        return true
    }

    private mutating func parseCredentials(
        _ window: Int, _ command: Command, _ head: BinaryHead
    ) -> Bool {
        let connection = windows[window].connection
        let needed = command.lineCount + command.valueCount
        guard windows[window].count - windows[window].parsed >= needed else {
            connection.state.awaitCommand(bytes: needed)
            return false
        }
        let message = UnsafeRawBufferPointer(
            start: windows[window].base + command.key.upperBound, count: command.valueCount)
        let login: PlainLogin =
            if head.opcode == .logIn {
                PlainLogin(mechanism: bytes(of: command.key, window), message: message)
            } else if connection.state.isChallenged {
                PlainLogin(message: message)
            } else {
                .refused(reason: "received a SASL step without a challenge")
            }
        windows[window].parsed += needed
        connection.state.setChallenged(login == .needsChallenge)
        switch login {
        case .needsChallenge:
            answerLogin(connection) { head.appendError(.authenticationContinues, to: &$0) }
        case .credentials(let name, let password): logIn(connection, name, password, head)
        case .refused(let reason):
            counters.add(.authCommands, 1)
            clients.recordFailedLogin(connection, reason)
            refuseLogin(connection) { head.appendError(.authenticationError, to: &$0) }
        }
        return true
    }
}
