// Decides who may change a node or its cluster, and logs who does.
internal import HotKeys
internal import Logging
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Primitives

/// The users of a node's machine who may administer it without the `admin` right.
public enum LocalAdministrators: String, CaseIterable, Sendable {
    /// Every user.
    case all
    /// Root and the user that the node runs as.
    case ownUser = "own-user"
}

extension Connection {
    /// True if the client may change the node or cluster: a restricted account needs the `admin`
    /// right, and any other client must be one of the ``LocalAdministrators``.
    var mayAdminister: Bool {
        if let limits = state.access.limits, limits.isLimited {
            return limits.rights.contains(.admin)
        }
        guard peer.isOfThisMachine else { return false }
        return state.access.trustsLocalUsers
            || SocketUser(farEndOf: descriptor)?.isPrivileged == true
    }

    /// The client's address and, if it is on this machine, its user ID.
    var origin: String {
        peer.placeText + (SocketUser(farEndOf: descriptor).map { " (uid \($0.id))" } ?? "")
    }
}

/// A command that changes the node or its cluster.
struct AdministrativeCommand {
    private let verb: Verb
    /// The command as it is logged; nil if it changes nothing.
    private let text: String?

    /// Returns nil for a command that needs no administrator.
    init?(_ command: Command, in bytes: UnsafeRawBufferPointer, _ shared: NodeShared) {
        verb = command.verb
        guard verb == .kiln || Rights(for: command).contains(.admin) else { return nil }
        let words = command.words(in: bytes)
        var shown = words.map { percentEncoded(percentDecoded($0) ?? Array($0.utf8)) }
        switch verb {
        case .kiln:
            guard let known = NodeVerb(of: words), known.access == .administrators else {
                return nil
            }
            if ["hotkeys", "ring", "locks"].contains(words[0]), words.count > 2 {
                shown[2] = shared.shownName(percentDecoded(words[2]) ?? [])
            }
            let isPlan = known.words == ["rebalance", "plan"]
            text = isPlan ? nil : (["kiln"] + shown).joined(separator: " ")
        case .verbosity: text = "verbosity \(command.number)"
        case .cacheMemlimit: text = "cache_memlimit \(shown.first ?? "")"
        case .shutdown: text = "shutdown"
        case .refreshCerts: text = "refresh_certs"
        default: text = nil
        }
    }

    /// Logs the command with its sender, and returns false if it must not be executed.
    ///
    /// A `kiln` verb always passes, because it is refused with an error of its own. As in
    /// memcached, the other commands are open to all clients without an account, unless the node
    /// distrusts the users of its own machine.
    func admit(from client: ConnectionPointer, _ shared: NodeShared, at now: Instant) -> Bool {
        let account = client.state.access.account
        let isOpen = verb != .kiln && account == nil && client.state.access.trustsLocalUsers
        let isAllowed = isOpen || client.pointee.mayAdminister
        if let text {
            let user = account.map { "user \(percentEncoded($0.name))" } ?? "a client"
            let request = "`\(text)` from \(user) at \(client.pointee.origin)"
            if isAllowed {
                shared.logger.notice("administrative command \(request)")
            } else {
                shared.warnings.warnOfRefusedCommand(request, at: now)
            }
        }
        return isAllowed || verb == .kiln
    }
}
