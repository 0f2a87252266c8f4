// Whether a client may do what it asks for; only those whose account is limited come here.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport

extension Rights {
    /// The rights that a command takes; empty if everybody may use it.
    init(for command: Command) {
        switch command.verb {
        case .get, .gets, .metaDebug: self = .read
        case .metaGet:
            let changing = ["T", "N"].map { MetaArguments.bit(UInt8(ascii: $0)) }
            let changes = changing.contains { command.meta.letters & $0 != 0 }
            self = changes ? [.read, .write] : .read
        case .gat, .gats: self = [.read, .write]
        case .set, .add, .replace, .append, .prepend, .cas, .incr, .decr, .touch, .metaSet,
            .metaArithmetic, .lock, .unlock:
            self = .write
        case .delete, .metaDelete: self = .delete
        case .flushAll: self = .flush
        case .stats, .lruCrawler, .watch, .kiln: self = .stats
        case .verbosity, .shutdown, .cacheMemlimit, .misbehave, .lru, .slabs, .extstore,
            .refreshCerts:
            self = .admin
        case .metaNoop, .version, .quit, .configGet: self = []
        }
    }

    /// The rights that a command takes, with its arguments in the buffer of its line.
    init(for command: Command, in bytes: UnsafeRawBufferPointer) {
        let rights = Rights(for: command)
        self = rights == .stats ? Rights(for: command.verb, command.words(in: bytes)) : rights
    }

    /// The rights for a question to the node: fewer where a user with a part of the keys is told
    /// of, or ends, his own alone.
    private init(for verb: Verb, _ words: [String]) {
        switch (verb, words.first) {
        case (.kiln, "flush"): self = .flush
        case (.kiln, "region"): self = .read
        case (.kiln, "usage"), (.stats, nil), (.stats, "cachedump"), (.lruCrawler, "metadump"),
            (.lruCrawler, "mgdump"):
            self = .ownStats
        case (.stats, "detail") where words == ["detail", "dump"]: self = .ownStats
        default: self = .stats
        }
    }
}

extension Account {
    /// Judges a command.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - bytes: The buffer that its line and keys lie in.
    ///   - isContinuing: True if a part of its line was executed already.
    /// - Returns: The refusal, if the account does not allow it.
    @inline(never)
    func refusal(
        of command: Command, in bytes: UnsafeRawBufferPointer, isContinuing: Bool
    ) -> ProtocolError? {
        if rights.isSuperset(of: Rights(for: command, in: bytes)),
            prefix.isEmpty || mayUseKeys(of: command, in: bytes)
        {
            return nil
        }
        if command.continues || isContinuing { return ProtocolError(.forbidden, .close) }
        return ProtocolError(.forbidden, command.verb.hasDataBlock ? .skipValue : .skipLine)
    }

    /// Returns true if the account does not allow a binary request.
    func forbids(_ head: BinaryHead, _ command: Command, in bytes: UnsafeRawBufferPointer) -> Bool {
        switch head.opcode {
        // Whoever logs in anew is somebody else, and the name of a way to do it is no key.
        case .logIn, .continueLogin, .listMechanisms: return false
        default: break
        }
        guard rights.isSuperset(of: Rights(for: command, in: bytes)) else { return true }
        return !command.key.isEmpty
            && !mayUse(UnsafeRawBufferPointer(rebasing: bytes[command.key]))
    }

    private func mayUseKeys(
        of command: Command, in bytes: UnsafeRawBufferPointer
    ) -> Bool {
        switch command.verb {
        case .get, .gets, .gat, .gats:
            guard let base = bytes.baseAddress else { return true }
            var keys = KeyList(command)
            var key = keys.next(at: base)
            while key.count > 0 {
                let word = UnsafeRawBufferPointer(start: base + key.start, count: key.count)
                guard mayUse(word) else { return false }
                key = keys.next(at: base)
            }
            return true
        default:
            guard !command.key.isEmpty else { return true }
            let sent = UnsafeRawBufferPointer(rebasing: bytes[command.key])
            guard command.meta.keyIsBase64 else { return mayUse(sent) }
            return withUnsafeTemporaryAllocation(byteCount: 256, alignment: 1) { space in
                guard let count = Base64.decode(sent.bytes, into: space), count > 0 else {
                    // It is refused for that, whoever sends it.
                    return true
                }
                return mayUse(UnsafeRawBufferPointer(rebasing: space[0..<count]))
            }
        }
    }
}

extension Connection {
    /// True if it may change the node or its cluster: a client of this machine, unless its account
    /// says otherwise, and one whose account says so.
    var mayAdminister: Bool {
        if let limits { return limits.rights.contains(.admin) }
        return peer.isOfThisMachine
    }

    /// Returns true if it must not send a command that changes the node.
    ///
    /// Whoever has an account without a list of rights may on the node's own machine. Without
    /// accounts everybody may, as in memcached.
    func isForbidden(_ command: Command) -> Bool {
        account != nil && limits == nil && Rights(for: command).contains(.admin)
            && !mayAdminister
    }
}
