// Per-process encryption keys. One key can safely seal only a limited number of messages, so each
// process derives its own from the cluster key.
internal import COpenSSL

/// The random salt used to derive a per-process key from the cluster key; it is sent in plaintext.
///
/// With random 96-bit nonces, one key can seal 2^32 messages before the probability of a repeated
/// nonce reaches 2^-32 (NIST SP 800-38D, section 8.3). Fifty nodes sharing one key would reach that
/// limit in fifty days. A single node takes years to reach it, and then picks a new salt.
struct ProcessSalt {
    /// The size of a salt, large enough that two processes never pick the same one.
    static let byteCount = 16
    /// The maximum number of messages sealed with one salt.
    static let messageLimit: UInt64 = 1 << 32

    private(set) var bytes = SecureRandom.bytes(byteCount)
    private var sealed: UInt64

    /// Creates a random salt whose message counter starts at `sealed`.
    init(sealed: UInt64 = 0) {
        self.sealed = sealed
    }

    /// Returns the next sequence number, starting at 1, and switches to a new salt at the limit.
    mutating func nextNumber() -> UInt64 {
        if sealed == Self.messageLimit { self = ProcessSalt() }
        sealed += 1
        return sealed
    }
}

/// A message sealed with its sender's per-process key.
struct SaltedMessage {
    /// The format byte, which distinguishes these messages from those of ``ClusterKey/seal(_:)``.
    static let mark: UInt8 = 3
    private static let headBytes = 1 + ProcessSalt.byteCount
    private static let numberBytes = 8

    let salt: ArraySlice<UInt8>
    /// The message's sequence number under this salt.
    let number: UInt64
    let text: [UInt8]

    /// Seals a message for the given transport.
    static func seal(
        _ text: [UInt8], salt: [UInt8], number: UInt64, _ way: ClusterKeyring.Transport,
        under key: ClusterKey
    ) -> [UInt8] {
        let numbered = (0..<numberBytes).map { UInt8(truncatingIfNeeded: number >> ($0 * 8)) }
        return [mark] + salt + key.processKey(salt, way).seal(numbered + text)
    }

    /// Decrypts a message, or returns nil if it was sealed with another key or for another
    /// transport.
    init?(_ bytes: ArraySlice<UInt8>, _ way: ClusterKeyring.Transport, under key: ClusterKey) {
        guard !key.isNone, bytes.first == Self.mark, bytes.count > Self.headBytes else {
            return nil
        }
        salt = bytes.dropFirst().prefix(ProcessSalt.byteCount)
        guard let text = key.processKey(Array(salt), way).open(bytes.dropFirst(Self.headBytes)),
            text.count >= Self.numberBytes
        else { return nil }
        number = text.prefix(Self.numberBytes).reversed().reduce(0) { $0 << 8 | UInt64($1) }
        self.text = Array(text.dropFirst(Self.numberBytes))
    }
}

extension ClusterKey {
    /// Derives the per-process key for one transport.
    fileprivate func processKey(_ salt: [UInt8], _ way: ClusterKeyring.Transport) -> ClusterKey {
        derived(salt: salt, purpose: Array("kiln life \(way.rawValue)".utf8))
    }
}

/// HKDF with SHA-256 (RFC 5869), limited to one block of output.
enum KeyDerivation {
    /// Derives 32 bytes that reveal nothing about `secret` or about keys with other salts or
    /// purposes.
    static func key(from secret: [UInt8], salt: [UInt8], purpose: [UInt8]) -> [UInt8] {
        code(of: purpose + [1], under: code(of: secret, under: salt))
    }

    private static func code(of text: [UInt8], under key: [UInt8]) -> [UInt8] {
        var code = [UInt8](repeating: 0, count: 32)
        precondition(kiln_hmac(key, Int32(key.count), text, UInt(text.count), &code) == 1)
        return code
    }
}
