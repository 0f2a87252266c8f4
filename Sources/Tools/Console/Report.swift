public import Primitives
public import LoadGenerator

/// The schema version of all JSON reports; increment it if a member changes its name or meaning.
let reportSchemaVersion = 1

/// A command's result, printable as a table or as JSON.
public protocol Report {
    /// Returns the text for a terminal, with headings in bold if `styled`.
    func table(styled: Bool) -> String
    /// The result as one JSON object.
    var json: JSONText { get }
    /// Adapts the text to a terminal of this width.
    mutating func fit(to columns: Int)
}

extension Report {
    /// Leaves the text as it is.
    public mutating func fit(to columns: Int) {}
}

/// The result of a benchmark.
public protocol BenchResult: Report {
    /// The error that ended the benchmark early; nil if there was none.
    var error: LoadError? { get }
    /// True if the benchmark found a violation or produced invalid measurements.
    ///
    /// Errors that end it early are reported in ``error`` instead.
    var hasFailed: Bool { get }
}

extension JSONText {
    /// Creates an object that begins with `schema_version`, and `kind` if there is one.
    public static func report(kind: String? = nil, _ members: [(String, JSONText)]) -> JSONText {
        let kind = kind.map { [("kind", JSONText.string($0))] } ?? []
        return .object([("schema_version", .integer(reportSchemaVersion))] + kind + members)
    }
}
