/// The memcached protocol that clients use.
public enum ClientProtocol: String, CaseIterable, Sendable {
    /// Either protocol, detected from each client's first byte.
    case auto
    /// The text protocol, with its meta commands.
    case ascii
    /// The binary protocol.
    case binary

    /// The name shown in `stats settings`.
    package var settingText: String {
        switch self {
        case .auto: "auto-negotiate"
        case .ascii, .binary: rawValue
        }
    }
}
