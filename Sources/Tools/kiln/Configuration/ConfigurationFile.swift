// Parses the `--config` file, which has one `name = value` per line.
//
// Kiln has its own format because parsers for standard formats either do not report line numbers or
// need Foundation. Foundation would add 10 MB, doubling an empty node's memory use.
import TextFiles

/// An error in the configuration, with its location.
struct ConfigurationProblem: Error, Equatable, CustomStringConvertible {
    /// The name of the file or environment variable that contains the error.
    let place: String
    /// The line number, starting at 1; 0 if the error concerns the whole file.
    var line = 0
    let text: String

    /// The message in the format that compilers use, so that editors can jump to the line.
    var description: String { line == 0 ? "\(place): \(text)" : "\(place):\(line): \(text)" }
}

/// The settings in a configuration file, in the order in which they appear.
struct ConfigurationFile {
    /// A line that sets an option.
    struct Entry: Equatable {
        let line: Int
        let name: String
        let value: String
    }

    let path: String
    var entries: [Entry] = []
    var problems: [ConfigurationProblem] = []

    /// The maximum file size; a larger file is assumed not to be a configuration file.
    static let sizeLimitBytes = 1 << 20

    /// Reads a file, and adds any error to ``problems``.
    init(path: String) {
        self.path = path
        do throws(TextProblem) {
            read(try TextFile(path: path, limitBytes: Self.sizeLimitBytes))
        } catch { problems.append(ConfigurationProblem(place: path, text: error.reason)) }
    }

    /// Parses `text` as the content of `path`.
    init(path: String, text: TextFile) {
        self.path = path
        read(text)
    }

    /// Parses `lines` as the content of `path`.
    init(path: String, lines: [String]) {
        self.path = path
        do throws(TextProblem) {
            read(try TextFile(Array(lines.joined(separator: "\n").utf8)))
        } catch { problems.append(ConfigurationProblem(place: path, text: error.reason)) }
    }

    private mutating func read(_ text: TextFile) {
        let lines = text.lines.filter {
            !$0.trimmed.isEmpty && $0.trimmed.first != UInt8(ascii: "#")
        }
        let texts = lines.map { String(decoding: $0.trimmed, as: UTF8.self) }
        if let first = lines.first, let translation = MemcachedFile.translation(of: texts) {
            let reason =
                "a line must be `name = value`, but this file is in the format of"
                + " memcached.conf. The equivalent kiln.conf is:"
            let message = ([reason] + translation).joined(separator: "\n")
            return problems.append(
                ConfigurationProblem(place: path, line: first.number, text: message))
        }
        for line in lines {
            do throws(TextProblem) { try read(line) } catch {
                problems.append(
                    ConfigurationProblem(place: path, line: error.line, text: error.reason))
            }
        }
    }

    private mutating func read(_ line: TextFile.Line) throws(TextProblem) {
        let text = trimmed(String(decoding: line.trimmed, as: UTF8.self)[...])
        if text.isEmpty { return }
        guard let equals = text.firstIndex(of: "="), text.first != "-" else {
            throw line.problem("a line must be `name = value`, without leading dashes")
        }
        let name = String(trimmed(text[..<equals]))
        var rest = trimmed(text[text.index(after: equals)...])
        var values: [Substring] = []
        while true {
            let isQuoted = rest.first.map(Self.closings.keys.contains) == true
            guard let value = takeValue(from: &rest) else {
                throw line.problem("\(name): the closing quotation mark is missing")
            }
            let words = value.split(whereSeparator: \.isWhitespace)
            guard isQuoted || !words.dropFirst().contains(where: { $0.first == ";" }) else {
                throw line.problem("\(name): begin a comment with #, or quote a value with a ;")
            }
            values.append(value)
            let hasSpace = rest.first?.isWhitespace == true
            rest = trimmed(rest)
            if rest.isEmpty || rest.first == "#" { break }
            guard ServeOption.all.contains(where: { $0.name == name && $0.kind == .list }) else {
                throw line.problem("\(name): only a comment may follow the closing quotation mark")
            }
            guard hasSpace else { throw line.problem("\(name): separate the values with spaces") }
        }
        entries.append(Entry(line: line.number, name: name, value: values.joined(separator: " ")))
    }

    /// Removes a quoted value from the start of `text`, or else all that precedes a comment.
    ///
    /// Returns the value without its quotes; nil if the closing quote is missing.
    private func takeValue(from text: inout Substring) -> Substring? {
        guard let mark = text.first, let closing = Self.closings[mark] else {
            var end = text.startIndex
            while end < text.endIndex, !text[end...].hasPrefix(" #"), !text[end...].hasPrefix("\t#")
            {
                end = text.index(after: end)
            }
            defer { text = "" }
            return trimmed(text[..<end])
        }
        let inner = text.dropFirst()
        guard let end = inner.firstIndex(where: closing.contains) else { return nil }
        text = inner[end...].dropFirst()
        return inner[..<end]
    }

    /// The closing quotes for each opening quote, including typographic ones.
    private static let closings: [Character: String] = [
        "\"": "\"", "'": "'", "\u{201C}": "\u{201D}", "\u{201D}": "\u{201D}",
        "\u{201E}": "\u{201C}\u{201D}", "\u{2018}": "\u{2019}", "\u{2019}": "\u{2019}",
    ]
}

/// Returns `text` without leading and trailing whitespace.
func trimmed(_ text: Substring) -> Substring {
    var text = text.drop(while: \.isWhitespace)
    while text.last?.isWhitespace == true { text.removeLast() }
    return text
}
