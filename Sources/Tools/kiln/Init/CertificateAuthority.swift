import COpenSSL
import Glibc

/// A cluster's own certificate authority, with P-256 keys.
///
/// Clients trust the authority and not each node, so new nodes and renewals do not affect them.
struct CertificateAuthority {
    /// The end of a connection that may use a certificate.
    enum Role: String {
        case server = "serverAuth"
        case client = "clientAuth"
    }

    /// The validity of a node's certificate, in days.
    static let nodeDays = 365
    /// The validity of the authority, in days; it is long because a new one changes every client.
    private static let authorityDays = 20 * 365
    private static let daySeconds = 86_400

    private let certificate: Object
    private let key: Object

    /// Creates an authority with a new key.
    init() throws(InitError) {
        key = try Self.newKey()
        // Distinct names let a client trust several clusters.
        let name = "Kiln CA \(ClusterSecrets.randomText(bytes: 8))"
        certificate = try Self.newCertificate(name, for: key, days: Self.authorityDays)
        try sign(
            certificate,
            extensions: [
                "basicConstraints": "critical,CA:TRUE,pathlen:0",
                "keyUsage": "critical,keyCertSign,cRLSign", "subjectKeyIdentifier": "hash",
            ])
    }

    /// Reads ca.pem and ca.key, and checks that they can sign a node's certificate.
    init(folder: String) throws(InitError) {
        let (path, keyPath) = ("\(folder)/ca.pem", "\(folder)/ca.key")
        certificate = try Self.read("a certificate", at: path, X509_free) {
            PEM_read_bio_X509($0, nil, nil, nil)
        }
        key = try Self.read("an unencrypted key", at: keyPath, EVP_PKEY_free) {
            // The callback keeps OpenSSL from asking for a passphrase.
            PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in -1 }, nil)
        }
        guard X509_check_private_key(certificate.pointer, key.pointer) == 1 else {
            throw .badFile(path: keyPath, reason: "it is not the key of ca.pem")
        }
        var end = time(nil) + Self.nodeDays * Self.daySeconds
        guard X509_cmp_time(X509_get0_notAfter(certificate.pointer), &end) > 0 else {
            throw .badFile(
                path: path, reason: "it expires within \(Self.nodeDays) days: replace it and ca.key"
            )
        }
    }

    /// Returns the authority's certificate in PEM format.
    func certificateText() throws(InitError) -> String { try Self.text(certificate: certificate) }

    /// Returns the authority's private key in PEM format.
    func keyText() throws(InitError) -> String { try Self.text(key: key) }

    /// Returns a new server certificate for `hosts` and 127.0.0.1, followed by its private key.
    ///
    /// One file for both can be replaced atomically.
    func issue(for hosts: [HostName]) throws(InitError) -> String {
        let names = hosts.map(\.alternativeName) + ["DNS:localhost", "IP:127.0.0.1"]
        return try issue("Kiln node", names: names, to: .server, days: Self.nodeDays)
    }

    /// Returns a certificate and its key for one name, which lasts as long as a new authority.
    func issueLasting(for name: String, to role: Role) throws(InitError) -> String {
        try issue(name, names: ["DNS:\(name)"], to: role, days: Self.authorityDays)
    }

    private func issue(
        _ subject: String, names: [String], to role: Role, days: Int
    ) throws(InitError) -> String {
        let ownKey = try Self.newKey()
        let issued = try Self.newCertificate(subject, for: ownKey, days: days)
        try sign(
            issued,
            extensions: [
                "basicConstraints": "critical,CA:FALSE", "keyUsage": "critical,digitalSignature",
                "extendedKeyUsage": role.rawValue, "subjectKeyIdentifier": "hash",
                "authorityKeyIdentifier": "keyid", "subjectAltName": names.joined(separator: ","),
            ])
        return try Self.text(certificate: issued) + Self.text(key: ownKey)
    }

    private static func newKey() throws(InitError) -> Object {
        let context = try Object(EVP_PKEY_CTX_new_from_name(nil, "EC", nil), EVP_PKEY_CTX_free)
        var key: OpaquePointer?
        try check(EVP_PKEY_keygen_init(context.pointer) == 1)
        try check(EVP_PKEY_CTX_set_group_name(context.pointer, "P-256") == 1)
        try check(EVP_PKEY_generate(context.pointer, &key) == 1)
        return try Object(key, EVP_PKEY_free)
    }

    private static func newCertificate(
        _ name: String, for key: Object, days: Int
    ) throws(InitError) -> Object {
        let new = try Object(X509_new(), X509_free)
        let serial = UInt64.random(in: 1...UInt64.max)
        try check(X509_set_version(new.pointer, Int(X509_VERSION_3)) == 1)
        try check(ASN1_INTEGER_set_uint64(X509_get_serialNumber(new.pointer), serial) == 1)
        // It is valid from yesterday, for machines whose clocks are behind.
        try check(X509_gmtime_adj(X509_getm_notBefore(new.pointer), -daySeconds) != nil)
        try check(X509_gmtime_adj(X509_getm_notAfter(new.pointer), days * daySeconds) != nil)
        try check(X509_set_pubkey(new.pointer, key.pointer) == 1)
        let subject = X509_get_subject_name(new.pointer)
        try check(
            X509_NAME_add_entry_by_txt(subject, "CN", V_ASN1_UTF8STRING, name, -1, -1, 0) == 1)
        return new
    }

    private func sign(_ new: Object, extensions: KeyValuePairs<String, String>) throws(InitError) {
        let issuer = X509_get_subject_name(certificate.pointer)
        try Self.check(X509_set_issuer_name(new.pointer, issuer) == 1)
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, certificate.pointer, new.pointer, nil, nil, 0)
        for (name, value) in extensions {
            let entry = try Object(
                X509V3_EXT_nconf(nil, &context, name, value), X509_EXTENSION_free)
            try Self.check(X509_add_ext(new.pointer, entry.pointer, -1) == 1)
        }
        try Self.check(X509_sign(new.pointer, key.pointer, EVP_sha256()) > 0)
    }

    // MARK: PEM

    private static func read(
        _ expected: String, at path: String, _ free: @escaping (OpaquePointer?) -> Void,
        parse: (OpaquePointer) -> OpaquePointer?
    ) throws(InitError) -> Object {
        let text = try ClusterSecrets.text(at: path)
        let buffer = try Object(BIO_new(BIO_s_mem()), BIO_vfree)
        guard BIO_puts(buffer.pointer, text) > 0, let parsed = parse(buffer.pointer) else {
            throw .badFile(path: path, reason: "it is not \(expected) in PEM format")
        }
        return try Object(parsed, free)
    }

    private static func text(certificate: Object) throws(InitError) -> String {
        try output { PEM_write_bio_X509($0, certificate.pointer) }
    }

    private static func text(key: Object) throws(InitError) -> String {
        try output { PEM_write_bio_PrivateKey($0, key.pointer, nil, nil, 0, nil, nil) }
    }

    private static func output(of write: (OpaquePointer) -> Int32) throws(InitError) -> String {
        let buffer = try Object(BIO_new(BIO_s_mem()), BIO_vfree)
        try check(write(buffer.pointer) == 1)
        let count = BIO_ctrl_pending(buffer.pointer)
        var bytes = [UInt8](repeating: 0, count: count)
        try check(BIO_read(buffer.pointer, &bytes, Int32(count)) == count)
        return String(decoding: bytes, as: UTF8.self)
    }

    // MARK: OpenSSL's objects and errors

    /// An object of OpenSSL, which is freed with its last reference.
    private final class Object {
        let pointer: OpaquePointer
        private let free: (OpaquePointer?) -> Void

        init(_ pointer: OpaquePointer?, _ free: @escaping (OpaquePointer?) -> Void)
            throws(InitError)
        {
            guard let pointer else { throw CertificateAuthority.lastError }
            self.pointer = pointer
            self.free = free
        }

        deinit { free(pointer) }
    }

    private static func check(_ hasSucceeded: Bool) throws(InitError) {
        guard hasSucceeded else { throw lastError }
    }

    private static var lastError: InitError {
        let reason = ERR_reason_error_string(ERR_peek_last_error())
        return .openSSL(reason: reason.map { String(cString: $0) } ?? "unknown error")
    }
}
