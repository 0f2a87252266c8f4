// Password hashes, which keep the accounts file from revealing passwords.
internal import COpenSSL
internal import Glibc
internal import NodeTransport
internal import Platform

/// A salted scrypt hash of a password (Percival, "Stronger Key Derivation via Sequential
/// Memory-Hard Functions", 2009).
///
/// All hashes have the same cost, so the response time does not reveal which user was checked.
public struct PasswordHash: Equatable, Sendable {
    /// The prefix of the text form, which gives the scheme and its cost.
    private static let head = "$scrypt$ln=14,r=8,p=1$"
    private static let saltBytes = 16
    private static let hashBytes = 32

    let salt: [UInt8]
    let hash: [UInt8]

    /// A dummy hash that makes checking an unknown user take as long as checking a known one.
    static let dummy = PasswordHash(
        salt: SecureRandom.bytes(saltBytes), hash: SecureRandom.bytes(hashBytes))

    private init(salt: [UInt8], hash: [UInt8]) {
        self.salt = salt
        self.hash = hash
    }

    /// Hashes a password with a new salt.
    public init(of password: [UInt8]) {
        let salt = SecureRandom.bytes(Self.saltBytes)
        self.init(salt: salt, hash: Self.hash(password, salt))
    }

    /// Parses ``text``; fails if the format or cost differs.
    public init?(_ text: String) {
        guard text.hasPrefix(Self.head) else { return nil }
        let parts = text.dropFirst(Self.head.count).split(
            separator: "$", omittingEmptySubsequences: false)
        guard parts.count == 2, let salt = [UInt8](unpaddedBase64: parts[0].utf8),
            let hash = [UInt8](unpaddedBase64: parts[1].utf8),
            salt.count == Self.saltBytes, hash.count == Self.hashBytes
        else { return nil }
        self.init(salt: salt, hash: hash)
    }

    /// Returns true if `text` starts like an scrypt hash, even a malformed one.
    static func isClaimed(by text: String) -> Bool { text.hasPrefix("$scrypt$") }

    /// The hash in the standard `$scrypt$...` text format.
    public var text: String {
        Self.head + salt.unpaddedBase64 + "$" + hash.unpaddedBase64
    }

    /// Returns true if `password` matches the hash, which takes about 50 ms.
    public func matches(_ password: [UInt8]) -> Bool {
        let other = Self.hash(password, salt)
        return kiln_same_bytes(other, hash, UInt(hash.count)) == 1
    }

    private static func hash(_ password: [UInt8], _ salt: [UInt8]) -> [UInt8] {
        var hash = [UInt8](repeating: 0, count: hashBytes)
        let isDone = kiln_scrypt(
            password, UInt(password.count), salt, UInt(salt.count), &hash)
        // If scrypt runs out of memory, return random bytes, which match nothing.
        return isDone == 1 ? hash : SecureRandom.bytes(hashBytes)
    }
}
