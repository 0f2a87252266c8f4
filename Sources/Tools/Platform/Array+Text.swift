// Bytes as hexadecimal and base64 text, for keys, hashes and reports.
internal import FoundationEssentials

extension Array where Element == UInt8 {
    /// Two lower-case hexadecimal digits for each byte.
    package var hexadecimal: String {
        let digits = Array("0123456789abcdef".utf8)
        var text: [UInt8] = []
        for byte in self { text += [digits[Int(byte >> 4)], digits[Int(byte & 15)]] }
        return String(decoding: text, as: UTF8.self)
    }

    /// Decodes pairs of hexadecimal digits in either case; fails for any other text.
    package init?(hexadecimal text: some Collection<UInt8>) {
        let digits = text.compactMap { Character(UnicodeScalar($0)).hexDigitValue }
        guard digits.count == text.count, digits.count.isMultiple(of: 2) else { return nil }
        self = stride(from: 0, to: digits.count, by: 2).map { (index: Int) -> UInt8 in
            UInt8(16 * digits[index] + digits[index + 1])
        }
    }

    /// The bytes in base64 (RFC 4648, section 4), without padding.
    package var unpaddedBase64: String { Data(self).base64EncodedString().filter { $0 != "=" } }

    /// Decodes base64 without padding; fails for any other text.
    package init?(unpaddedBase64 text: some Collection<UInt8>) {
        let pad = UInt8(ascii: "=")
        let padded = Array(text) + Array(repeating: pad, count: (4 - text.count % 4) % 4)
        guard !text.contains(pad), let data = Data(base64Encoded: Data(padded)) else { return nil }
        self.init(data)
    }
}
