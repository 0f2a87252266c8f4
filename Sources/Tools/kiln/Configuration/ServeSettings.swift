import ArgumentParser
import CacheNode
import Console
import NodeTransport
import NodeViews
import NodeControl

/// A node's settings from three layers, in order of precedence: the command line, environment
/// variables and the configuration file.
///
/// Each layer is converted to arguments for the same parser, so every option can be set everywhere
/// with the same meaning.
struct ServeSettings {
    /// The place where an option was set: the command line, an environment variable or a file.
    enum Source: Equatable {
        case commandLine
        /// A default of `kiln near` that differs from the one of `kiln serve`.
        case nearDefault
        case environment(String)
        case file(path: String, line: Int)
    }

    /// The values of one option.
    struct Setting: Equatable {
        let option: ServeOption
        var values: [String]
        let source: Source

        /// The values, joined into one text.
        var text: String { values.joined(separator: " ") }
    }

    /// The settings by option name; missing ones have their defaults.
    private(set) var settings: [String: Setting] = [:]
    private(set) var problems: [ConfigurationProblem] = []
    /// Warnings about environment variables that look like misspelled settings.
    private(set) var warnings: [String] = []

    /// Reads the settings from the command line, the environment and the configuration file.
    ///
    /// - Parameters:
    ///   - arguments: The arguments after `serve`, rewritten by ``ServeArguments``.
    ///   - environment: The process's environment variables.
    ///   - defaults: Arguments that apply to the options that no layer sets.
    init(arguments: [String], environment: [String: String], defaults: [String] = []) {
        readCommandLine(arguments)
        let file = Self.value(of: "config", in: arguments) ?? environment["KILN_CONFIG"]
        readEnvironment(environment)
        if let file, !file.isEmpty { read(ConfigurationFile(path: file)) }
        let given = settings
        readCommandLine(defaults)
        settings = settings.mapValues {
            Setting(option: $0.option, values: $0.values, source: .nearDefault)
        }
        settings.merge(given) { _, setting in setting }
    }

    /// Reads the settings from a configuration file alone, ignoring the command line and the
    /// environment.
    init(file: ConfigurationFile) {
        read(file)
    }

    /// Returns true if a configuration file or a `KILN_` environment variable is in use.
    static func hasLayers(arguments: [String], environment: [String: String]) -> Bool {
        value(of: "config", in: arguments) != nil
            || environment.contains { $0.key.hasPrefix("KILN_") && !$0.value.isEmpty }
    }

    /// The command line that is equivalent to all settings.
    var arguments: [String] {
        ServeOption.all.compactMap { settings[$0.name] }.flatMap(Self.arguments)
    }

    /// Returns the node's configuration; throws if the settings contradict each other.
    func nodeConfiguration(cores: Int) throws -> NodeConfiguration {
        try ServeCommand.parse(arguments).nodeConfiguration(cores: cores)
    }

    /// Returns the names of the options whose values differ from those in `others`, in help-text
    /// order.
    func changes(since others: ServeSettings) -> [String] {
        ServeOption.all.map(\.name).filter {
            settings[$0]?.values != others.settings[$0]?.values
        }
    }

    // MARK: Layers

    private static func value(of name: String, in arguments: [String]) -> String? {
        arguments.last { $0.hasPrefix("--\(name)=") }.map { String($0.dropFirst(name.count + 3)) }
    }

    /// Reads the command line, which the parser has already accepted.
    private mutating func readCommandLine(_ arguments: [String]) {
        var rest = arguments[...]
        while let argument = rest.popFirst() {
            let parts = argument.split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard let option = ServeOption.all.first(where: { "--\($0.name)" == parts[0] }) else {
                continue
            }
            var value = parts.count == 2 ? String(parts[1]) : "true"
            if parts.count == 1, option.kind == .value || option.kind == .list {
                value = rest.popFirst() ?? ""
            }
            settings[
                option.name, default: Setting(option: option, values: [], source: .commandLine)
            ]
            .values.append(value)
        }
        for (name, setting) in settings where setting.option.kind == .count {
            settings[name]?.values = ["\(min(setting.values.count, 3))"]
        }
    }

    /// Takes the settings with these names from `other`.
    mutating func adopt(_ names: [String], from other: ServeSettings) {
        for name in names { settings[name] = other.settings[name] }
    }

