import ArgumentParser
import Console

/// An option of `kiln serve`, as the argument parser describes it.
///
/// Environment variables, the configuration file and the manual pages are all derived from the
/// parser's list of options.
struct ServeOption: Equatable, Sendable {
    /// The kind of value that an option takes.
    enum Kind: Equatable, Sendable {
        case value
        /// Several values, separated by spaces or on several lines.
        case list
        /// `true` or `false`.
        case flag
        /// A number, given on the command line by repeating a flag: `-vv`.
        case count
    }

    let name: String
    let letter: String?
    let kind: Kind
    /// The help text without the default.
    let summary: String
    /// The default value as stated in the help text, or nil if none is stated.
    let defaultText: String?
    /// The allowed values, if the option has a fixed set of them.
    let words: [String]

    /// The environment variable that sets the option, such as `KILN_MEMORY_LIMIT`.
    var variable: String { Self.variable(name) }

    /// The possible values, for an error message.
    var allowed: String {
        switch kind {
        case .flag: "it must be true or false"
        case .count: "it must be 0, 1, 2 or 3"
        case .value, .list:
            words.isEmpty ? summary : "it must be one of: \(words.joined(separator: ", "))"
        }
    }

    /// Returns the name of the environment variable for the option `name`.
    static func variable(_ name: String) -> String {
        "KILN_" + name.uppercased().map { $0 == "-" ? "_" : String($0) }.joined()
    }

    /// All options that can be set, in the order of the help text.
    ///
    /// The list is computed lazily because that takes a few milliseconds. A node that is configured
    /// only on the command line never needs it.
    static let all: [ServeOption] = {
        do {
            return try ParserDescription(json: Array(ServeCommand._dumpHelp().utf8))
                .command.arguments.compactMap(ServeOption.init)
        } catch {
            preconditionFailure("cannot decode the argument parser's option list: \(error)")
        }
    }()

    /// Options that are not settings: `--config` and those that print something and exit.
    private static let excluded = ["help", "version", "license", "config"]

    private init?(_ argument: ParserDescription.Argument) {
        let long = argument.names.last { $0.kind == "long" }?.name
        guard let long, !Self.excluded.contains(long) else { return nil }
        name = long
        letter = argument.names.last { $0.kind != "long" }?.name
        kind =
            argument.kind == "flag"
            ? (argument.isRepeating ? .count : .flag) : (argument.isRepeating ? .list : .value)
        words = argument.allValues ?? []
        (summary, defaultText) = Self.parts(argument.abstract ?? "")
    }

    /// Splits a help text into its description and the value in its trailing `(default: ...)`.
    static func parts(_ abstract: String) -> (summary: String, defaultText: String?) {
        let opening = " (default: "
        guard abstract.hasSuffix(")") else { return (abstract, nil) }
        var start = abstract.endIndex
        while start > abstract.startIndex {
            start = abstract.index(before: start)
            guard abstract[start...].hasPrefix(opening) else { continue }
            let value = abstract[start...].dropFirst(opening.count).dropLast()
            return (String(abstract[..<start]), String(value))
        }
        return (abstract, nil)
    }
}

/// The argument parser's JSON description of a command and its options.
private struct ParserDescription: Decodable {
    struct Command: Decodable {
        let arguments: [Argument]
    }

    struct Argument: Decodable {
        let names: [Name]
        let kind: String
        let abstract: String?
        let isRepeating: Bool
        let allValues: [String]?
    }

    struct Name: Decodable {
        let kind, name: String
    }

    let command: Command
}

extension ServeOption {
    /// Returns the option that the user probably meant by `word`.
    static func nearest(to word: String) -> ServeOption? {
        let word = spelled(word)
        guard !word.isEmpty else { return nil }
        return all.first { $0.letter == word }
            ?? misspelled(word)
            ?? all.first { $0.name.hasPrefix(word) }
            ?? all.first { $0.name.hasSuffix("-\(word)") }
    }

    /// Returns the option whose name is `word` with one or two typing errors.
    static func misspelled(_ word: String) -> ServeOption? {
        let name = Spelling.nearest(to: spelled(word), in: all.map(\.name))
        return all.first { $0.name == name }
    }

    /// Normalizes `word` to the style of long options; a single letter keeps its case.
    private static func spelled(_ word: String) -> String {
        let word = word.drop { $0 == "-" }
        guard word.count > 1 else { return String(word) }
        return word.lowercased().map { $0 == "_" ? "-" : String($0) }.joined()
    }
}
