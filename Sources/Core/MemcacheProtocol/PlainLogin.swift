// The SASL PLAIN mechanism, as the binary protocol carries it.

/// The meaning of one SASL request under the PLAIN mechanism (RFC 4616).
public enum PlainLogin: Equatable, Sendable {
    /// The request contains only the mechanism name. The server sends an empty challenge, and the
    /// client then sends its credentials (RFC 4422, section 5).
    case needsChallenge
    /// The request holds a user name and a password.
    case credentials(name: [UInt8], password: [UInt8])
    /// The login is rejected; `reason` is written to the log.
    case refused(reason: String)

    /// Interprets the first request of a login.
    public init(mechanism: some Collection<UInt8>, message: some Collection<UInt8>) {
        // Letter case does not matter, as in memcached.
        guard mechanism.map({ $0 | 0x20 }).elementsEqual("plain".utf8) else {
            self = .refused(reason: "the only SASL mechanism is PLAIN")
            return
        }
        self = message.isEmpty ? .needsChallenge : Self(message: message)
    }

    /// Parses a SASL PLAIN message, which holds an authorization identity, a user name and a
    /// password.
    public init(message: some Collection<UInt8>) {
        let parts = message.split(separator: 0, maxSplits: 2, omittingEmptySubsequences: false)
            .map { Array($0) }
        if parts.count != 3 {
            self = .refused(reason: "the SASL PLAIN message is malformed")
        } else if !parts[0].isEmpty && parts[0] != parts[1] {
            self = .refused(reason: "the SASL authorization identity differs from the user name")
        } else {
            self = .credentials(name: parts[1], password: parts[2])
        }
    }
}
