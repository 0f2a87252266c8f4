/// Returns `bytes` as printable text, writing spaces, `%` and every byte that is not printable
/// ASCII as `%XX`.
public func percentEncoded(_ bytes: [UInt8]) -> String {
    var text = ""
    for byte in bytes {
        if byte > 0x20 && byte < 0x7F && byte != UInt8(ascii: "%") {
            text.unicodeScalars.append(UnicodeScalar(byte))
        } else {
            let digits = String(byte, radix: 16, uppercase: true)
            text += digits.count == 1 ? "%0\(digits)" : "%\(digits)"
        }
    }
    return text
}

/// Reverses ``percentEncoded(_:)``, or returns nil if a `%` is not followed by two hex digits.
public func percentDecoded(_ text: String) -> [UInt8]? {
    var bytes: [UInt8] = []
    var rest = Array(text.utf8)[...]
    while let byte = rest.popFirst() {
        guard byte == UInt8(ascii: "%") else {
            bytes.append(byte)
            continue
        }
        guard let high = rest.popFirst().flatMap(hexadecimalDigit),
            let low = rest.popFirst().flatMap(hexadecimalDigit)
        else { return nil }
        bytes.append(high << 4 | low)
    }
    return bytes
}

/// Decodes a percent-encoded prefix, with or without a final `*`.
///
/// Returns nil if the encoding is invalid or there is a `*` before the end, because only prefixes
/// can be matched. A literal star is written `%2A`.
public func decodedPrefix(_ pattern: String) -> [UInt8]? {
    let star = UInt8(ascii: "*")
    let prefix = pattern.utf8.dropLast(pattern.utf8.last == star ? 1 : 0)
    return prefix.contains(star) ? nil : percentDecoded(String(decoding: prefix, as: UTF8.self))
}

private func hexadecimalDigit(_ byte: UInt8) -> UInt8? {
    switch byte {
    case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
    case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
    case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
    default: nil
    }
}