    private mutating func readEnvironment(_ environment: [String: String]) {
        for (variable, value) in environment.sorted(by: { $0.key < $1.key })
        where variable.hasPrefix("KILN_") && !value.isEmpty && variable != "KILN_CONFIG" {
            guard let option = ServeOption.all.first(where: { $0.variable == variable }) else {
                // Other programs may also set KILN_ variables, so warn only about likely typos.
                if ClientVariable(rawValue: variable) == nil,
                    let near = ServeOption.misspelled(String(variable.dropFirst(5)))
                {
                    warnings.append("\(variable) is not a setting; did you mean \(near.variable)?")
                }
                continue
            }
            if value.hasPrefix("tcp://") {
                problems.append(
                    ConfigurationProblem(
                        place: variable,
                        text: "\(value) was set by Kubernetes for a service named kiln:"
                            + " set enableServiceLinks: false on the pod, or rename the"
                            + " service"))
                continue
            }
            if let complaint = set(option, value, .environment(variable)) {
                problems.append(ConfigurationProblem(place: variable, text: complaint))
            }
        }
    }

    private mutating func read(_ file: ConfigurationFile) {
        var found = file.problems
        var lines: [String: Int] = [:]
        for entry in file.entries {
            var complaint: String?
            if let option = ServeOption.all.first(where: { $0.name == entry.name }) {
                if let first = lines[option.name], option.kind != .list {
                    complaint = "\(option.name) is already set on line \(first)"
                } else {
                    lines[option.name] = lines[option.name] ?? entry.line
                    complaint = set(option, entry.value, .file(path: file.path, line: entry.line))
                }
            } else {
                complaint = Self.unknown(entry.name)
            }
            guard let complaint else { continue }
            found.append(
                ConfigurationProblem(place: file.path, line: entry.line, text: complaint))
        }
        problems += found.sorted { $0.line < $1.line }
    }

    private static func unknown(_ name: String) -> String {
        let hint =
            ServeOption.nearest(to: name).map { "did you mean \($0.name)?" }
            ?? "`kiln config print` lists all options"
        return "there is no option \(name); \(hint)"
    }

    /// Sets an option unless a source with higher precedence has already set it.
    ///
    /// Returns an error message if the value is invalid.
    private mutating func set(
        _ option: ServeOption, _ value: String, _ source: Source
    ) -> String? {
        let values = Self.values(of: option, in: value)
        let setting = Setting(option: option, values: values, source: source)
        if let complaint = Self.complaint(about: setting) { return complaint }
        if settings[option.name] == nil {
            settings[option.name] = setting
        } else if case .file = settings[option.name]?.source, option.kind == .list {
            settings[option.name]?.values += values
        }
        return nil
    }

    // MARK: Values

    /// Returns the command line that is equivalent to a line of a file.
    static func arguments(of option: ServeOption, value: String) -> [String] {
        arguments(
            Setting(option: option, values: values(of: option, in: value), source: .commandLine))
    }

    private static func values(of option: ServeOption, in text: String) -> [String] {
        option.kind == .list ? text.split(whereSeparator: \.isWhitespace).map(String.init) : [text]
    }

    /// Returns the error message for one setting, with its name and value; nil if it is valid.
    private static func complaint(about setting: Setting) -> String? {
        let name = setting.option.name
        if name == "cluster-key-file", setting.values.contains(where: ClusterKey.isKey) {
            return "\(name) takes the path of a file that holds the key, not the key itself"
        }
        return problem(with: setting).map { "\(name) = \(setting.text): \($0)" }
    }

    /// Returns an error message for the first invalid option on a `kiln serve` command line, or nil
    /// if there is none.
    static func mistake(in arguments: [String]) -> String? {
        guard arguments.first == "serve" else { return nil }
        for argument in arguments.dropFirst() {
            guard let sign = argument.firstIndex(of: "="),
                let option = ServeOption.all.first(where: { "--\($0.name)" == argument[..<sign] }),
                // Skip --cluster-key-file: its value might be the secret key itself.
                option.kind == .value || option.kind == .list, option.name != "cluster-key-file"
            else { continue }
            let value = String(argument[argument.index(after: sign)...])
            let setting = Setting(option: option, values: [value], source: .commandLine)
            guard let problem = problem(with: setting) else { continue }
            let name = option.letter.map { "-\($0)" } ?? "--\(option.name)"
            let hint =
                value.contains(" -") ? "; pass each option as a separate argument" : ""
            // Avoid repeating the option and its value if the message already starts with them.
            let start = "\(name) \(printable(value))"
            return problem.hasPrefix(start) ? problem : "\(start): \(problem)\(hint)"
        }
        return nil
    }

