internal import Platform

/// The reason why a file can't be read as text; the caller adds the file's name.
public struct TextProblem: Error, Equatable, Sendable {
    /// The line number, starting at 1, or 0 if the problem concerns the whole file.
    public let line: Int
    /// A description of the problem and, unless it is obvious, of how to fix it.
    public let reason: String
    /// The operating system's error message, if the file could not be opened or read.
    public let refusal: String?

    /// Creates an error for one line, or for the whole file if `line` is 0.
    public init(line: Int = 0, reason: String) {
        (self.line, self.reason, refusal) = (line, reason, nil)
    }

    init(_ failure: String, code: Int32) {
        let refusal = systemText(code)
        (line, reason, self.refusal) = (0, "\(failure): \(refusal)", refusal)
    }

    /// The file is in another encoding, or is not text at all.
    public static let notText = TextProblem(reason: "it is not UTF-8 text: save it as UTF-8")

    static func unreadable(code: Int32) -> TextProblem {
        TextProblem("it cannot be read", code: code)
    }
}

extension TextProblem: CustomStringConvertible {
    /// The reason, prefixed with the line number if there is one.
    public var description: String { line == 0 ? reason : "line \(line): \(reason)" }
}
