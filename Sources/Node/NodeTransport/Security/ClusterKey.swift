// The secret shared by the nodes of a cluster. It encrypts gossip and links, and authenticates
// peers.
internal import COpenSSL
internal import Glibc
internal import Platform
internal import TLS
internal import TextFiles

/// A cluster's 32-byte secret, or no secret for a cluster on loopback addresses.
public struct ClusterKey: Equatable, Sendable {
    /// The size of a key in bytes.
    public static let byteCount = 32

    /// The key, or an empty array if the cluster has none.
    private let bytes: [UInt8]

    /// No key: anyone who can reach the peer ports can join the cluster.
    public static let none = ClusterKey(bytes: [])

    private init(bytes: [UInt8]) {
        self.bytes = bytes
    }

    /// Creates a key, or returns nil unless `bytes` has exactly 32 bytes.
    public init?(_ bytes: [UInt8]) {
        guard bytes.count == Self.byteCount else { return nil }
        self.init(bytes: bytes)
    }

    /// True if the cluster has no key.
    public var isNone: Bool { bytes.isEmpty }

    /// Reads the keys from a file that only its owner can read; the first key is the primary key.
    ///
    /// Each line holds one key: 32 bytes in base64 or as 64 hexadecimal digits.
    ///
    /// - Throws: ``NodeError/badKeyFile(path:reason:)``.
    package static func all(file path: String) throws(NodeError) -> [ClusterKey] {
        do throws(TextProblem) {
            let file = try TextFile(path: path, limitBytes: 4_096, isSecret: true)
            var keys: [ClusterKey] = []
            for line in file.lines {
                let word = line.trimmed
                if word.isEmpty || word.first == UInt8(ascii: "#") { continue }
                guard let key = ClusterKey(text: word) else { throw line.problem(expectation) }
                keys.append(key)
            }
            guard !keys.isEmpty else { throw TextProblem(reason: "the file contains no key") }
            guard keys.count <= ClusterKeyring.keyLimit else {
                throw TextProblem(reason: "the file has more than \(ClusterKeyring.keyLimit) keys")
            }
            return keys
        } catch {
            let advice = error == .notText ? "; \(expectation)" : ""
            throw .badKeyFile(path: path, reason: "\(error)\(advice)")
        }
    }

    private static let expectation =
        "expected a 32-byte key in base64 or hexadecimal: generate one with"
        + " `head -c 32 /dev/urandom | base64`"

    /// Returns true if `text` looks like a key and not like the path of a key file.
    public static func isKey(_ text: String) -> Bool {
        ClusterKey(text: ArraySlice(text.utf8)) != nil && access(text, F_OK) != 0
    }

    private init?(text: ArraySlice<UInt8>) {
        let bytes =
            text.count == 2 * Self.byteCount
            ? [UInt8](hexadecimal: text)
            : [UInt8](unpaddedBase64: text.filter { $0 != UInt8(ascii: "=") })
        self.init(bytes ?? [])
    }
}

// Authenticated encryption. A sealed message is a format byte, a nonce, the ciphertext and a tag.
extension ClusterKey {
    private static let plain: UInt8 = 1
    private static let sealed: UInt8 = 2
    /// A plain copy of a sealed message, which only a node without a key reads.
    private static let copy: UInt8 = 3
    private static let nonceBytes = 12
    private static let tagBytes = 16
    /// The maximum number of bytes that sealing adds.
    static let overheadBytes = 1 + nonceBytes + tagBytes
    /// The AEAD associated data, which makes messages encrypted for another purpose fail to
    /// decrypt.
    private static let context: [UInt8] = Array("kiln control 1".utf8)

    /// Encrypts and authenticates a message with AES-256-GCM.
    ///
    /// Without a key, it only prepends a format byte.
    package func seal(_ text: [UInt8]) -> [UInt8] {
        guard !isNone else { return [Self.plain] + text }
        var output = [UInt8](repeating: 0, count: text.count + Self.overheadBytes)
        output[0] = Self.sealed
        // With random 96-bit nonces, one key can seal 2^32 messages before the probability of a
        // repeated nonce reaches 2^-32 (NIST SP 800-38D, section 8.3).
        let isSealed = output.withUnsafeMutableBytes { bytes in
            let start = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
            guard let nonce = start.map({ $0 + 1 }), kiln_random(nonce, 12) == 1 else {
                return false
            }
            let content = nonce + Self.nonceBytes
            return kiln_seal(
                self.bytes, nonce, Self.context, Int32(Self.context.count), text,
                Int32(text.count), content, content + text.count) == 1
        }
        precondition(isSealed, "libcrypto failed to generate a nonce or to run AES-256-GCM")
        return output
    }

    /// Returns a message in the form that only a node without a key reads.
    static func plainCopy(of text: [UInt8]) -> [UInt8] { [copy] + text }

    /// Returns the text of a message from a node without a key; nil for any other message.
    static func keylessText(of bytes: ArraySlice<UInt8>) -> [UInt8]? {
        bytes.first == plain ? Array(bytes.dropFirst()) : nil
    }

    /// Decrypts a message, or returns nil if it was sealed with another key or has been modified.
    package func open(_ bytes: ArraySlice<UInt8>) -> [UInt8]? {
        guard let kind = bytes.first else { return nil }
        if isNone {
            return kind == Self.plain || kind == Self.copy ? Array(bytes.dropFirst()) : nil
        }
        guard kind == Self.sealed, bytes.count >= Self.overheadBytes else { return nil }
        let count = bytes.count - Self.overheadBytes
        var text = [UInt8](repeating: 0, count: max(1, count))
        let isOpen = bytes.withUnsafeBufferPointer { input in
            guard let start = input.baseAddress else { return false }
            let nonce = start + 1
            let content = nonce + Self.nonceBytes
            return kiln_open(
                self.bytes, nonce, Self.context, Int32(Self.context.count), content,
                Int32(count), content + count, &text) == 1
        }
        return isOpen ? Array(text.prefix(count)) : nil
    }

    /// Returns the HMAC of `text` under this key.
    package func code(of text: [UInt8]) -> [UInt8] {
        var code = [UInt8](repeating: 0, count: 32)
        precondition(kiln_hmac(bytes, Int32(bytes.count), text, UInt(text.count), &code) == 1)
        return code
    }

    /// Derives a separate key for one purpose.
    func derived(salt: [UInt8], purpose: [UInt8]) -> ClusterKey {
        ClusterKey(bytes: KeyDerivation.key(from: bytes, salt: salt, purpose: purpose))
    }

    /// The pre-shared key for TLS links, or nil if there is no cluster key.
    ///
    /// The key's name and secret are HMACs of fixed labels, so TLS never uses the cluster key
    /// itself. The labels differ from any text that the peer greeting authenticates.
    var linkKey: TLSSharedKey? {
        guard !isNone else { return nil }
        return TLSSharedKey(
            name: Array(code(of: Array("kiln tls name 1".utf8)).prefix(TLSSharedKey.nameBytes)),
            secret: code(of: Array("kiln tls secret 1".utf8)))
    }

    /// Returns true if `code` is the HMAC of `text`, comparing in constant time.
    package func isCode(_ code: some Collection<UInt8>, of text: [UInt8]) -> Bool {
        let right = self.code(of: text)
        let given = Array(code)
        return given.count == right.count && kiln_same_bytes(given, right, UInt(right.count)) == 1
    }
}
