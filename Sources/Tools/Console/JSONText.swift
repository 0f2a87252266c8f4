/// A JSON value to print.
///
/// Members keep their order, so that output is stable.
public indirect enum JSONText: Equatable, Sendable {
    case null
    case boolean(Bool)
    /// A number, already formatted as JSON.
    case number(String)
    case string(String)
    case array([JSONText])
    case object([(String, JSONText)])
    /// Raw JSON as received from a node.
    case written([UInt8])

    /// An integer.
    public static func integer(_ value: some BinaryInteger) -> JSONText {
        .number(String(value))
    }

    /// Creates a number with a fraction; null if it is not finite, which JSON can't express.
    public static func real(_ value: Double) -> JSONText {
        value.isFinite ? .number("\(value)") : .null
    }

    /// Returns true if both values serialize to the same JSON text.
    public static func == (left: JSONText, right: JSONText) -> Bool {
        left.description == right.description
    }
}

extension JSONText: CustomStringConvertible {
    /// The value as one line of JSON.
    public var description: String {
        switch self {
        case .null: "null"
        case .boolean(let value): value ? "true" : "false"
        case .number(let text): text
        case .string(let text): Self.quoted(text)
        case .array(let elements): "[\(elements.map(\.description).joined(separator: ","))]"
        case .object(let members):
            "{\(members.map { "\(Self.quoted($0)):\($1)" }.joined(separator: ","))}"
        case .written(let bytes):
            String(decoding: bytes, as: UTF8.self).unicodeScalars.map(Self.escaped).joined()
        }
    }

    /// Returns `text` in quotes (RFC 8259, section 7).
    private static func quoted(_ text: String) -> String {
        let scalars = text.unicodeScalars.map { scalar in
            switch scalar {
            case "\"", "\\": "\\\(scalar)"
            case "\n": "\\n"
            case "\r": "\\r"
            case "\t": "\\t"
            default: escaped(scalar)
            }
        }
        return "\"\(scalars.joined())\""
    }

    /// Returns a character, escaped if it could change a terminal's state.
    private static func escaped(_ scalar: Unicode.Scalar) -> String {
        guard scalar.properties.generalCategory == .control else { return String(scalar) }
        let digits = String(scalar.value, radix: 16)
        return "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
    }
}
