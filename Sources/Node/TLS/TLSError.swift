/// An error that prevents encrypted connections.
///
/// Each message names the file or setting and says what is wrong with it.
public enum TLSError: Error, Equatable, Sendable {
    /// A server has no certificate.
    case noCertificate
    /// The certificate or its key cannot be used.
    case badIdentity(certificate: String, key: String, reason: String)
    /// The CA file cannot be used.
    case badAuthorities(path: String, reason: String)
    /// Client certificates must be verified, but no CA file is given.
    case noAuthorities
    /// OpenSSL recognizes none of the ciphers in the list.
    case badCiphers(String)
    /// OpenSSL could not be initialised.
    case unavailable(reason: String)
}

extension TLSError: CustomStringConvertible {
    /// A message that states the problem and how to fix it.
    public var description: String {
        switch self {
        case .noCertificate:
            "TLS needs a certificate: give --tls-cert FILE, and --tls-key FILE for its key"
        case .badIdentity(let certificate, let key, let reason):
            "the certificate \(certificate) with the key \(key) cannot be used (\(reason)): both"
                + " must be readable PEM files, and the key must match the certificate"
        case .badAuthorities(let path, let reason):
            "the CA file \(path) cannot be used (\(reason)): it must contain PEM certificates"
        case .noAuthorities:
            "client certificates cannot be verified without a CA file: use --tls-ca FILE"
        case .badCiphers(let list):
            "no supported cipher in \"\(list)\": `openssl ciphers -v` lists the supported ones"
        case .unavailable(let reason): "OpenSSL cannot be used (\(reason))"
        }
    }
}
