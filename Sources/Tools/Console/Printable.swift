/// Escapes all characters in `text` that could move a terminal's cursor or change its state.
///
/// Any client can store a key that contains an escape sequence, which must not reach the user's
/// terminal.
public func printable(_ text: String) -> String {
    var result = ""
    for scalar in text.unicodeScalars {
        switch scalar {
        case "\\": result += "\\\\"
        case "\n": result += "\\n"
        case "\r": result += "\\r"
        case "\t": result += "\\t"
        default:
            switch scalar.properties.generalCategory {
            case .control, .format, .surrogate, .lineSeparator, .paragraphSeparator:
                result += "\\u{\(String(scalar.value, radix: 16))}"
            default: result.unicodeScalars.append(scalar)
            }
        }
    }
    return result
}

/// Escapes bytes for a terminal; in invalid UTF-8, each non-ASCII byte becomes `\xNN`.
public func printable(_ bytes: [UInt8]) -> String {
    if let text = String(validating: bytes, as: UTF8.self) { return printable(text) }
    var result = ""
    for byte in bytes {
        if byte >= 0x80 {
            result += "\\x\(String(byte, radix: 16))"
        } else {
            result += printable(String(UnicodeScalar(byte)))
        }
    }
    return result
}

/// Returns a key that a node has percent-encoded, in the form that `--encoded` takes back.
///
/// A node leaves backslashes as they are, and ``printable(_:)`` would double them.
func listed(_ key: String) -> String {
    key.split(separator: "\\", omittingEmptySubsequences: false).joined(separator: "%5C")
}

/// Escapes a stream for a terminal, and keeps its line breaks.
public struct PrintableLines {
    private var line: [UInt8] = []

    /// Creates the state for the start of a stream.
    public init() {}

    /// The escaped bytes after the last line break.
    public var rest: String { printable(line) }

    /// Returns the lines that the next piece of the stream completes.
    public mutating func read(_ bytes: [UInt8]) -> String {
        var text = ""
        for byte in bytes {
            guard byte == 10 else {
                line.append(byte)
                continue
            }
            if line.last == 13 { line.removeLast() }
            text += printable(line) + "\n"
            line.removeAll(keepingCapacity: true)
        }
        return text
    }
}
