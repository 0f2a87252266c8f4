/// Base64 (RFC 4648, section 4) without padding, used for keys and password hashes.
package enum UnpaddedBase64 {
    private static let digits = Array(
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

    package static func text(_ bytes: [UInt8]) -> String {
        var (bits, count, text) = (0, 0, [UInt8]())
        for byte in bytes {
            bits = (bits << 8 | Int(byte)) & 0xFFFF
            count += 8
            while count >= 6 {
                count -= 6
                text.append(digits[bits >> count & 63])
            }
        }
        if count > 0 { text.append(digits[bits << (6 - count) & 63]) }
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes `text`, or returns nil if it has a character outside the base64 alphabet.
    package static func bytes(_ text: some Sequence<UInt8>) -> [UInt8]? {
        var (bits, count, bytes) = (0, 0, [UInt8]())
        for character in text {
            guard let value = digits.firstIndex(of: character) else { return nil }
            bits = (bits << 6 | value) & 0xFFFF
            count += 6
            guard count >= 8 else { continue }
            count -= 8
            bytes.append(UInt8(truncatingIfNeeded: bits >> count))
        }
        return bytes
    }
}
