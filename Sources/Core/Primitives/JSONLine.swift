/// Builds a single-line JSON object, one member at a time.
public struct JSONLine {
    /// The schema version of all JSON replies; it increases when a member is renamed or changes
    /// meaning.
    public static let schemaVersion = 1

    private(set) var text = "{"

    /// Creates an empty object.
    public init() {}

    /// The complete object as JSON text.
    public var closed: String { text + "}" }

    /// Adds a string.
    public mutating func add(_ name: String, _ value: String) {
        add(name, json: Self.quoted(value))
    }

    /// Adds an integer.
    public mutating func add(_ name: String, _ value: Int) {
        add(name, json: "\(value)")
    }

    /// Adds a number with at most three decimals, or null if it is not finite.
    public mutating func add(_ name: String, _ value: Double) {
        add(name, json: Self.number(value))
    }

    /// Adds an array of strings.
    public mutating func add(_ name: String, _ values: [String]) {
        add(name, json: "[\(values.map(Self.quoted).joined(separator: ","))]")
    }

    /// Adds an array of objects.
    public mutating func add(_ name: String, _ values: [JSONLine]) {
        add(name, json: "[\(values.map(\.closed).joined(separator: ","))]")
    }

    /// Adds a nested object.
    public mutating func add(_ name: String, _ value: JSONLine) {
        add(name, json: value.closed)
    }

    /// Adds a Boolean.
    public mutating func add(_ name: String, _ value: Bool) {
        add(name, json: value ? "true" : "false")
    }

    /// Adds a nested object, or null if `value` is nil.
    public mutating func add(_ name: String, optional value: JSONLine?) {
        add(name, json: value?.closed ?? "null")
    }

    /// Adds an array of two-element integer arrays.
    public mutating func add(_ name: String, pairs: [(Int, Int)]) {
        add(name, json: "[\(pairs.map { "[\($0.0),\($0.1)]" }.joined(separator: ","))]")
    }

    /// Adds a string, or null if `value` is nil.
    public mutating func add(_ name: String, optional value: String?) {
        add(name, json: value.map(Self.quoted) ?? "null")
    }

    /// Adds an integer, or null if `value` is nil.
    public mutating func add(_ name: String, optional value: Int?) {
        add(name, json: value.map { "\($0)" } ?? "null")
    }

    /// Adds a decimal number, or null if `value` is nil.
    public mutating func add(_ name: String, optional value: Double?) {
        add(name, json: value.map(Self.number) ?? "null")
    }

    private mutating func add(_ name: String, json: String) {
        if text.utf8.count > 1 { text += "," }
        text += "\(Self.quoted(name)):\(json)"
    }

    private static func number(_ value: Double) -> String {
        guard value.isFinite else { return "null" }
        let thousandths = (value * 1000).rounded()
        guard thousandths.magnitude < 9e15 else { return "\(value)" }
        let whole = Int(thousandths)
        return whole % 1000 == 0 ? "\(whole / 1000)" : "\(Double(whole) / 1000)"
    }

    /// Quotes and escapes a string as specified in RFC 8259, section 7.
    private static func quoted(_ text: String) -> String {
        var result = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": result += "\\\""
            case "\\": result += "\\\\"
            case _ where scalar.value < 0x20 || scalar.value == 0x7F:
                let digits = String(scalar.value, radix: 16)
                result += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result + "\""
    }
}
