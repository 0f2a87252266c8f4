/// A JSON value, as one line of text.
///
/// Members keep their order, so that output is stable.
public struct JSONText: CustomStringConvertible, Equatable, Sendable {
    /// The schema version of a node's JSON replies; it increases when a member is renamed or
    /// changes meaning.
    public static let schemaVersion = 1

    /// The value as JSON.
    public private(set) var description: String

    private init(text: String) { description = text }

    // MARK: Values

    /// The value `null`.
    public static var null: JSONText { JSONText(text: "null") }

    /// Returns `true` or `false`.
    public static func boolean(_ value: Bool) -> JSONText { JSONText(text: "\(value)") }

    /// Returns an integer.
    public static func integer(_ value: some BinaryInteger) -> JSONText { number(String(value)) }

    /// Returns a number with all its digits; null if it is not finite, which JSON can't express.
    public static func real(_ value: Double) -> JSONText {
        value.isFinite ? number("\(value)") : null
    }

    /// Returns a number with at most three decimals; null if it is not finite.
    public static func brief(_ value: Double) -> JSONText {
        let thousandths = (value * 1000).rounded()
        guard thousandths.magnitude < 9e15 else { return real(value) }
        let whole = Int(thousandths)
        return whole % 1000 == 0 ? integer(whole / 1000) : real(Double(whole) / 1000)
    }

    /// Returns a number that is already formatted as JSON.
    public static func number(_ text: String) -> JSONText { JSONText(text: text) }

    /// Returns a string, quoted and escaped as in RFC 8259, section 7.
    public static func string(_ text: String) -> JSONText {
        var quoted = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"", "\\": quoted += "\\\(scalar)"
            case "\n": quoted += "\\n"
            case "\r": quoted += "\\r"
            case "\t": quoted += "\\t"
            default: append(scalar, to: &quoted)
            }
        }
        return JSONText(text: quoted + "\"")
    }

    /// Returns an array.
    public static func array(_ elements: [JSONText]) -> JSONText {
        JSONText(text: "[\(elements.map(\.description).joined(separator: ","))]")
    }

    /// Returns an object.
    public static func object(_ members: [(String, JSONText)]) -> JSONText {
        var object = JSONText()
        for (name, value) in members { object.add(name, value) }
        return object
    }

    /// Returns JSON as it was received from a node.
    public static func written(_ bytes: [UInt8]) -> JSONText {
        var text = ""
        for scalar in String(decoding: bytes, as: UTF8.self).unicodeScalars {
            append(scalar, to: &text)
        }
        return JSONText(text: text)
    }

    /// Appends a character, escaped if it could change a terminal's state.
    private static func append(_ scalar: Unicode.Scalar, to text: inout String) {
        guard scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value) else {
            return text.unicodeScalars.append(scalar)
        }
        let digits = String(scalar.value, radix: 16)
        text += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
    }

    // MARK: Building an object

    /// Creates an empty object.
    public init() { description = "{}" }

    /// Adds a member to an object.
    public mutating func add(_ name: String, _ value: JSONText) {
        precondition(description.utf8.first == UInt8(ascii: "{"), "only an object has members")
        description.unicodeScalars.removeLast()
        if description.utf8.count > 1 { description += "," }
        description += "\(Self.string(name).description):\(value.description)}"
    }

    /// Adds a string.
    public mutating func add(_ name: String, _ value: String) { add(name, .string(value)) }

    /// Adds an integer.
    public mutating func add(_ name: String, _ value: Int) { add(name, .integer(value)) }

    /// Adds a number with at most three decimals, or null if it is not finite.
    public mutating func add(_ name: String, _ value: Double) { add(name, .brief(value)) }

    /// Adds a Boolean.
    public mutating func add(_ name: String, _ value: Bool) { add(name, .boolean(value)) }

    /// Adds an array of strings.
    public mutating func add(_ name: String, _ values: [String]) {
        add(name, values.map(Self.string))
    }

    /// Adds an array.
    public mutating func add(_ name: String, _ values: [JSONText]) { add(name, .array(values)) }

    /// Adds an array of two-element integer arrays.
    public mutating func add(_ name: String, pairs: [(Int, Int)]) {
        add(name, pairs.map { JSONText.array([.integer($0.0), .integer($0.1)]) })
    }

    /// Adds a value, or null if it is nil.
    public mutating func add(_ name: String, optional value: JSONText?) {
        add(name, value ?? .null)
    }

    /// Adds a string, or null if it is nil.
    public mutating func add(_ name: String, optional value: String?) {
        add(name, optional: value.map(Self.string))
    }

    /// Adds an integer, or null if it is nil.
    public mutating func add(_ name: String, optional value: Int?) {
        add(name, optional: value.map { JSONText.integer($0) })
    }

    /// Adds a number with at most three decimals, or null if it is nil.
    public mutating func add(_ name: String, optional value: Double?) {
        add(name, optional: value.map(Self.brief))
    }
}
