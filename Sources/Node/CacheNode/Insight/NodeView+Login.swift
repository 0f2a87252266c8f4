// Access control for the admin pages.
internal import MemcacheProtocol
internal import NodeTransport

extension NodeView {
    /// True if the admin pages check logins, which they do whenever the node has accounts.
    public var asksForUsers: Bool { shared.accounts != nil }

    /// Checks an HTTP Basic `Authorization` header (RFC 7617).
    ///
    /// - Parameters:
    ///   - header: The header's value, or nil if it is missing.
    ///   - address: The client's IP address, used to schedule slow password checks fairly.
    ///   - then: Called once, on any thread, with true if the user has the `stats` right.
    public func judge(
        _ header: String?, from address: String?, then: @escaping @Sendable (Bool) -> Void
    ) {
        guard let accounts = shared.accounts else { return then(true) }
        if header == nil, shared.transition.allowsAnonymous {
            shared.transition.record(.login, address ?? "unknown", at: shared.clock.reading.second)
            return then(true)
        }
        guard let (name, password) = Self.credentials(header) else { return then(false) }
        let mayLook: @Sendable (Account?) -> Void = { account in
            then(account?.rights.contains(.stats) ?? false)
        }
        switch accounts.checkQuickly(name, password) {
        case .admitted(let account): mayLook(account)
        case .refused: then(false)
        case .slow:
            let request = AuthRequest(
                AuthQuestion(
                    work: .login(name, password), host: address.flatMap { PeerAddress.host($0) })
            ) { mayLook($0.account) }
            if !shared.authWorker.ask(request) { then(false) }
        }
    }

    private static func credentials(_ header: String?) -> (name: [UInt8], password: [UInt8])? {
        guard let header, header.count <= 2_048, header.lowercased().hasPrefix("basic ") else {
            return nil
        }
        let code = Array(header.utf8.dropFirst(6))
        var space = [UInt8](repeating: 0, count: code.count)
        let count = space.withUnsafeMutableBytes { Base64.decode(code.span.bytes, into: $0) }
        guard let count, let colon = space[..<count].firstIndex(of: UInt8(ascii: ":")) else {
            return nil
        }
        return (Array(space[..<colon]), Array(space[(colon + 1)..<count]))
    }
}
