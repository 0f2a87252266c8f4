internal import COpenSSL

/// A key that both ends derive from their TLS session (RFC 5705), for one message after its end.
///
/// A session cannot be passed to another process, but this key can.
public struct TLSClosingKey: Sendable {
    /// The length of a key.
    public static let byteCount = 32
    /// The lengths of AES-GCM's nonce and tag.
    private static let (nonceBytes, tagBytes) = (12, 16)
    private static let label = "EXPERIMENTAL kiln closing message"

    /// The secret.
    public let bytes: [UInt8]

    /// Fails unless `bytes` has the length of a key.
    public init?(bytes: [UInt8]) {
        guard bytes.count == Self.byteCount else { return nil }
        self.bytes = bytes
    }

    /// Fails if the handshake is not complete.
    init?(session: OpaquePointer) {
        var bytes = [UInt8](repeating: 0, count: Self.byteCount)
        let result = SSL_export_keying_material(
            session, &bytes, Self.byteCount, Self.label, Self.label.utf8.count, nil, 0, 0)
        guard result == 1 else { return nil }
        self.bytes = bytes
    }

    /// Encrypts a message, or returns nil if OpenSSL fails.
    public func seal(_ text: [UInt8]) -> [UInt8]? {
        var nonce = [UInt8](repeating: 0, count: Self.nonceBytes)
        var tag = [UInt8](repeating: 0, count: Self.tagBytes)
        var content = text
        guard kiln_random(&nonce, Int32(Self.nonceBytes)) == 1,
            kiln_seal(bytes, nonce, [0], 1, text, Int32(text.count), &content, &tag) == 1
        else { return nil }
        return nonce + tag + content
    }

    /// Decrypts a message, or returns nil if it was changed or sealed with another key.
    public func open(_ message: [UInt8]) -> [UInt8]? {
        guard message.count > Self.nonceBytes + Self.tagBytes else { return nil }
        let tag = Array(message[Self.nonceBytes...].prefix(Self.tagBytes))
        let content = Array(message.dropFirst(Self.nonceBytes + Self.tagBytes))
        var text = content
        let result = kiln_open(bytes, message, [0], 1, content, Int32(content.count), tag, &text)
        return result == 1 ? text : nil
    }
}
