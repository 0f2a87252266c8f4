/// One endpoint's TLS settings: its PEM files and what it requires of the peer.
public struct TLSSettings: Equatable, Sendable {
    /// A server's policy for client certificates.
    public enum ClientCheck: String, CaseIterable, Sendable {
        /// Clients are not asked for a certificate.
        case none
        /// A certificate is optional, but it must be valid if the client presents one.
        case request
        /// Clients without a valid certificate are refused.
        case require
    }

    /// The lowest TLS version that is accepted.
    public enum Version: String, CaseIterable, Sendable {
        /// TLS 1.2.
        case tls12 = "1.2"
        /// TLS 1.3.
        case tls13 = "1.3"
    }

    /// The file with this endpoint's certificate followed by any intermediates; required for a
    /// server.
    public var certificate: String?
    /// The file with the certificate's private key, or nil if the key is in the certificate file.
    public var key: String?
    /// The file with the certificate authorities that are trusted to sign the peer's certificate.
    public var authorities: String?
    /// The policy for client certificates.
    public var clientCheck = ClientCheck.none
    /// The lowest TLS version that is accepted.
    public var minimum = Version.tls12
    /// The cipher list in OpenSSL's notation, or nil for OpenSSL's defaults.
    public var ciphers: String?

    /// Creates settings with these files.
    public init(certificate: String? = nil, key: String? = nil, authorities: String? = nil) {
        self.certificate = certificate
        self.key = key
        self.authorities = authorities
    }
}