    /// Returns the reason why the parser or the node rejects one setting; nil if it is valid.
    private static func problem(with setting: Setting) -> String? {
        let option = setting.option
        switch option.kind {
        case .flag where boolean(setting.values) == nil: return option.allowed
        case .count where !["0", "1", "2", "3"].contains(setting.values.first):
            return option.allowed
        default: break
        }
        if let type = explained[option.name],
            let problem = setting.values.lazy.compactMap(type.problem).first
        {
            return problem
        }
        let command: ServeCommand
        do { command = try ServeCommand.parse(arguments(setting)) } catch {
            // The parser's "The value ..." message does not say what is allowed, so replace it.
            // Other messages are kept.
            let reason = ServeCommand.message(for: error)
            return reason.hasPrefix("The value ") ? number(option) ?? option.allowed : reason
        }
        // Ignore conflicts between options here, because they are checked after all options have
        // been read.
        guard let node = try? command.nodeConfiguration(cores: 1) else { return nil }
        do throws(NodeError) {
            try node.validate()
        } catch {
            if case .outOfRange = error { return "\(error)" }
        }
        return nil
    }

    /// The options whose value types provide their own error messages.
    private static let explained: [String: any ExplainedArgument.Type] = [
        "listen": ListenList.self, "extended": ExtendedOptions.self, "max-item-size": ByteSize.self,
        "unix-mask": OctalMode.self, "prefix-delimiter": PrefixDelimiter.self,
        "napi-ids": PositiveCount.self, "http-listen": HTTPAddress.self,
        "peer-listen": PeerListenAddress.self, "join": NodeAddressList.self,
        "known-as": KnownNames.self,
        "hot-keys-policy": HotKeyRule.self, "fill-wait": FillRule.self,
        "usage-prefix": UsagePrefix.self, "backup": BackupPattern.self,
        "flash": FlashSettings.self,
    ]

    /// Returns a message that states the allowed range of a numeric option; nil for other options.
    private static func number(_ option: ServeOption) -> String? {
        // Validate a deliberately huge value, because the resulting error states the allowed range.
        let command = try? ServeCommand.parse(["--\(option.name)=999999999"])
        guard option.words.isEmpty, let command else { return nil }
        do {
            try command.nodeConfiguration(cores: 1).validate()
        } catch NodeError.outOfRange(let setting, _, let range) where !setting.contains("bytes") {
            // The unit follows the option's name, as in "-m (in MiB)".
            let unit = setting.split(separator: "(").last { $0.hasSuffix(")") }?.dropLast()
            return "it must be a whole number from \(range.lowerBound) "
                + "through \(range.upperBound)"
                + (unit.map { ", \($0)" } ?? "")
        } catch {}
        return "it must be a whole number; \(option.summary)"
    }

    private static func arguments(_ setting: Setting) -> [String] {
        let name = "--\(setting.option.name)"
        switch setting.option.kind {
        case .value, .list: return setting.values.map { "\(name)=\($0)" }
        case .flag: return boolean(setting.values) == true ? [name] : []
        case .count:
            let count = setting.values.first.flatMap { Int($0) } ?? 0
            return Array(repeating: name, count: count)
        }
    }

    /// Returns the value of a flag; nil if it is neither true nor false.
    static func boolean(_ values: [String]) -> Bool? {
        switch values.first?.lowercased() {
        case "true", "yes", "on", "1": true
        case "false", "no", "off", "0": false
        default: nil
        }
    }
}

extension ServeSettings.Source: CustomStringConvertible {
    /// The location of the setting, for messages.
    var description: String {
        switch self {
        case .commandLine: "command line"
        case .nearDefault: "default"
        case .environment(let variable): variable
        case .file(let path, let line): "\(path):\(line)"
        }
    }
}
