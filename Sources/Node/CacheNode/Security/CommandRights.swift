// Permission checks for commands, applied only to clients with restricted accounts.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Routing

extension Rights {
    /// The rights that a command requires; empty if anyone may use it.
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

    /// The rights that a command requires, given its arguments in `bytes`.
    init(for command: Command, in bytes: UnsafeRawBufferPointer) {
        let rights = Rights(for: command)
        self = rights == .stats ? Rights(for: command.verb, command.words(in: bytes)) : rights
    }

    /// The rights that a `stats`, `kiln` or dump command requires.
    ///
    /// A command whose output can be limited to the user's own keys needs only `ownStats`.
    private init(for verb: Verb, _ words: [String]) {
        switch (verb, words.first) {
        case (.kiln, "flush"): self = .flush
        case (.kiln, "discard-absent"): self = [.stats, .delete]
        case (.kiln, "guest"), (.kiln, "tool"): self = []
        case (.kiln, "region"): self = .read
        case (.kiln, "usage"), (.stats, nil), (.stats, "cachedump"), (.lruCrawler, "metadump"),
            (.lruCrawler, "mgdump"):
            self = .ownStats
        case (.stats, "detail") where words == ["detail", "dump"]: self = .ownStats
        default: self = .stats
        }
    }
}

extension ClientAccess {
    /// The account that decides on a flush: the client's own or, if that adds nothing, the guest's.
    var narrowestLimits: Account? {
        guard let limits, let guestLimits else { return limits ?? guestLimits }
        let addsNothing =
            limits.rights.contains(.flush) && guestLimits.prefix.starts(with: limits.prefix)
        return addsNothing ? guestLimits : limits
    }

    /// Returns the error if the client's account, or a guest's own, forbids a command.
    func refusal(
        of command: Command, in bytes: UnsafeRawBufferPointer, isContinuing: Bool,
        isLink: Bool = false
    ) -> ProtocolError? {
        limits?.refusal(of: command, in: bytes, isContinuing: isContinuing, isLink: isLink)
            ?? guestLimits(on: command, in: bytes)?
            .refusal(of: command, in: bytes, isContinuing: isContinuing)
    }

    /// Returns true if either account forbids a binary request.
    @inline(__always)
    func forbids(_ head: BinaryHead, _ command: Command, in bytes: UnsafeRawBufferPointer) -> Bool {
        limits?.forbids(head, command, in: bytes) == true
            || guestLimits(on: command, in: bytes)?.forbids(head, command, in: bytes) == true
    }

    @inline(__always)
    private func guestLimits(on command: Command, in bytes: UnsafeRawBufferPointer) -> Account? {
        guard let guestLimits else { return nil }
        return Rights(for: command, in: bytes).isDisjoint(with: .onItems) ? nil : guestLimits
    }
}

extension Account {
    /// Checks whether the account may run a command.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - bytes: The buffer that contains the command line and keys.
    ///   - isContinuing: True if part of the line has already been executed.
    ///   - isLink: True on a guest's link, where a failed write leads to an owed delete.
    /// - Returns: The error, if the account may not run the command.
    @inline(never)
    func refusal(
        of command: Command, in bytes: UnsafeRawBufferPointer, isContinuing: Bool,
        isLink: Bool = false
    ) -> ProtocolError? {
        let mayBeOwed = isLink && command.verb == .metaDelete && rights.contains(.write)
        if mayBeOwed || hasRights(for: command, in: bytes),
            keys.isAll || mayUseKeys(of: command, in: bytes)
        {
            return nil
        }
        if command.continues || isContinuing { return ProtocolError(.forbidden, .close) }
        return ProtocolError(.forbidden, command.verb.hasDataBlock ? .skipValue : .skipLine)
    }

    /// Returns true if the account does not allow a binary request.
    func forbids(_ head: BinaryHead, _ command: Command, in bytes: UnsafeRawBufferPointer) -> Bool {
        switch head.opcode {
        // Login requests are always allowed; their key field holds a mechanism name, not a key.
        case .logIn, .continueLogin, .listMechanisms: return false
        default: break
        }
        guard hasRights(for: command, in: bytes) else { return true }
        return !command.key.isEmpty
            && !keys.contains(UnsafeRawBufferPointer(rebasing: bytes[command.key]))
    }

    private func hasRights(for command: Command, in bytes: UnsafeRawBufferPointer) -> Bool {
        !isLimited || rights.isSuperset(of: Rights(for: command, in: bytes))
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
                guard self.keys.contains(word) else { return false }
                key = keys.next(at: base)
            }
            return true
        default:
            guard !command.key.isEmpty else { return true }
            let sent = UnsafeRawBufferPointer(rebasing: bytes[command.key])
            guard command.meta.keyIsBase64 else { return keys.contains(sent) }
            return withUnsafeTemporaryAllocation(byteCount: 256, alignment: 1) { space in
                guard let count = Base64.decode(sent.bytes, into: space), count > 0 else {
                    // Allow it here, because the parser will reject the invalid base64 key.
                    return true
                }
                return keys.contains(UnsafeRawBufferPointer(rebasing: space[0..<count]))
            }
        }
    }
}

// MARK: Key names

extension NodeShared {
    /// The reason for refusing an answer that would show the names of keys.
    static let hiddenNames = "this shows key names, so it needs the right read for those keys"

    /// Returns false if the answer to a `kiln` verb could show a key that an account may not read.
    func mayShow(_ words: [String], to account: Account?) -> Bool {
        guard let account, !account.readsAll, let verb = NodeVerb(of: words),
            verb.access == .anybody
        else { return true }
        let (mayRead, argument) = (account.rights.contains(.read), words.dropFirst().first)
        switch verb.words {
        case ["hotkeys"], ["top"], ["events"], ["locks"], ["clients"]: return hotKeys.redactsKeys
        case ["why"]:
            return mayRead && argument.flatMap(NodeVerb.key).map(account.keys.contains) != false
        case ["usage"]:
            let prefix = argument.map(UsageAnswer.prefix) ?? account.prefix
            return mayRead && prefix.map(account.keys.covers) != false
        case ["ring", "table"]:
            return topology.map { !$0.placement.hasRanges && !$0.hasKeyPrefixes } ?? true
        default: return true
        }
    }
}
