// TLS certificates, keys and settings, loaded once and shared by many sessions.
internal import COpenSSL
internal import TextFiles

/// One endpoint's certificate, keys and trusted authorities, shared by sessions on any thread.
public final class TLSContext: Sendable {
    /// The address of an `SSL_CTX`.
    ///
    /// OpenSSL reference-counts it atomically and lets any thread open sessions from it.
    private let address: UInt
    /// The address of the pre-shared keys, for OpenSSL's callbacks; 0 if there are none.
    private let keys: UInt
    /// True if sessions from this context act as the server.
    public let isServer: Bool

    var pointer: OpaquePointer? { OpaquePointer(bitPattern: address) }
    /// True if sessions from this context may use pre-shared keys.
    var hasKeys: Bool { keys != 0 }

    /// Loads the certificate files of a server or a client.
    ///
    /// If `keys` are given, sessions use TLS 1.3 with a pre-shared key: a client offers the first
    /// key, and a server accepts any of them. The certificates in `settings` are then used only
    /// with peers that have no such key.
    ///
    /// - Throws: ``TLSError`` if a file or a setting is invalid.
    public init(
        _ settings: TLSSettings, keys: [TLSSharedKey] = [], isServer: Bool
    ) throws(TLSError) {
        self.isServer = isServer
        guard let context = kiln_tls_context(isServer ? 1 : 0) else {
            throw .unavailable(reason: Self.reason)
        }
        address = UInt(bitPattern: context)
        let memory = Self.memory(of: keys)
        self.keys = UInt(bitPattern: memory)
        // From here on, `deinit` frees the context and the keys if the initializer throws.
        if let memory, kiln_tls_share_keys(context, memory) != 1 {
            throw .unavailable(reason: Self.reason)
        }
        if settings.certificate == nil && isServer && !hasKeys { throw .noCertificate }
        if let certificate = settings.certificate {
            try identify(by: certificate, key: settings.key ?? certificate, context)
        }
        if let ciphers = settings.ciphers {
            guard kiln_tls_ciphers(context, ciphers) == 1 else {
                _ = Self.reason
                throw .badCiphers(ciphers)
            }
        }
        if settings.minimum == .tls13 { _ = kiln_tls_minimum(context, 1) }
        try trust(settings, context)
    }

    private func identify(
        by certificate: String, key: String, _ context: OpaquePointer
    ) throws(TLSError) {
        do throws(TextProblem) {
            let chain = try Self.pem(certificate)
            let secret = key == certificate ? chain : try Self.pem(key)
            guard
                kiln_tls_identity(
                    context, chain, Int32(chain.count), secret, Int32(secret.count)) == 1
            else { throw TextProblem(reason: Self.reason) }
        } catch {
            throw .badIdentity(certificate: certificate, key: key, reason: error.reason)
        }
    }

    /// The maximum size of a PEM file, which is enough for a system's whole CA bundle.
    private static let fileLimitBytes = 16 << 20

    /// Reads a PEM file and strips byte-order marks and surrounding whitespace from each line.
    ///
    /// Otherwise OpenSSL would skip a certificate whose first line starts with such characters.
    private static func pem(_ path: String) throws(TextProblem) -> [UInt8] {
        do throws(TextProblem) {
            let file = try TextFile(path: path, limitBytes: fileLimitBytes)
            var text: [UInt8] = []
            var endsHeaders = false
            for line in file.lines {
                let line = line.trimmed
                // Keep the blank line that ends the headers of an encrypted key. Drop all others,
                // which would break the PEM block.
                if line.isEmpty && !endsHeaders { continue }
                endsHeaders = line.contains(UInt8(ascii: ":"))
                text += line + [UInt8(ascii: "\n")]
            }
            return text
        } catch {
            let advice = error == .notText ? ", or convert it from DER or PKCS #12 to PEM" : ""
            throw TextProblem(reason: "\(path): \(error)\(advice)")
        }
    }

    private static func memory(of keys: [TLSSharedKey]) -> UnsafeMutablePointer<kiln_tls_keys>? {
        guard !keys.isEmpty else { return nil }
        precondition(
            keys.count <= TLSSharedKey.limit,
            "\(keys.count) pre-shared keys exceed the limit of \(TLSSharedKey.limit)")
        let memory = UnsafeMutablePointer<kiln_tls_keys>.allocate(capacity: 1)
        memory.initialize(to: kiln_tls_keys())
        for key in keys { kiln_tls_add_key(memory, key.name, key.secret) }
        return memory
    }

    private func trust(_ settings: TLSSettings, _ context: OpaquePointer) throws(TLSError) {
        if let path = settings.authorities {
            do throws(TextProblem) {
                let text = try Self.pem(path)
                guard kiln_tls_trust(context, text, Int32(text.count), isServer ? 1 : 0) == 1
                else { throw TextProblem(reason: Self.reason) }
            } catch { throw .badAuthorities(path: path, reason: error.reason) }
        } else if !isServer && !hasKeys {
            // Trust the system's certificate authorities. A client with a pre-shared key trusts
            // none, so it rejects a server that presents a certificate instead of proving the key.
            _ = SSL_CTX_set_default_verify_paths(context)
        }
        guard isServer else { return SSL_CTX_set_verify(context, SSL_VERIFY_PEER, nil) }
        guard settings.clientCheck != .none else { return }
        guard settings.authorities != nil else { throw .noAuthorities }
        let must = settings.clientCheck == .require ? SSL_VERIFY_FAIL_IF_NO_PEER_CERT : 0
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER | must, nil)
    }

    deinit {
        SSL_CTX_free(pointer)
        UnsafeMutablePointer<kiln_tls_keys>(bitPattern: keys)?.deallocate()
    }

    /// Returns true if this endpoint's own certificate contains `name`; see
    /// ``TLSStream/isPeer(named:)``.
    public func isNamed(_ name: String) -> Bool {
        kiln_tls_is_named(SSL_CTX_get0_certificate(pointer), name, UInt(name.utf8.count)) == 1
    }

    /// The expiry of this endpoint's own certificate, in seconds since 1970; nil if it has none.
    public var expiry: Int? {
        guard let certificate = SSL_CTX_get0_certificate(pointer),
            let origin = ASN1_TIME_set(nil, 0)
        else { return nil }
        defer { ASN1_TIME_free(origin) }
        var (days, seconds): (Int32, Int32) = (0, 0)
        guard ASN1_TIME_diff(&days, &seconds, origin, X509_get0_notAfter(certificate)) == 1 else {
            return nil
        }
        return max(0, Int(days) * 86_400 + Int(seconds))
    }

    /// The names in this endpoint's own certificate, separated by spaces.
    public var names: String { Self.names(of: SSL_CTX_get0_certificate(pointer)) }

    static func names(of certificate: OpaquePointer?) -> String {
        text(ofBytes: 256) { kiln_tls_names(certificate, $0, $1) }
    }

    /// OpenSSL's text for the last error on this thread.
    static var reason: String {
        text(ofBytes: 160) { kiln_tls_reason($0, $1) }
    }

    private static func text(
        ofBytes limit: Int, _ write: (UnsafeMutablePointer<CChar>?, UInt) -> Void
    ) -> String {
        var text = [CChar](repeating: 0, count: limit)
        text.withUnsafeMutableBufferPointer { write($0.baseAddress, UInt($0.count)) }
        return String(
            decoding: text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
}
