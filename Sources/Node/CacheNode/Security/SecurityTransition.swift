// The state of a node whose protections are optional while a running cluster is being secured.
internal import HotKeys
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

/// The strictness of a protection for clients.
public enum SecurityMode: String, CaseIterable, Sendable {
    /// Refuse clients that do not use the protection.
    case require
    /// Serve clients with and without it.
    case prefer
}

/// Knows which protections are optional, and which clients and nodes still do without them.
final class SecurityTransition: Sendable {
    /// A protection that a connection does not use, named as in `stats security`.
    enum Gap: String {
        case login = "no_login"
        case tls = "no_tls"
        case peerTLS = "no_peer_tls"
        case newPassword = "old_password"
    }

    /// The number of entries in the list; the one that was seen longest ago makes room.
    static let entryLimit = 256

    private let isLoginOptional: Atomic<Bool>
    private let isTLSOptional: Atomic<Bool>
    /// The second in which each entry, such as `no_tls:10.0.0.7`, was last seen.
    private let entries = Mutex<[String: UInt32]>([:])

    init(_ configuration: NodeConfiguration) {
        isLoginOptional = Atomic(configuration.authMode == .prefer)
        isTLSOptional = Atomic(configuration.tlsMode == .prefer)
    }

    // MARK: Modes

    /// True if clients need not log in although the node has accounts.
    var allowsAnonymous: Bool { isLoginOptional.load(ordering: .relaxed) }
    /// True if the TLS ports also serve plaintext.
    var allowsPlaintext: Bool { isTLSOptional.load(ordering: .relaxed) }

    /// Applies reloaded modes, and returns false if one of them needs a restart.
    ///
    /// A reload weakens a node below the settings that it `started` with only if those say
    /// `insecure`, because ``ProtectedMode`` has checked nothing weaker.
    func adopt(_ wanted: NodeConfiguration, started: NodeConfiguration) -> Bool {
        var isApplied = true
        func apply(_ mode: SecurityMode, first: SecurityMode, to flag: borrowing Atomic<Bool>) {
            guard mode == .require || first == .prefer || started.isInsecure else {
                isApplied = false
                return
            }
            flag.store(mode == .prefer, ordering: .relaxed)
        }
        // Settings that turn a protection on or off wait for a restart, and so does its mode.
        if wanted.authFile != nil, started.authFile != nil {
            apply(wanted.authMode, first: started.authMode, to: isLoginOptional)
        }
        if wanted.tls != nil, started.tls != nil {
            apply(wanted.tlsMode, first: started.tlsMode, to: isTLSOptional)
        }
        return isApplied
    }

    // MARK: Connections

    /// Lists a connection that lacks a protection; returns false if that is no longer allowed.
    @discardableResult
    func review(_ connection: ConnectionPointer, _ shared: NodeShared, at second: UInt32) -> Bool {
        let isPlain = connection.pointee.tls == nil
        if connection.pointee.isMember, let node = connection.pointee.node {
            guard isPlain, let tls = shared.cluster?.tls else { return true }
            let name = shared.topology?.members.first { $0.id == node }?.name
            record(.peerTLS, name ?? connection.pointee.peer.hostText, at: second)
            return tls.allowsPlain
        }
        if let account = connection.state.access.account, account.hasOldPassword {
            recordOldPassword(of: account, from: connection.pointee.peer.hostText, at: second)
        }
        let isAnonymous = connection.state.access.mayLogIn
        guard connection.state.hasSpoken else {
            if isAnonymous && !allowsAnonymous { connection.state.beginLogin(at: second) }
            return true
        }
        let lacksTLS =
            isPlain && shared.tls != nil && shared.listeners[connection.pointee.listener].usesTLS
        guard isAnonymous || lacksTLS else { return true }
        let peer = connection.pointee.peer
        let user = peer.isUnix ? SocketUser(farEndOf: connection.pointee.descriptor) : nil
        let client = user.map { "uid=\($0.id)" } ?? peer.hostText
        if isAnonymous { record(.login, client, at: second) }
        if lacksTLS { record(.tls, client, at: second) }
        return (!isAnonymous || allowsAnonymous) && (!lacksTLS || allowsPlaintext)
    }

    // MARK: The list

    /// Records that `who` does without a protection now.
    func record(_ gap: Gap, _ who: String, at second: UInt32) {
        let entry = "\(gap.rawValue):\(who)"
        entries.withLock { entries in
            if entries[entry] == nil, entries.count >= Self.entryLimit,
                let oldest = entries.min(by: { $0.value < $1.value })
            {
                entries[oldest.key] = nil
            }
            entries[entry] = second
        }
    }

    /// Records that a client uses the older of its account's two passwords.
    func recordOldPassword(of account: Account, from host: String, at second: UInt32) {
        record(.newPassword, "\(percentEncoded(account.name))@\(host)", at: second)
    }

    /// Returns true if anything has been recorded in or after this second.
    func hasEntries(since second: UInt32) -> Bool {
        entries.withLock { $0.values.contains { $0 >= second } }
    }

    /// Empties the list.
    func reset() { entries.withLock { $0 = [:] } }

    /// Returns the lines of `stats security`: the modes, then each entry with its age in seconds.
    func statistics(_ shared: NodeShared, at second: UInt32) -> String {
        func mode(_ isOn: Bool, _ isOptional: Bool) -> String {
            isOn ? (isOptional ? SecurityMode.prefer : .require).rawValue : "off"
        }
        let peers = shared.cluster?.tls
        let isOpen = shared.cluster?.keyring.admitsKeyless == true
        let peerMode = isOpen ? "open" : mode(peers != nil, peers?.allowsPlain == true)
        let modes = [
            "peer_tls_mode \(peerMode)",
            "auth_mode \(mode(shared.accounts != nil, allowsAnonymous))",
            "tls_mode \(mode(shared.tls != nil, allowsPlaintext))",
        ]
        // Another loop may have read the clock later than this one.
        let seen = entries.withLock { $0 }.map { "\($0.key) \(second - min(second, $0.value))" }
        return (modes + seen.sorted()).map { "STAT \($0)\r\n" }.joined() + "END\r\n"
    }
}
