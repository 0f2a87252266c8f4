internal import COpenSSL

/// An external pre-shared key (RFC 8446, section 4.2.11), which both endpoints know in advance.
///
/// An endpoint with such a key needs no certificate. Each session still negotiates new secrets, so
/// leaking the key later does not expose recorded traffic.
public struct TLSSharedKey: Sendable {
    /// The maximum number of keys per context.
    public static let limit = Int(KILN_TLS_KEY_LIMIT)
    /// The length of a key's name.
    public static let nameBytes = Int(KILN_TLS_KEY_NAME_BYTES)
    /// The length of a key's secret.
    public static let secretBytes = Int(KILN_TLS_SECRET_BYTES)

    let name: [UInt8]
    let secret: [UInt8]

    /// Creates a key.
    ///
    /// A client sends the key's name in plaintext to identify which key it uses.
    public init(name: [UInt8], secret: [UInt8]) {
        precondition(name.count == Self.nameBytes, "invalid key name length: \(name.count)")
        precondition(secret.count == Self.secretBytes, "invalid secret length: \(secret.count)")
        self.name = name
        self.secret = secret
    }
}
