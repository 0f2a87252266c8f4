// Tells a text login from an ordinary `set`, on a node that also serves clients without a login.

/// The meaning of the next command from a client that may log in but does not have to.
public enum LoginIntent: Equatable, Sendable {
    /// The command is a login, right or wrong, or the probe that precedes one.
    case login
    /// The command is an ordinary one.
    case command
    /// The value decides, and `neededBytes` of input must arrive first.
    case incomplete(neededBytes: Int)

    /// The probe, and the `set` commands with which Kiln's clients, memcachio and emcache log in.
    private static let beginnings = [TextLogin.probe, "set login ", "set auth ", "set _ "]

    /// Classifies a command whose line has arrived.
    ///
    /// - Parameters:
    ///   - bytes: The input, beginning with the command.
    ///   - hasWritten: True if the client has written on this connection. Until then, a `set` of
    ///     any key is a login if its value is a user's name, a space and more text.
    ///   - isLoggedIn: True if the client has logged in already. It then repeats a login only with
    ///     both a usual key and a user's name.
    ///   - isUser: Returns true for the name of an account.
    public init(
        _ bytes: UnsafeRawBufferPointer, hasWritten: Bool, isLoggedIn: Bool = false,
        isUser: ([UInt8]) -> Bool
    ) {
        self = .command
        let isUsual = Self.beginnings.contains { bytes.starts(with: $0.utf8) }
        let isSet = bytes.drop { $0 == 32 }.starts(with: "set ".utf8)
        guard isUsual || isSet && !hasWritten && !isLoggedIn else { return }
        // A client that logs in awaits the answer, and any other would be confused by one.
        let lastWord = bytes.prefix { $0 != 10 }.split { $0 == 32 || $0 == 13 }.last
        guard lastWord?.elementsEqual("noreply".utf8) != true else { return }
        if isUsual && !isLoggedIn {
            self = .login
        } else if isSet {
            switch TextLogin(bytes) {
            case .incomplete(let needed) where needed > 0: self = .incomplete(neededBytes: needed)
            case .credentials(let name, _, _) where isUser(name): self = .login
            default: break
            }
        }
    }
}
